// StepwiseMove: moves a file or a directory of localfs when rename(2) fails with EXDEV.
//
// That happens for a directory in a lower layer of overlayfs, such as a container image, and between two mounts below
// the root. The move creates each directory at the target and renames the files one by one. A file that cannot be
// renamed either is copied, synced and then removed. The move is not atomic, but each file always has at least one
// name.
//
// While a directory is being moved, the target contains a marker file that names the source. It allows the same move to
// continue after a failure or a crash. The marker has the name of a temporary file, so it is hidden. If the move is not
// repeated, the marker is removed like any temporary file that is too old (temp_files.h).
// Thread-safety: an object belongs to one call.
#pragma once

#include <string>
#include <vector>

#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/syncer.h"
#include "ragfs/backends/local/temp_files.h"

namespace ragfs {

class StepwiseMove {
 public:
  // Syncs unless `durability` is none. All arguments must outlive the object.
  StepwiseMove(PosixFiles& files, TempNames& temp_names, Syncer& syncer, Durability durability, const Context& ctx,
               PathView from, PathView to);

  // Returns whether `target` is what an interrupted move of `from` left behind.
  static bool was_interrupted(PosixFiles& files, PathView from, const NamedEntry& target);
  // Errors: those of FileSystem::rename(), permission_denied and invalid_operation, all before anything has changed;
  // io, full or timeout if the move has begun and must be repeated.
  Result<void> run(const NamedEntry& source, const struct stat& status, const NamedEntry& target);

 private:
  Result<void> check_target(const NamedEntry& target) const;
  // Checks recursively that `source` can be moved into `target_dir`. `device` is that of the directory that contains
  // `from`. A directory on another device is a mount point, which cannot be moved.
  Result<void> check_source(const NamedEntry& source, PathView path, dev_t device, const struct stat& target_dir) const;
  Result<void> check_file(const NamedEntry& source, PathView path, const struct stat& status) const;
  Result<void> check_children(const NamedEntry& source, PathView path, dev_t device,
                              const struct stat& target_dir) const;
  std::unexpected<Error> reject(PathView path, std::string_view reason) const;

  // These return 0 or a negated errno.
  int list_names(int dir_fd, std::vector<std::string>& names) const;
  // `is_top`: this is the directory that the caller asked to move, so its target gets the marker file.
  int move_directory(const NamedEntry& source, const struct stat& status, const NamedEntry& target, bool is_top);
  int move_child(const NamedEntry& source, const NamedEntry& target);
  int copy_and_unlink(const NamedEntry& source, const struct stat& status, const NamedEntry& target);
  int copy_file(const NamedEntry& source, const struct stat& status, const NamedEntry& target);
  int copy_symlink(const NamedEntry& source, const struct stat& status, const NamedEntry& target);
  int copy_attributes(const NamedEntry& source, const struct stat& status, int fd) const;
  int sync_directory(int dir_fd) const;

  PosixFiles& files_;
  TempNames& temp_names_;
  Syncer& syncer_;
  const Durability durability_;
  const Context& ctx_;
  const PathView from_;
  const PathView to_;
  const std::string marker_name_;
  bool crosses_mounts_ = false;   // files must be copied
  Effect effect_ = Effect::none;  // of a failure from now on
  std::string current_name_;      // of the entry that is being moved, for error messages
};

}  // namespace ragfs
