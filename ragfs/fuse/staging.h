// StagingArea: the local directory that holds changes until they are uploaded. StagedFile: one file in it.
//
//   open-ID     the data of a file that is in use, locked with flock()
//   note-ID     exists while that data has changes; its last line tells the user where they belong
//   unsaved-ID  the data after a failed upload or a kill; once the retries have ended, only the user removes it
//
// The ID consists of a hash of the mount point, a random number and the file's name. A note is text for the log, and is
// never interpreted.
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

// The host paths that belong to one ID.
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
  // Removes the file unless it has changes.
  ~StagedFile();
  StagedFile(const StagedFile&) = delete;
  StagedFile& operator=(const StagedFile&) = delete;

  // The range must be within the file.
  Result<Bytes> read(uint64_t offset, uint64_t size) const;
  // After an error, a part of `data` may have been written.
  Result<void> write(uint64_t offset, std::string_view data);
  Result<void> resize(uint64_t size);

  // Makes the file outlive the process. `note` is one line.
  Result<void> mark_changed(std::string_view note);
  // Also makes it outlive a power failure, and count as unsaved. Returns its path.
  Result<std::string> keep();
  // Undoes both.
  void mark_saved();
  bool is_kept() const { return state_ == State::kept; }
  // False if the user has removed it.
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
  // `mount_point` distinguishes the unsaved files of mounts that share the directory.
  StagingArea(std::string directory, std::string mount_point);

  // Creates the directory and tests it. Of the files of killed processes, it keeps those with changes. Errors: config.
  Result<void> prepare();
  // Creates an empty file. `name` helps the user to recognize it if it is kept. Errors: full, config.
  Result<std::unique_ptr<StagedFile>> create(std::string_view name) const;
  // Lists the directory. Includes the files of earlier mounts at the same mount point, and those that prepare() kept.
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
