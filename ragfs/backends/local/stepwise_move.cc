#include "ragfs/backends/local/stepwise_move.h"

#include <fmt/format.h>
#include <linux/limits.h>
#include <sys/stat.h>
#include <unistd.h>

#include <climits>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

constexpr size_t kMaxMoveLevels = 128;  // each level holds two descriptors

NamedEntry entry_in(int dir_fd, std::string name) { return {.dir_fd = dir_fd, .name = std::move(name)}; }

std::string move_marker_name(PathView from) { return TempNames::fixed(hash64(from.text())); }

int copy_times(PosixFiles& files, const struct stat& status, int fd) {
  const struct timespec times[2] = {status.st_atim, status.st_mtim};
  return retry_interrupted([&] { return files.futimens(fd, times); });
}

// Tells apart bind mounts of one device. Returns 0 if the kernel does not report it (before Linux 5.8).
uint64_t mount_id_of(int fd) {
  struct statx status = {};
  const bool known =
      ::statx(fd, "", AT_EMPTY_PATH, STATX_MNT_ID, &status) == 0 && (status.stx_mask & STATX_MNT_ID) != 0;
  return known ? status.stx_mnt_id : 0;
}

// Gives `fd` the ACL of `source`, or none if that has none. With `same_group` false, the ACL's entry for the owning
// group would apply to other users, so an ACL is not copied. Returns whether the ACLs are now equal.
bool copy_acl(PosixFiles& files, const NamedEntry& source, int fd, bool same_group) {
  constexpr const char* kName = "system.posix_acl_access";
  const auto has_none = [](ssize_t result) { return result == -ENODATA || result == -EOPNOTSUPP || result == -ENOSYS; };
  const OwnedFd from = open_entry(files, source, O_RDONLY);
  if (!from) return false;
  std::string acl(XATTR_SIZE_MAX, '\0');
  const ssize_t size = files.fgetxattr(from.get(), kName, acl.data(), acl.size());
  if (size >= 0) return same_group && files.fsetxattr(fd, kName, acl.data(), static_cast<size_t>(size)) == 0;
  if (!has_none(size)) return false;
  // `fd` may have inherited one from its directory.
  return has_none(files.fgetxattr(fd, kName, acl.data(), acl.size())) || files.fremovexattr(fd, kName) == 0;
}

}  // namespace

StepwiseMove::StepwiseMove(PosixFiles& files, TempNames& temp_names, Syncer& syncer, Durability durability,
                           const Context& ctx, PathView from, PathView to)
    : files_(files),
      temp_names_(temp_names),
      syncer_(syncer),
      durability_(durability),
      ctx_(ctx),
      from_(from),
      to_(to),
      marker_name_(move_marker_name(from)) {}

bool StepwiseMove::was_interrupted(PosixFiles& files, PathView from, const NamedEntry& target) {
  const OwnedFd dir = open_subdirectory(files, target.dir_fd, target.name.c_str());
  struct stat marker = {};
  return dir && stat_entry(files, entry_in(dir.get(), move_marker_name(from)), marker) == 0;
}

Result<void> StepwiseMove::run(const NamedEntry& source, const struct stat& status, const NamedEntry& target) {
  for (const auto& [entry, path] : {std::pair(&source, from_), std::pair(&target, to_)}) {
    if (const int allowed = files_.faccessat(entry->dir_fd, ".", W_OK | X_OK, AT_EACCESS); allowed < 0) {
      return fail_errno(allowed, path);
    }
  }
  if (!S_ISDIR(status.st_mode)) {
    const int result = copy_and_unlink(source, status, target);
    if (result == -EISDIR) return fail_at(ErrorCode::is_a_directory, to_);
    return result < 0 ? with_effect(effect_, fail_errno(result, from_)) : Result<void>();
  }
  struct stat source_dir = {};
  struct stat target_dir = {};
  int result = stat_fd(files_, source.dir_fd, source_dir);
  if (result == 0) result = stat_fd(files_, target.dir_fd, target_dir);
  if (result < 0) return fail_errno(result, from_);
  crosses_mounts_ = source_dir.st_dev != target_dir.st_dev || mount_id_of(source.dir_fd) != mount_id_of(target.dir_fd);
  RAGFS_RETURN_IF_ERROR(check_target(target));
  RAGFS_RETURN_IF_ERROR(check_source(source, from_, source_dir.st_dev, target_dir));
  result = move_directory(source, status, target, /*is_top=*/true);
  if (result == 0) return {};
  Error error = error_from_errno(-result, current_name_);
  if (error.code != ErrorCode::full) error.code = ErrorCode::io;  // other codes would imply that nothing changed
  if (result == -ECANCELED) error.code = ErrorCode::timeout;
  error.message = fmt::format("cannot move all of {} to {} ({})", from_.text(), to_.text(), error.message);
  error.effect = effect_;
  return std::unexpected(std::move(error));
}

