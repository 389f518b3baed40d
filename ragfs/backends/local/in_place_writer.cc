#include "ragfs/backends/local/in_place_writer.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "ragfs/backends/local/file_metadata.h"
#include "ragfs/backends/local/local_reader.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/local/rewrite_lock.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/timespec.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/lock_expiry.h"

namespace ragfs {
namespace {

constexpr auto kMaxOffset = static_cast<uint64_t>(std::numeric_limits<off_t>::max());

// Writes the bytes [begin, end) of `data` to the same offsets of `fd`.
Result<void> write_range(PosixFiles& files, PathView path, int fd, const DataSource& data, uint64_t begin,
                         uint64_t end) {
  for (uint64_t offset = begin; offset < end; offset += kLocalWritePartBytes) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes part, data.read(offset, std::min(kLocalWritePartBytes, end - offset)));
    const int error = pwrite_fully(files, fd, part.view(), static_cast<off_t>(offset)).error;
    if (error != 0) return fail_errno(error, path);
  }
  return {};
}

// Extends the file first, so that a full disk usually leaves the old contents intact.
Result<void> overwrite(PosixFiles& files, PathView path, int fd, off_t old_size, const DataSource& data) {
  const uint64_t overlap = std::min(static_cast<uint64_t>(old_size), data.size);
  if (Result<void> extended = write_range(files, path, fd, data, overlap, data.size); !extended) {
    (void)files.ftruncate(fd, old_size);
    return extended;
  }
  Result<void> written = write_range(files, path, fd, data, 0, overlap);
  if (!written || static_cast<off_t>(data.size) >= old_size) return written;
  const int result = retry_interrupted([&] { return files.ftruncate(fd, static_cast<off_t>(data.size)); });
  return result < 0 ? fail_errno(result, path) : Result<void>();
}

// Sends the cached writes to the server, and returns their first error.
int flush_to_server(PosixFiles& files, int fd) {
  const int result = retry_interrupted([&] { return files.fdatasync(fd); });
  return is_unsupported(result) ? 0 : result;
}

// Makes `data` the contents of `fd`, and waits until the server has accepted them.
Result<void> write_and_flush(PosixFiles& files, PathView path, int fd, const DataSource& data) {
  RAGFS_RETURN_IF_ERROR(write_range(files, path, fd, data, 0, data.size));
  int result = retry_interrupted([&] { return files.ftruncate(fd, static_cast<off_t>(data.size)); });
  if (result == 0) result = flush_to_server(files, fd);
  if (result < 0) return fail_errno(result, path);
  return {};
}

// For a file system that may report a full disk only after the write. `fd` must be readable.
Result<void> overwrite_or_restore(PosixFiles& files, PathView path, int fd, off_t old_size, const DataSource& data) {
  Spool old;
  const auto read_old = [&](uint64_t offset, uint64_t size) { return read_at(files, path, fd, offset, size); };
  RAGFS_RETURN_IF_ERROR(append_to_spool({static_cast<uint64_t>(old_size), read_old}, old));
  Result<void> written = write_and_flush(files, path, fd, data);
  if (written) return {};
  // Free the space, and consume the errors of writes that are still pending.
  (void)flush_to_server(files, fd);
  (void)files.ftruncate(fd, old_size);
  if (!write_and_flush(files, path, fd, source_of(old))) {
    written.error().message += "; the old content could not be restored, so write the file again";
  }
  return written;
}

}  // namespace

Result<void> append_to_spool(const DataSource& data, Spool& spool) {
  for (uint64_t offset = 0; offset < data.size; offset += kLocalWritePartBytes) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes part, data.read(offset, std::min(kLocalWritePartBytes, data.size - offset)));
    RAGFS_RETURN_IF_ERROR(spool.append(part.view()));
  }
  return {};
}

Result<LockedFile> InPlaceWriter::lock_existing(TrackedCall& call, PathView path) const {
  auto target = paths_.find_target(call, path);
  if (!target) {
    if (is_absence(target.error().code) || TempNames::in_path(path)) return fail_at(ErrorCode::not_found, path);
    // Without /proc, the entry behind a link is unknown. If the link leaves the root, opening it fails too.
    if (target.error().sys_errno == EXDEV) return LockedFile();
    return std::unexpected(std::move(target.error()));
  }
  RAGFS_ASSIGN_OR_RETURN(auto lock, EntryLock::acquire(files_, call, path, target->entry, EntryLock::Change::contents));
  if (!lock->exists()) return std::unexpected(paths_.lookup_error(-ENOENT, path));
  return LockedFile{.target = *std::move(target), .lock = std::move(lock)};
}

Result<void> InPlaceWriter::begin_change(TrackedCall& call, PathView path, const OpenFile& file) const {
  if (file.status.st_nlink > 1) call.flags.aliased = true;  // another name may have been cached before it was linked
  const mode_t mode = mode_after_write(file.status.st_mode);
  if (mode == (file.status.st_mode & kPermissionBits)) return {};
  const int result = retry_interrupted([&] { return files_.fchmod(file.fd.get(), mode); });
  // EPERM means an unprivileged writer, for which the kernel clears the bits.
  if (result < 0 && result != -EPERM) return fail_errno(result, path);
  return {};
}

