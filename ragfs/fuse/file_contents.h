// FileContents: the bytes of a file as this mount sees them. They come from a version in the storage (stored_file.h),
// and from a local staged file (staging.h) that holds the changes.
//
// The staged file holds all bytes from some offset to the end, and the bytes before that offset are read from the
// storage. An append stages only its own data. Any other change first copies the stored bytes to the staged file.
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

// Says where in the backend a file's staged changes belong. This is written to a note file in the staging directory, so
// that a user can restore the changes by hand.
struct Destination {
  Path path;
  // The offset in the contents at which the data to append begins. It is empty if the changes replace the whole file.
  std::optional<uint64_t> appended_from = {};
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
  // Returns a source that reads the first `size` bytes of the contents. `path` must outlive the result.
  DataSource source(PathView path, uint64_t size) const;
  Result<void> append(PathView path, std::string_view data);
  Result<void> write(PathView path, uint64_t offset, std::string_view data);
  // Truncates or extends the contents to `new_size` bytes. Afterwards, the local staged file holds all of the contents.
  Result<void> resize(PathView path, uint64_t new_size);
  // Frees the copy of the stored file in memory, and closes the staged file. The staged file is also removed from the
  // disk, unless mark_unsaved() has declared that it holds changes that are not uploaded.
  void discard();

  // Declares that the staged data has changes that the storage lacks. From now until mark_saved(), the staged file
  // stays on disk even if the process ends, and a note beside it names `destination`.
  Result<void> mark_unsaved(Destination destination);
  void mark_saved();
  bool is_kept() const { return staged_ && staged_->is_kept(); }
  // Returns a hint that tells the user how to restore the staged data by hand. Requires an earlier mark_unsaved().
  std::string remedy() const;
  // Writes `data` to a separate `unsaved-*` file in the staging directory, and writes `hint`, the advice for the user,
  // to the note file beside it. Returns the path of the `unsaved-*` file on this host.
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