Result<void> StepwiseMove::check_target(const NamedEntry& target) const {
  const OwnedFd dir = open_subdirectory(files_, target.dir_fd, target.name.c_str());
  if (dir.get() == -ENOENT || was_interrupted(files_, from_, target)) return {};
  std::vector<std::string> names;
  if (const int result = dir ? list_names(dir.get(), names) : dir.get(); result < 0) return fail_errno(result, to_);
  return names.empty() ? Result<void>() : fail_at(ErrorCode::directory_not_empty, to_);
}

Result<void> StepwiseMove::check_source(const NamedEntry& source, PathView path, dev_t device,
                                        const struct stat& target_dir) const {
  if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, path);
  struct stat status = {};
  const int result = stat_entry(files_, source, status);
  if (result == -ENOENT) return {};  // removed concurrently
  if (result < 0) return fail_errno(result, path);
  if (!S_ISDIR(status.st_mode)) return check_file(source, path, status);

  if (status.st_dev != device) return reject(path, "is a mount point");
  // The caller has only compared paths. Through a symlink or a bind mount, the target can still be inside the source.
  if (device == target_dir.st_dev && status.st_ino == target_dir.st_ino) return reject(path, "contains the target");
  if (path.depth() - from_.depth() >= kMaxMoveLevels) return reject(path, "is nested too deeply");
  return check_children(source, path, device, target_dir);
}

Result<void> StepwiseMove::check_file(const NamedEntry& source, PathView path, const struct stat& status) const {
  // Within one mount, as with overlayfs, files can be renamed, so their type and read permission do not matter.
  if (!crosses_mounts_) return {};
  if (S_ISLNK(status.st_mode)) return {};  // reading a link needs no permission
  if (!S_ISREG(status.st_mode)) return reject(path, "is not a regular file");
  const int readable = files_.faccessat(source.dir_fd, source.name.c_str(), R_OK, AT_EACCESS);
  if (readable < 0) return fail_errno(readable, path);
  return {};
}

Result<void> StepwiseMove::check_children(const NamedEntry& source, PathView path, dev_t device,
                                          const struct stat& target_dir) const {
  const OwnedFd dir = open_subdirectory(files_, source.dir_fd, source.name.c_str());
  if (!dir) return fail_errno(dir.get(), path);
  // A bind mount can have the same device as its parent.
  if (mount_id_of(dir.get()) != mount_id_of(source.dir_fd)) return reject(path, "is a mount point");
  std::vector<std::string> names;
  if (const int listed = list_names(dir.get(), names); listed < 0) return fail_errno(listed, path);
  if (names.empty()) return {};
  // The move removes each child from this directory.
  const int writable = files_.faccessat(dir.get(), ".", W_OK | X_OK, AT_EACCESS);
  if (writable < 0) return fail_errno(writable, path);
  for (const std::string& name : names) {
    RAGFS_ASSIGN_OR_RETURN(const Path child, Path::join(path, name));
    RAGFS_RETURN_IF_ERROR(check_source(entry_in(dir.get(), name), child, device, target_dir));
  }
  return {};
}

std::unexpected<Error> StepwiseMove::reject(PathView path, std::string_view reason) const {
  return fail(ErrorCode::invalid_operation,
              fmt::format("{} must be moved file by file, but {} {}", from_.text(), path.text(), reason));
}