Result<FileMeta> InPlaceWriter::finish_change(PathView path, const OpenFile& file) const {
  struct stat after = {};
  const FileSystemKind kind = paths_.root().file_system_of(file.fd.get());
  int result = stat_fd(files_, file.fd.get(), after);
  // An SMB server delays the update of the time.
  if (result == 0 && (kind != FileSystemKind::local || same_state(file.status, after))) {
    result = advance_mtime(files_, kind, file.fd.get(), file.status);
    if (result == 0) result = revalidate_attributes(files_, kind, file.fd.get());
    if (result == 0) result = stat_fd(files_, file.fd.get(), after);
  }
  if (result < 0) return fail_errno(result, path);
  return meta_of(after);
}

Result<WriteResult> InPlaceWriter::write(TrackedCall& call, PathView path, std::string_view data, uint64_t offset,
                                         WriteFlag flag) {
  const bool append = flag == WriteFlag::append;
  RAGFS_ASSIGN_OR_RETURN(auto locked, lock_existing(call, path));
  RAGFS_ASSIGN_OR_RETURN(auto file, paths_.open_file(call, path, append ? O_WRONLY | O_APPEND : O_WRONLY));
  if (!append && (offset > kMaxOffset || data.size() > kMaxOffset - offset)) {
    return fail(ErrorCode::invalid_operation, fmt::format("{}: offset {} is out of range", path.text(), offset));
  }
  RAGFS_RETURN_IF_ERROR(begin_change(call, path, file));
  const int fd = file.fd.get();
  WriteProgress progress =
      append ? write_fully(files_, fd, data) : pwrite_fully(files_, fd, data, static_cast<off_t>(offset));
  // Another host must find the data when it gets the lock.
  if (!locked.target.entry.is_local()) {
    const int flushed = flush_to_server(files_, fd);
    if (progress.error == 0) progress.error = flushed;
  }
  if (progress.written > 0) call.effect = Effect::unknown;
  if (progress.error != 0) {
    // Roll back a partial append, so that a retry does not follow half a record. Skip this after a concurrent append.
    struct stat current = {};
    if (append && progress.written > 0 && files_.fstat(fd, &current) == 0) {
      const off_t growth = current.st_size - file.status.st_size;
      const bool is_own = growth > 0 && growth <= static_cast<off_t>(progress.written);
      if (is_own && files_.ftruncate(fd, file.status.st_size) == 0) call.effect = Effect::none;
    }
    return fail_errno(progress.error, path);
  }
  RAGFS_ASSIGN_OR_RETURN(auto meta, finish_change(path, file));
  locked.lock.reset();
  RAGFS_RETURN_IF_ERROR(syncer_.sync_change(path, fd));
  if (const int closed = file.fd.close(); closed < 0) return fail_errno(closed, path);
  return WriteResult{.bytes = data.size(), .meta = std::move(meta)};
}

Result<WriteResult> InPlaceWriter::rewrite(TrackedCall& call, PathView path, const Target& target,
                                           const DataSource& data) {
  const NamedEntry& entry = target.entry;
  OpenFile file{.fd = open_entry(files_, entry, entry.is_local() ? O_WRONLY : O_RDWR),
                .via_symlink = entry.via_symlink};
  const int fd = file.fd.get();
  if (fd == -ENOENT && !entry.is_local()) return fail_errno(-ESTALE, path);  // the repeated call creates the file
  if (fd < 0) return fail_errno(fd, path);
  {
    // While this lock is held, localfs readers in all processes wait instead of returning a partly rewritten file.
    const auto lock = RewriteLock::acquire(files_, fd, RewriteLock::Mode::exclusive, path, call.ctx.deadline);
    RAGFS_RETURN_IF_ERROR(lock);
    RAGFS_RETURN_IF_ERROR(check_lock(call.ctx));
    if (const int result = revalidate_attributes(files_, entry.file_system, fd); result < 0) {
      return fail_errno(result, path);
    }
    RAGFS_RETURN_IF_ERROR(stat_open_file(files_, path, file));
    // Clear the set-ID bits, and report the path as aliased if the file has hard links.
    RAGFS_RETURN_IF_ERROR(begin_change(call, path, file));
    call.effect = Effect::unknown;
    const Result<void> written = entry.is_local() ? overwrite(files_, path, fd, file.status.st_size, data)
                                                  : overwrite_or_restore(files_, path, fd, file.status.st_size, data);
    // Readers detect the rewrite by the file's version, but the mtime that the kernel sets is too coarse to always
    // change it. Set the mtime also after a failure, which may have changed part of the file.
    int result = advance_mtime(files_, entry.file_system, fd, file.status);
    RAGFS_RETURN_IF_ERROR(written);
    if (result == 0) result = revalidate_attributes(files_, entry.file_system, fd);
    if (result == 0) result = stat_fd(files_, fd, file.status);
    if (result < 0) return fail_errno(result, path);
  }
  // Sync under Durability::atomic too, so that a power cut can tear the file only during this call.
  if (syncer_.durability_of(path) != Durability::none) {
    RAGFS_RETURN_IF_ERROR(check_synced(syncer_.sync_file(fd), path));
  }
  if (const int closed = file.fd.close(); closed < 0) return fail_errno(closed, path);
  return result_of_write(data.size, file.status, file.via_symlink);
}

