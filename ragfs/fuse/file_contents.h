// FileContents: the bytes of a file as this mount sees them: a stored version, overlaid with a staged file.
//
// The staged file holds everything from some offset to the end. Appends stage only their own data. Any other change
// first copies the rest from the storage.
// Thread safety: not synchronized, except that const methods may run concurrently.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/fuse/staging.h"
#include "ragfs/fuse/stored_file.h"

namespace ragfs::fuse {

// Where the changes of a file belong.
struct Destination {
  Path path;
  std::optional<uint64_t> appended_from = {};  // an offset in the contents; empty if they replace the file
  friend bool operator==(const Destination&, const Destination&) = default;
};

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
  // The first `size` bytes. `path` must outlive the result.
  DataSource source(PathView path, uint64_t size) const;
  Result<void> append(PathView path, std::string_view data);
  Result<void> write(PathView path, uint64_t offset, std::string_view data);
  // Afterwards, the whole file is staged.
  Result<void> resize(PathView path, uint64_t new_size);
  // Frees the pinned data, and the staged data unless it is unsaved.
  void discard();

  // From now until mark_saved(), the staged data outlives the process, with a note that names `destination`.
  Result<void> mark_unsaved(Destination destination);
  void mark_saved();
  bool is_kept() const { return staged_ && staged_->is_kept(); }
  // Tells the user how to restore the staged data. Requires mark_unsaved().
  std::string remedy() const;
  // Keeps `data` in a staged file of its own, whose note has `hint`. Returns the host path of that file.
  Result<std::string> keep_copy(PathView path, std::string_view data, std::string_view hint) const;

 private:
  Result<void> write_note(StagedFile& file, PathView path, std::string_view hint) const;
  Result<void> switch_to(std::unique_ptr<StagedFile> file, uint64_t staged_from, uint64_t size);
  Result<void> write_staged(uint64_t offset, std::string_view data);

  StoredFile& stored_;
  const StagingArea& staging_;
  std::unique_ptr<StagedFile> staged_;
  uint64_t staged_from_ = 0;
  uint64_t size_ = 0;
  std::optional<Destination> destination_;
};

}  // namespace ragfs::fuse