int StepwiseMove::list_names(int dir_fd, std::vector<std::string>& names) const {
  DirReader reader(files_, dir_fd);
  while (const char* const name = reader.next()) names.emplace_back(name);
  return reader.error();
}

int StepwiseMove::move_directory(const NamedEntry& source, const struct stat& status, const NamedEntry& target,
                                 bool is_top) {
  current_name_ = source.name;
  // The directory is private and writable while it is filled. It gets the source's owner and mode afterwards.
  int result = retry_interrupted([&] { return files_.mkdirat(target.dir_fd, target.name.c_str(), S_IRWXU); });
  if (result < 0 && result != -EEXIST) return result;
  effect_ = Effect::partial;
  const OwnedFd from = open_subdirectory(files_, source.dir_fd, source.name.c_str());
  const OwnedFd to = open_subdirectory(files_, target.dir_fd, target.name.c_str());
  if (!from || !to) return from ? to.get() : from.get();
  if (is_top) {
    const OwnedFd marker(files_, retry_interrupted([&] {
                           return files_.openat(to.get(), marker_name_.c_str(),
                                                O_WRONLY | O_CREAT | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC, kNewFileMode);
                         }));
    if (!marker) return marker.get();
    (void)files_.futimens(marker.get(), nullptr);  // each attempt postpones the marker's removal as stale
  }
  std::vector<std::string> names;
  result = sync_directory(target.dir_fd);
  if (result == 0) result = list_names(from.get(), names);
  for (size_t i = 0; result == 0 && i < names.size(); ++i) {
    current_name_ = names[i];
    result = ctx_.should_stop() ? -ECANCELED : move_child(entry_in(from.get(), names[i]), entry_in(to.get(), names[i]));
  }
  if (result < 0) return result;
  current_name_ = source.name;
  result = copy_attributes(source, status, to.get());
  if (result == 0) result = sync_directory(to.get());
  // This fails, and loses nothing, if another program has added a file in the meantime.
  if (result == 0) {
    result = retry_interrupted([&] { return files_.unlinkat(source.dir_fd, source.name.c_str(), AT_REMOVEDIR); });
  }
  if (result < 0) return result;
  if (is_top) (void)files_.unlinkat(to.get(), marker_name_.c_str(), 0);
  // The times come last, because removing the marker changes the directory's mtime.
  (void)copy_times(files_, status, to.get());
  return 0;
}

int StepwiseMove::move_child(const NamedEntry& source, const NamedEntry& target) {
  struct stat status = {};
  struct stat existing = {};
  int result = stat_entry(files_, source, status);
  if (result < 0) return result == -ENOENT ? 0 : result;
  result = stat_entry(files_, target, existing);
  if (result < 0 && result != -ENOENT) return result;
  if (result == 0) {
    if (S_ISDIR(status.st_mode)) return move_directory(source, status, target, /*is_top=*/false);
    // An interrupted move may have left a copy. Any other file was written since then, and must not be replaced.
    const bool is_copy = status.st_size == existing.st_size && to_ns(status.st_mtim) == to_ns(existing.st_mtim);
    if (!is_copy) return -EEXIST;
  }
  result = retry_interrupted(
      [&] { return files_.renameat2(source.dir_fd, source.name.c_str(), target.dir_fd, target.name.c_str(), 0); });
  if (result != -EXDEV) return result;
  return S_ISDIR(status.st_mode) ? move_directory(source, status, target, /*is_top=*/false)
                                 : copy_and_unlink(source, status, target);
}

int StepwiseMove::copy_and_unlink(const NamedEntry& source, const struct stat& status, const NamedEntry& target) {
  if (!S_ISREG(status.st_mode) && !S_ISLNK(status.st_mode)) return -EXDEV;
  int result = S_ISLNK(status.st_mode) ? copy_symlink(source, status, target) : copy_file(source, status, target);
  if (result < 0) return result;
  effect_ = Effect::partial;
  result = sync_directory(target.dir_fd);
  struct stat now = {};
  if (result == 0) result = stat_entry(files_, source, now);
  if (result < 0) return result;
  // Keep a source that has changed since it was copied. This also detects two mounts that show the same directory: the
  // copy has then replaced the source.
  if (now.st_ino != status.st_ino || !same_state(status, now)) return -EBUSY;
  return retry_interrupted([&] { return files_.unlinkat(source.dir_fd, source.name.c_str(), 0); });
}

