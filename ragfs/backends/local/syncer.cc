#include "ragfs/backends/local/syncer.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// syncfs also waits for other programs' dirty pages, so it pays off only for many files.
constexpr size_t kMinSyncfsFiles = 16;
constexpr size_t kMaxPendingDirectories = 64;  // each holds a descriptor

// fsync rejects O_PATH descriptors.
OwnedFd reopen_directory(PosixFiles& files, int dir_fd) {
  return {files, retry_interrupted([&] { return files.openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0); })};
}

}  // namespace

Result<void> check_synced(int result, PathView path) {
  if (result == 0) return {};
  const std::string_view advice = is_unsupported(result)
                                      ? "this file system cannot sync it; lower the mount's durability"
                                      : "the change may not be on the disk";
  Error error = error_from_errno(-result, fmt::format("{}: sync failed ({})", path.text(), advice));
  if (error.code != ErrorCode::full) error.code = ErrorCode::io;  // other codes would imply that nothing changed
  if (error.sys_errno == ESTALE) error.sys_errno = EIO;           // ESTALE would make LocalBackend repeat the change
  error.client_safe = true;
  error.effect = Effect::unknown;
  return std::unexpected(std::move(error));
}

Durability Syncer::durability_of(PathView path) const {
  // Lock files need no sync: their holders do not survive a power cut.
  return is_lock_file_name(path.name()) ? Durability::none : durability_;
}

Result<void> Syncer::sync_change(PathView path, int fd) {
  return durability_of(path) == Durability::sync ? check_synced(sync_file(fd), path) : Result<void>();
}

Result<void> Syncer::sync_parent(PathView path, int dir_fd) {
  if (durability_of(path) != Durability::sync) return {};
  DirectorySyncs directories(*this);
  directories.add(dir_fd);
  return check_synced(directories.flush(), path);
}

int Syncer::sync_file(int fd) {
  return retry_interrupted([&] { return files_.fsync(fd); });
}

bool Syncer::try_syncfs(std::span<const int> fds) {
  if (fds.size() < kMinSyncfsFiles || !has_reliable_syncfs(files_, fds.front())) return false;
  struct stat first = {};
  if (files_.fstat(fds.front(), &first) < 0) return false;
  const bool one_device = std::ranges::all_of(fds, [&](int fd) {
    struct stat status = {};
    return files_.fstat(fd, &status) == 0 && status.st_dev == first.st_dev;
  });
  // syncfs reports the write errors of the whole file system since its descriptor was opened, so sync_files() needs the
  // oldest descriptor first. The error does not identify a file. After a failure, the caller therefore fsyncs each one.
  return one_device && retry_interrupted([&] { return files_.syncfs(fds.front()); }) == 0;
}

std::vector<int> Syncer::sync_files(std::span<const int> fds) {
  // Before Linux 5.17 syncfs ignores a failed journal commit. One fsync reports it.
  if (try_syncfs(fds)) return std::vector<int>(fds.size(), sync_file(fds.back()));
  if (fds.size() > 1) {
    for (const int fd : fds) (void)files_.start_writeback(fd);  // lets one journal commit cover all of them
  }
  std::vector<int> results;
  for (const int fd : fds) results.push_back(sync_file(fd));
  return results;
}

int Syncer::sync_device(dev_t device) {
  const OwnedFd root = reopen_directory(files_, root_fd_);
  if (!root) return root.get();
  struct stat status = {};
  int result = retry_interrupted([&] { return files_.fstat(root.get(), &status); });
  if (result == 0 && status.st_dev != device) result = -EACCES;
  if (result == 0) result = retry_interrupted([&] { return files_.syncfs(root.get()); });
  return result == 0 ? sync_file(root.get()) : result;
}

int Syncer::sync_directory(int fd, Inode inode) {
  std::shared_ptr<Commit> commit;
  {
    const MutexLock lock(group_.mutex);
    // An fsync in progress may have missed the caller's change, so the caller joins the next one.
    Directory& directory = group_.directories[inode];  // not erased before `commit` is done
    if (directory.next == nullptr) directory.next = std::make_shared<Commit>();
    commit = directory.next;
    while (!commit->done && directory.syncing) group_.finished.wait_until(group_.mutex, Deadline::never());
    if (commit->done) return commit->result;
    directory = {.syncing = true, .next = nullptr};
  }
  int result = sync_file(fd);
  // A network file system may lack this call, because its server applies each change of a directory before it replies.
  if (is_unsupported(result) && file_system_kind(files_, fd) != FileSystemKind::local) result = 0;
  const MutexLock lock(group_.mutex);
  *commit = {.done = true, .result = result};
  Directory& directory = group_.directories[inode];
  directory.syncing = false;
  if (directory.next == nullptr) group_.directories.erase(inode);
  group_.finished.notify_all();
  return result;
}

void DirectorySyncs::add(int dir_fd) {
  PosixFiles& files = syncer_.files_;
  struct stat status = {};
  if (const int result = retry_interrupted([&] { return files.fstat(dir_fd, &status); }); result < 0) {
    return record(result);
  }
  const Syncer::Inode inode(status.st_dev, status.st_ino);
  if (pending_.contains(inode)) return;
  OwnedFd fd = reopen_directory(files, dir_fd);
  if (!fd) return record(fd.get() == -EACCES ? syncer_.sync_device(status.st_dev) : fd.get());
  pending_.emplace(inode, std::move(fd));
  if (pending_.size() == kMaxPendingDirectories) flush();
}

int DirectorySyncs::flush() {
  std::vector<int> fds;
  for (const auto& [inode, fd] : pending_) fds.push_back(fd.get());
  if (syncer_.try_syncfs(fds)) {
    record(syncer_.sync_file(fds.back()));
  } else {
    for (const auto& [inode, fd] : pending_) record(syncer_.sync_directory(fd.get(), inode));
  }
  pending_.clear();
  return error_;
}

}  // namespace ragfs
