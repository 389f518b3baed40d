#include "ragfs/backends/local/non_local_reader.h"

#include <fmt/format.h>

#include "ragfs/backends/local/local_reader.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/name_lock.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

// No lock stops the writers of other hosts, so a few attempts may not be enough.
constexpr int64_t kRereadMs = 2'000;
constexpr int64_t kRereadPauseMs = 5;
constexpr size_t kDigestSlots = size_t{1} << 17;  // a local root does not pay for them, even with a volume below it
constexpr size_t kMaxDigestedBytes = size_t{256} << 10;  // bounds the cost of reading a changed file twice

}  // namespace

NonLocalReader::NonLocalReader(const LocalPaths& paths, int snapshot_attempts)
    : paths_(paths),
      snapshot_attempts_(snapshot_attempts),
      checked_reads_(paths.root().is_local() ? 1 : kDigestSlots) {}

Result<struct stat> NonLocalReader::stat(TrackedCall& call, PathView path) const {
  if (TempNames::in_path(path)) return fail_at(ErrorCode::not_found, path);
  if (path.is_root()) return paths_.stat_path(call, path);
  RAGFS_ASSIGN_OR_RETURN(const NamedEntry entry, paths_.open_parent_of_existing(call, path));
  const NameLock::Held lock = NameLock::acquire_shared(files_, entry);
  revalidate_in_daemon(files_, entry);
  struct stat status = {};
  if (const int found = stat_entry(files_, entry, status); found < 0) {
    return std::unexpected(paths_.lookup_error(found, path));
  }
  if (!S_ISLNK(status.st_mode)) return status;
  if (const auto target = paths_.find_target(call, path); target && target->exists) return target->status;
  return paths_.stat_path(call, path);  // selects the error, or finds the root
}

Result<FileContent> NonLocalReader::read(TrackedCall& call, PathView path, const ReadRange& range) {
  if (TempNames::in_path(path)) return fail_at(ErrorCode::not_found, path);
  if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
  const uint64_t key = ReadDigests::key_of(path, range);
  if (checked_reads_.contains(key)) {
    Result<FileContent> content = read_plain(call, path, range);
    if (content && checked_reads_.matches(key, *content)) return content;
    checked_reads_.erase(key);
  }

  const Deadline deadline = Deadline::earlier(call.ctx.deadline, Deadline::in_ms(kRereadMs));
  for (int count = 1;; ++count) {
    Result<Attempt> attempt = read_once(call, path, range);
    if (!attempt && attempt.error().code != ErrorCode::would_block) return std::unexpected(attempt.error());
    if (attempt && attempt->is_consistent) {
      // A lock must not rely on a cached name. Nor must a symlink, whose replacement leaves its target's version equal.
      const bool needs_lookup = is_lock_file_name(path.name()) || call.flags.aliased;
      if (!needs_lookup && attempt->content.data.size() <= kMaxDigestedBytes) checked_reads_.put(key, attempt->content);
      return std::move(attempt->content);
    }
    if (count < snapshot_attempts_) continue;
    sleep_until(Deadline::in_ms(kRereadPauseMs));
    if (!deadline.expired() && !call.ctx.should_stop()) continue;

    RAGFS_RETURN_IF_ERROR(attempt);
    RAGFS_RETURN_IF_ERROR(check_expected_version(path, range, attempt->content.meta.version));
    if (range.data_only && range.expected_version.empty()) return std::move(attempt->content);
    return fail_keeps_changing(path, count);
  }
}

Result<FileContent> NonLocalReader::read_plain(TrackedCall& call, PathView path, const ReadRange& range) const {
  RAGFS_ASSIGN_OR_RETURN(const NamedEntry entry, paths_.look_up_parent(call, path));
  const NameLock::Held lock = NameLock::acquire_shared(files_, entry);
  OpenFile file{.fd = open_entry(files_, entry, O_RDONLY), .via_symlink = entry.via_symlink};
  if (!file.fd) return fail_errno(file.fd.get(), path);
  // Only NFS promises that open() revalidates the attributes (close-to-open consistency).
  if (entry.file_system != FileSystemKind::nfs) {
    const int result = revalidate_attributes(files_, entry.file_system, file.fd.get());
    if (result < 0) return fail_errno(result, path);
  }
  RAGFS_RETURN_IF_ERROR(stat_open_file(files_, path, file));
  RAGFS_ASSIGN_OR_RETURN(Bytes data, read_at(files_, path, file.fd.get(), range.offset, bytes_in_range(file, range)));
  return result_of_read(std::move(data), file.status, file.via_symlink);
}

Result<NonLocalReader::Attempt> NonLocalReader::read_once(TrackedCall& call, PathView path,
                                                          const ReadRange& range) const {
  RAGFS_ASSIGN_OR_RETURN(const NamedEntry entry, paths_.open_parent_of_existing(call, path));
  const NameLock::Held lock = NameLock::acquire_shared(files_, entry);
  // This status may be cached. If it is outdated, the attempt is repeated.
  struct stat before = {};
  const int found =
      retry_interrupted([&] { return files_.fstatat(entry.dir_fd, entry.name.c_str(), &before, AT_SYMLINK_NOFOLLOW); });
  if (found < 0) return std::unexpected(paths_.lookup_error(found, path));
  if (is_lock_file_name(path.name()) && !may_be_lock_file(before)) return fail_at(ErrorCode::not_found, path);
  if (S_ISLNK(before.st_mode)) {
    RAGFS_ASSIGN_OR_RETURN(before, stat(call, path));
  }

  RAGFS_ASSIGN_OR_RETURN(const OpenFile file, paths_.open_file(call, path, O_RDONLY));
  const uint64_t size = bytes_in_range(file, range);
  Result<Bytes> data = read_at(files_, path, file.fd.get(), range.offset, size);
  // SMB enforces locks, such as the one that upstream's module holds while it renews a lock file.
  if (!data && data.error().sys_errno == EACCES && entry.file_system == FileSystemKind::smb) {
    return fail(ErrorCode::would_block,
                fmt::format("{}: the file is locked by another process; try again", path.text()), EAGAIN);
  }
  RAGFS_RETURN_IF_ERROR(data);

  const FileSystemKind kind = paths_.root().file_system_of(file.fd.get());
  RAGFS_ASSIGN_OR_RETURN(const struct stat after, status_after_read(call.ctx, path, kind, file.fd.get()));
  const bool is_consistent = data->size() == size && same_state(before, file.status) && same_state(before, after);
  return Attempt{result_of_read(*std::move(data), after, file.via_symlink), is_consistent};
}

Result<struct stat> NonLocalReader::status_after_read(const Context& ctx, PathView path, FileSystemKind kind,
                                                      int fd) const {
  // The order is that of LocalReader::has_changed(). On SMB, a query does not report the locks of this host.
  std::unique_ptr<RewriteLock> lock;
  if (kind == FileSystemKind::smb || RewriteLock::is_held(files_, fd)) {
    RAGFS_ASSIGN_OR_RETURN(lock, RewriteLock::acquire(files_, fd, RewriteLock::Mode::shared, path, ctx.deadline));
  }
  struct stat status = {};
  int result = revalidate_attributes(files_, kind, fd);
  if (result == 0) result = stat_fd(files_, fd, status);
  if (result == -ENOENT) result = -ESTALE;  // the name may already belong to another file
  if (result < 0) return fail_errno(result, path);
  return status;
}

}  // namespace ragfs
