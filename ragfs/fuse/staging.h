// StagingArea: the local directory that holds the changes of files until they are uploaded. StagedFile: one data file
// in that directory. The directory contains three kinds of files:
//
//   open-ID     the data of a file that is in use, locked with flock()
//   note-ID     exists while that data has changes that are not uploaded; its last line says where they belong
//   unsaved-ID  the data file after a failed upload, or after the mount was killed; a successful retry removes it,
//               and otherwise it stays until the user removes it
//
// The ID consists of a hash of the mount point, a random number and the file's name. The mount only copies the text of
// a note to the log, and never parses it.
// Thread safety: a StagingArea may be used from any thread after prepare(). A StagedFile allows concurrent calls of its
// const methods.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/bytes.h"
#include "ragfs/error.h"

namespace ragfs::fuse {

// The paths in the staging directory that belong to one staged file: its name while it is in use, its name after a
// failed upload, and its note file.
struct StagedPaths {
  StagedPaths(std::string_view directory, std::string_view id);

  std::string open;
  std::string note;
  std::string unsaved;
};

// Errors of all methods: full, config.
class StagedFile {
 public:
  StagedFile(OwnedFd fd, StagedPaths paths) : fd_(std::move(fd)), paths_(std::move(paths)) {}
  // Removes the file from the disk, unless it has changes that were not uploaded.
  ~StagedFile();
  StagedFile(const StagedFile&) = delete;
  StagedFile& operator=(const StagedFile&) = delete;

  // Reads `size` bytes at `offset`. That range must be within the file.
  Result<Bytes> read(uint64_t offset, uint64_t size) const;
  // After an error, a part of `data` may have been written.
  Result<void> write(uint64_t offset, std::string_view data);
  Result<void> resize(uint64_t size);

  // Marks the file as having changes, so that it stays on disk after the process ends. `note` is one line of text that
  // tells the user where the changes belong.
  Result<void> mark_changed(std::string_view note);
  // Call this after mark_changed(), when an upload has failed. It renames the file to unsaved-ID, and syncs the file
  // and the note that says where its data belongs, so that they also survive a power failure. Returns the new path.
  Result<std::string> keep();
  // Undoes mark_changed() and keep(), so that the destructor removes the file.
  void mark_saved();
  bool is_kept() const { return state_ == State::kept; }
  // Returns false if the user has removed the file from the staging directory.
  bool exists() const;

 private:
  enum class State : uint8_t { saved, changed, kept };

  const OwnedFd fd_;
  const StagedPaths paths_;
  State state_ = State::saved;
};

struct UnsavedFile {
  std::string path;
  std::string note;
};

class StagingArea {
 public:
  // Several FUSE mounts may share `directory`. `mount_point` is used to tell which of the files there belong to this
  // mount.
  StagingArea(std::string directory, std::string mount_point);

  // Creates the directory, and tests that a file can be created in it. It also cleans up after killed processes: their
  // files with changes are renamed to unsaved-ID, and their other files are removed. Errors: config.
  Result<void> prepare();
  // Creates an empty staged file. `name` becomes a part of its ID, so that the user can recognize the file after a
  // failed upload. Errors: full, config.
  Result<std::unique_ptr<StagedFile>> create(std::string_view name) const;
  // Returns the files in the staging directory whose data was not uploaded (named unsaved-ID) and that belong to this
  // mount point, including those of earlier mounts there. It also returns the files that prepare() has recovered from
  // killed processes, whatever their mount point was.
  std::vector<UnsavedFile> unsaved() const;
  const std::string& directory() const { return directory_; }
  const std::string& mount_point() const { return mount_point_; }

 private:
  void recover(const std::string& id);

  const std::string directory_;
  const std::string mount_point_;
  const std::string id_prefix_;
  std::vector<std::string> recovered_ids_;
};

}  // namespace ragfs::fuse