FlaggedResult<void> InPlaceWriter::truncate(TrackedCall& call, PathView path, uint64_t size) {
  RAGFS_ASSIGN_OR_RETURN(auto locked, lock_existing(call, path));
  RAGFS_ASSIGN_OR_RETURN(auto file, paths_.open_file(call, path, O_WRONLY));
  if (size > kMaxOffset) {
    return fail(ErrorCode::invalid_operation, fmt::format("{}: size {} is out of range", path.text(), size));
  }
  RAGFS_RETURN_IF_ERROR(begin_change(call, path, file));
  const int result = retry_interrupted([&] { return files_.ftruncate(file.fd.get(), static_cast<off_t>(size)); });
  if (result < 0) return fail_errno(result, path);
  call.effect = Effect::unknown;
  RAGFS_RETURN_IF_ERROR(finish_change(path, file));
  locked.lock.reset();
  return syncer_.sync_change(path, file.fd.get());
}

FlaggedResult<void> InPlaceWriter::touch(TrackedCall& call, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(auto file, paths_.open_file(call, path, O_WRONLY));
  if (file.status.st_nlink > 1) call.flags.aliased = true;
  const int result = set_mtime(files_, file.fd.get());
  if (result < 0) return fail_errno(result, path);
  return syncer_.sync_change(path, file.fd.get());
}

FlaggedResult<void> InPlaceWriter::set_time(TrackedCall& call, PathView path, int64_t mtime_ns) {
  RAGFS_ASSIGN_OR_RETURN(const auto status, paths_.stat_path(call, path));
  if (!S_ISDIR(status.st_mode) && !S_ISREG(status.st_mode)) return check_regular_file(path, status);
  if (S_ISREG(status.st_mode) && status.st_nlink > 1) call.flags.aliased = true;
  auto opened = paths_.open(call, path, O_RDONLY);
  if (!opened && opened.error().sys_errno == EACCES) opened = paths_.open(call, path, O_WRONLY);
  RAGFS_RETURN_IF_ERROR(opened);
  const timespec times[2] = {status.st_atim, timespec_of_ns(mtime_ns)};  // not UTIME_OMIT; see set_mtime()
  const int result = retry_interrupted([&] { return files_.futimens(opened->fd.get(), times); });
  if (result < 0) return fail_errno(result, path);
  return syncer_.sync_change(path, opened->fd.get());
}

FlaggedResult<void> InPlaceWriter::chmod(TrackedCall& call, PathView path, uint32_t mode) {
  RAGFS_ASSIGN_OR_RETURN(auto found, paths_.stat_path(call, path));
  const struct stat& status = found;
  const bool is_dir = S_ISDIR(status.st_mode);
  if (!is_dir && !S_ISREG(status.st_mode)) return check_regular_file(path, status);
  mode &= kPermissionBits;
  const bool sets_id = (mode & (S_ISUID | S_ISGID)) != 0;
  if (sets_id && !is_dir) {
    return fail_client_safe(
        ErrorCode::permission_denied,
        fmt::format("{}: set-user-ID and set-group-ID cannot be set on a file; use a mode below 2000 (octal)",
                    path.text()));
  }
  RAGFS_RETURN_IF_ERROR(is_dir ? check_directory_mode(call.ctx, path, mode, paths_.is_root(status)) : Result<void>());
  const auto locked = is_dir ? LockedFile() : lock_existing(call, path);
  RAGFS_RETURN_IF_ERROR(locked);
  // Other paths are affected too: the file's hard links, or everything below a directory that becomes inaccessible.
  if (is_dir ? (mode & S_IXUSR) == 0 : status.st_nlink > 1) call.flags.aliased = true;
  auto opened = paths_.open(call, path, is_dir ? O_RDONLY | O_DIRECTORY : O_RDONLY);
  if (opened) {
    const int result = retry_interrupted([&] { return files_.fchmod(opened->fd.get(), mode); });
    return result < 0 ? fail_errno(result, path) : syncer_.sync_change(path, opened->fd.get());
  }
  // The owner may change the mode of a file that it cannot open, so fall back to changing it by name. Set-ID bits are
  // never set by name, because a file could have been renamed into the directory's place.
  if (opened.error().sys_errno != EACCES || sets_id || path.is_root()) return std::unexpected(opened.error());
  RAGFS_ASSIGN_OR_RETURN(auto target, paths_.find_target(call, path));
  const NamedEntry& entry = target.entry;
  const int result = retry_interrupted([&] { return files_.fchmodat(entry.dir_fd, entry.name.c_str(), mode); });
  if (result < 0) return fail_errno(result, path);
  if (syncer_.durability_of(path) != Durability::sync) return {};
  // There is no descriptor for fsync(), so sync the whole file system.
  return check_synced(syncer_.sync_device(status.st_dev), path);
}

}  // namespace ragfs
