// FileContents: the bytes of a file as this mount sees them: a stored version, overlaid with a staged file.
//
// The staged file holds everything from some offset to the end. Appends stage only their own data. Any other change
// first copies the rest from the storage.
// Thread safety: not synchronized, except that const methods may run concurrently.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "ragfs/fuse/staging.h"
#include "ragfs/fuse/stored_file.h"

namespace ragfs::fuse {

// Errors of all methods: those of StoredFile::read() and of StagedFile.
class FileContents {
 public:
  // The arguments must outlive the object.
  FileContents(StoredFile& stored, const StagingArea& staging) : stored_(stored), staging_(staging) {}

  uint64_t size() const { return staged_ ? size_ : stored_.info().size; }
  bool is_all_staged() const { return staged_ && staged_from_ == 0; }
  StagedFile* staged() { return staged_.get(); }  // nullptr if nothing is staged

  // Returns fewer than `max_bytes` only at the end of the file.
  Result<Bytes> read(PathView path, uint64_t offset, uint64_t max_bytes) const;
  Result<void> append(PathView path, std::string_view data);
  Result<void> write(PathView path, uint64_t offset, std::string_view data);
  // Afterwards, the whole file is staged.
  Result<void> resize(PathView path, uint64_t new_size);
  // Frees the staged and the pinned data.
  void discard();

 private:
  Result<void> write_staged(uint64_t offset, std::string_view data);

  StoredFile& stored_;
  const StagingArea& staging_;
  std::unique_ptr<StagedFile> staged_;
  uint64_t staged_from_ = 0;
  uint64_t size_ = 0;
};

}  // namespace ragfs::fuse
