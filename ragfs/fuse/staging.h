// StagingArea: the local directory that holds changes until they are uploaded. StagedFile: one file in it.
//
// A file is named "open-*" and locked with flock() while it is in use, so that the next mount can remove the files of a
// killed process. After a failed upload it is named "unsaved-*", and only a successful retry or the user removes it.
// Thread safety: a StagingArea may be used from any thread; a StagedFile allows concurrent calls of its const methods.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/file_io.h"
#include "ragfs/bytes.h"
#include "ragfs/error.h"

namespace ragfs::fuse {

// Errors of all methods: full, io.
class StagedFile {
 public:
  StagedFile(OwnedFd fd, std::string open_path, std::string unsaved_path)
      : fd_(std::move(fd)), open_path_(std::move(open_path)), unsaved_path_(std::move(unsaved_path)) {}
  // Removes the file unless it is kept.
  ~StagedFile();
  StagedFile(const StagedFile&) = delete;
  StagedFile& operator=(const StagedFile&) = delete;

  // The range must be within the file.
  Result<Bytes> read(uint64_t offset, uint64_t size) const;
  // After an error, a part of `data` may have been written.
  Result<void> write(uint64_t offset, std::string_view data);
  Result<void> resize(uint64_t size);

  // Makes the file outlive the process, and returns its path.
  Result<std::string> keep();
  // Undoes keep().
  void mark_saved();

 private:
  const OwnedFd fd_;
  const std::string open_path_;
  const std::string unsaved_path_;
  bool is_kept_ = false;
};

class StagingArea {
 public:
  // `mount_point` distinguishes the unsaved files of mounts that share the directory.
  StagingArea(std::string directory, std::string_view mount_point);

  // Creates the directory, tests it, and removes abandoned files. Errors: config.
  Result<void> prepare() const;
  // Creates an empty file. `name` helps the user to recognize it if it is kept. Errors: full, io.
  Result<std::unique_ptr<StagedFile>> create(std::string_view name) const;
  // Lists the directory. Includes the files of earlier mounts at the same mount point.
  size_t count_unsaved() const;
  const std::string& directory() const { return directory_; }

 private:
  const std::string directory_;
  const std::string unsaved_prefix_;
};

}  // namespace ragfs::fuse