int StepwiseMove::copy_file(const NamedEntry& source, const struct stat& status, const NamedEntry& target) {
  const OwnedFd from = open_entry(files_, source, O_RDONLY);
  if (!from) return from.get();
  TempFile temp(files_, temp_names_, target.dir_fd, S_IRUSR | S_IWUSR);
  if (temp.fd() < 0) return temp.fd();
  struct stat after = {};
  int result = copy_bytes(files_, from.get(), temp.fd(), static_cast<uint64_t>(status.st_size));
  if (result == 0) result = stat_fd(files_, from.get(), after);
  if (result == 0 && !same_state(status, after)) result = -EBUSY;
  if (result == 0) result = copy_attributes(source, status, temp.fd());
  if (result == 0) result = copy_times(files_, status, temp.fd());
  if (result == 0 && durability_ != Durability::none) result = syncer_.sync_file(temp.fd());
  return result < 0 ? result : temp.close_and_replace(target.name.c_str());
}

int StepwiseMove::copy_symlink(const NamedEntry& source, const struct stat& status, const NamedEntry& target) {
  char text[PATH_MAX + 1] = {};
  const ssize_t size = files_.readlinkat(source.dir_fd, source.name.c_str(), text, PATH_MAX);
  if (size < 0) return static_cast<int>(size);
  const std::string temp = temp_names_.next();
  if (::symlinkat(text, target.dir_fd, temp.c_str()) != 0) return -errno;
  const struct timespec times[2] = {status.st_atim, status.st_mtim};
  (void)::utimensat(target.dir_fd, temp.c_str(), times, AT_SYMLINK_NOFOLLOW);
  [[maybe_unused]] const int owned =
      ::fchownat(target.dir_fd, temp.c_str(), status.st_uid, status.st_gid, AT_SYMLINK_NOFOLLOW);
  const int result = files_.renameat2(target.dir_fd, temp.c_str(), target.dir_fd, target.name.c_str(), 0);
  if (result < 0) (void)files_.unlinkat(target.dir_fd, temp.c_str(), 0);
  return result;
}

// As with mv(1), an owner or an attribute that this user cannot set does not fail the move.
int StepwiseMove::copy_attributes(const NamedEntry& source, const struct stat& status, int fd) const {
  // A copied file loses set-user-ID and set-group-ID, as it would after a write (file_metadata.h).
  mode_t mode = S_ISDIR(status.st_mode) ? status.st_mode & kPermissionBits : mode_after_write(status.st_mode);
  const Target original{.entry = entry_in(source.dir_fd, source.name), .exists = true, .status = status};
  // Try in turn to copy all metadata, only the owner and group, and only the group. If all three fail, the copy belongs
  // to another group, which must not inherit the permissions of the source's group.
  if (copy_metadata(files_, original, fd) < 0) {
    const bool same_group = files_.fchown(fd, status.st_uid, status.st_gid) == 0 ||
                            files_.fchown(fd, static_cast<uid_t>(-1), status.st_gid) == 0;
    if (!same_group) mode = (mode & ~S_IRWXG) | (mode & S_IRWXO) << 3;  // no more than all other users get
    // Without the ACL, the mode could admit users whom the ACL denied.
    if (!copy_acl(files_, source, fd, same_group)) mode &= ~(S_IRWXG | S_IRWXO);
  }
  const int result = retry_interrupted([&] { return files_.fchmod(fd, mode); });
  return result == -EPERM ? 0 : result;
}

int StepwiseMove::sync_directory(int dir_fd) const {
  if (durability_ == Durability::none) return 0;
  DirectorySyncs directories(syncer_);
  directories.add(dir_fd);
  return directories.flush();
}

}  // namespace ragfs
