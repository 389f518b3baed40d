#include "ragfs/backends/local/local_reader.h"

#include <dirent.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <new>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/local/silly_rename.h"
#include "ragfs/backends/local/stable_read.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr size_t kSmallFileBytes = size_t{16} << 10;  // covers most text files and fits on the stack

FileKind kind_of(unsigned char type) {
  if (type == DT_REG) return FileKind::file;
  return type == DT_DIR ? FileKind::directory : FileKind::other;
}

// False if stat() of a name that is not in `entries` may give another result than not_found: the directory ignores
// case, or it lacks search permission, which only an empty listing survives.
Result<bool> proves_absence(PosixFiles& files, PathView path, int dir_fd, const std::vector<FileInfo>& entries) {
  const auto lookup_gives = [&](const char* name, int expected) -> Result<bool> {
    struct stat status = {};
    const int result = retry_interrupted([&] { return files.fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW); });
    if (result < 0 && result != -ENOENT && result != -EACCES) return fail_errno(result, path);
    return result == expected;
  };
  if (entries.empty()) return lookup_gives(".", 0);
  for (const FileInfo& entry : entries) {
    std::string other = entry.name;
    const auto letter = std::ranges::find_if(other, [](char c) { return (c | 0x20) >= 'a' && (c | 0x20) <= 'z'; });
    if (letter == other.end()) continue;
    *letter ^= 0x20;
    if (std::ranges::find(entries, other, &FileInfo::name) != entries.end()) return true;
    return lookup_gives(other.c_str(), -ENOENT);
  }
  return true;
}

}  // namespace

uint64_t bytes_in_range(const OpenFile& file, const ReadRange& range) {
  const auto file_size = static_cast<uint64_t>(file.status.st_size);
  const uint64_t remaining = file_size - std::min(range.offset, file_size);
  return range.size == 0 ? remaining : std::min(range.size, remaining);
}

std::unexpected<Error> fail_keeps_changing(PathView path, int attempts) {
  return fail(ErrorCode::io,
              fmt::format("{}: changed while it was read, {} times; retry when no other program is writing to it",
                          path.text(), attempts));
}

Result<Bytes> read_at(PosixFiles& files, PathView path, int fd, uint64_t offset, uint64_t size) try {
  if (size == 0) return Bytes();
  ByteBuffer buffer(size);
  const ssize_t bytes_read = pread_fully(files, fd, buffer.data(), size, static_cast<off_t>(offset));
  if (bytes_read < 0) return fail_errno(static_cast<int>(bytes_read), path);
  return std::move(buffer).take(static_cast<size_t>(bytes_read));
} catch (const std::bad_alloc&) {
  return fail(ErrorCode::too_large,
              fmt::format("{}: cannot allocate {} bytes; read the file in ranges", path.text(), size));
}

LocalReader::LocalReader(const LocalPaths& paths, TempCleaner& temp_cleaner, const Clock& clock, int snapshot_attempts)
    : paths_(paths), temp_cleaner_(temp_cleaner), clock_(clock), snapshot_attempts_(snapshot_attempts) {}

Result<OpenedPath> LocalReader::open_noatime(TrackedCall& call, PathView path) {
  if (use_noatime_.load(std::memory_order_relaxed)) {
    auto opened = paths_.open(call, path, O_RDONLY | O_NOATIME);
    if (opened || opened.error().sys_errno != EPERM) return opened;
    use_noatime_.store(false, std::memory_order_relaxed);  // the file belongs to another user
  }
  return paths_.open(call, path, O_RDONLY);
}

bool LocalReader::is_missing_lock_file(PathView path) const {
  if (!is_lock_file_name(path.name()) || !paths_.root().check(path)) return false;
  const OwnedFd found = paths_.open_without_links(path, O_PATH);
  return found.get() == -ENOENT || found.get() == -ENOTDIR;
}

Result<OpenFile> LocalReader::open_lock_file(TrackedCall& call, PathView path) const {
  RAGFS_RETURN_IF_ERROR(paths_.root().check(path));
  // The type is checked first, because opening a FIFO or a device has side effects. This lookup follows the links among
  // the ancestors, so it counts only if the open finds none. has_changed() notices a replacement between the two.
  OpenFile file;
  const int found = retry_interrupted(
      [&] { return files_.fstatat(paths_.root_fd(), RelativePath(path).c_str(), &file.status, AT_SYMLINK_NOFOLLOW); });
  if (found == 0 && may_be_lock_file(file.status)) {
    file.fd = paths_.open_without_links(path, O_RDONLY);
    if (file.fd) return file;
  }

  // The file is missing, an ancestor is a link, or the name belongs to something else.
  RAGFS_ASSIGN_OR_RETURN(const auto entry, paths_.find_entry(call, path, file.status));
  if (!may_be_lock_file(file.status)) return fail_at(ErrorCode::not_found, path);
  file.fd = open_entry(files_, entry, O_RDONLY);
  if (!file.fd) return std::unexpected(paths_.lookup_error(file.fd.get(), path));
  RAGFS_RETURN_IF_ERROR(stat_open_file(files_, path, file));
  return file;
}

Result<bool> LocalReader::has_changed(PathView path, const OpenFile& file) const {
  // The order matters. A rewrite sets the mtime before it unlocks, so a rewrite that overlapped the read either still
  // holds the lock or is visible to the fstat below. In the opposite order, it could finish between the two checks.
  if (RewriteLock::is_held(files_, file.fd.get())) return true;
  struct stat after = {};
  const int result = stat_fd(files_, file.fd.get(), after);
  if (result < 0) return fail_errno(result, path);
  return !same_state(file.status, after);
}

Result<std::unique_ptr<RewriteLock>> LocalReader::block_rewrites(const Context& ctx, PathView path,
                                                                 OpenFile& file) const {
  auto lock = RewriteLock::acquire(files_, file.fd.get(), RewriteLock::Mode::shared, path, ctx.deadline);
  if (!lock) return lock;
  RAGFS_RETURN_IF_ERROR(stat_open_file(files_, path, file));
  return lock;
}

std::optional<Result<FileContent>> LocalReader::try_read_small(PathView path, OpenFile& file) const {
  std::array<char, kSmallFileBytes> buffer;
  const StableRead read(clock_);
  const ssize_t bytes_read =
      retry_interrupted([&] { return files_.pread(file.fd.get(), buffer.data(), buffer.size(), 0); });
  // A stalled rewrite has an old ctime, so only its lock reveals it. As in has_changed(), this precedes the fstat.
  const bool is_being_rewritten = RewriteLock::is_held(files_, file.fd.get());
  // Check the status before the read error, so that a directory is reported as is_a_directory.
  if (auto checked = stat_open_file(files_, path, file); !checked) {
    return Result<FileContent>(std::unexpect, std::move(checked.error()));
  }
  if (bytes_read < 0) return Result<FileContent>(fail_errno(static_cast<int>(bytes_read), path));
  const bool whole = bytes_read == file.status.st_size && bytes_read < static_cast<ssize_t>(buffer.size());
  if (!whole || is_being_rewritten || !read.unchanged(file.status)) return std::nullopt;
  return result_of_read(Bytes::copy({buffer.data(), static_cast<size_t>(bytes_read)}), file.status, file.via_symlink);
}

Result<FileContent> LocalReader::read_snapshot(TrackedCall& call, PathView path, const ReadRange& range) {
  RAGFS_ASSIGN_OR_RETURN(auto opened, open_noatime(call, path));
  OpenFile file{.fd = std::move(opened.fd), .status = {}, .via_symlink = opened.via_symlink};
  const bool covers_small_file = range.offset == 0 && (range.size == 0 || range.size >= kSmallFileBytes);
  // Both branches fill `file.status`.
  if (covers_small_file) {
    if (auto small = try_read_small(path, file)) return *std::move(small);
  } else {
    RAGFS_RETURN_IF_ERROR(stat_open_file(files_, path, file));
  }
  for (int attempt = 0; attempt < snapshot_attempts_; ++attempt) {
    // The first attempt takes no lock, because has_changed() detects a concurrent change. A retry holds the file's
    // RewriteLock, so that in-place rewrites cannot make it fail again. block_rewrites() refreshes `file.status`.
    std::unique_ptr<RewriteLock> lock;
    if (attempt > 0) {
      RAGFS_ASSIGN_OR_RETURN(lock, block_rewrites(call.ctx, path, file));
    }
    FileContent content = result_of_read(Bytes(), file.status, file.via_symlink);
    // Without this check, a file that keeps changing would give `io` instead of stale_handle.
    RAGFS_RETURN_IF_ERROR(check_expected_version(path, range, content.meta.version));
    const uint64_t size = bytes_in_range(file, range);
    RAGFS_ASSIGN_OR_RETURN(content.data, read_at(files_, path, file.fd.get(), range.offset, size));
    RAGFS_ASSIGN_OR_RETURN(const bool changed, has_changed(path, file));
    if (content.data.size() == size && !changed) return content;
  }
  return fail_keeps_changing(path, snapshot_attempts_);
}

Result<FileContent> LocalReader::read_data(TrackedCall& call, PathView path, const ReadRange& range) const {
  Result<OpenFile> file;
  if (is_lock_file_name(path.name())) {
    file = open_lock_file(call, path);
  } else if (range.offset == 0 && range.size >= kSmallFileBytes) {  // as in grep, whose files are mostly small and old
    RAGFS_ASSIGN_OR_RETURN(auto opened, paths_.open(call, path, O_RDONLY));
    file = OpenFile{.fd = std::move(opened.fd), .status = {}, .via_symlink = opened.via_symlink};
    if (auto small = try_read_small(path, *file)) return *std::move(small);
  } else {
    file = paths_.open_file(call, path, O_RDONLY);
  }
  RAGFS_RETURN_IF_ERROR(file);
  const auto read_once = [&]() -> Result<FileContent> {
    RAGFS_ASSIGN_OR_RETURN(auto bytes,
                           read_at(files_, path, file->fd.get(), range.offset, bytes_in_range(*file, range)));
    return result_of_read(std::move(bytes), file->status, file->via_symlink);
  };
  Result<FileContent> data = read_once();
  if (!data) return data;
  RAGFS_ASSIGN_OR_RETURN(const bool changed, has_changed(path, *file));
  if (!changed) return data;
  // One retry is enough, because the lock excludes whole-file rewrites.
  const auto lock = block_rewrites(call.ctx, path, *file);
  RAGFS_RETURN_IF_ERROR(lock);
  return read_once();
}

FlaggedResult<std::vector<FileInfo>> LocalReader::list(TrackedCall& call, PathView path,
                                                       const ReadDirOptions& options) {
  if (!paths_.root().is_local()) (void)paths_.open_parent(call, path);  // revalidates the directory's own name
  RAGFS_ASSIGN_OR_RETURN(auto opened, paths_.open(call, path, O_RDONLY | O_DIRECTORY));
  const int dir_fd = opened.fd.get();
  const FileSystemKind kind = paths_.root().file_system_of(dir_fd);
  if (const int result = revalidate_attributes(files_, kind, dir_fd); result < 0) return fail_errno(result, path);
  std::vector<FileInfo> entries;
  DirReader reader(files_, dir_fd);
  bool has_stale_temps = false;
  while (const char* const name = reader.next()) {
    if (TempNames::is_temp(name)) {
      has_stale_temps = has_stale_temps || temp_cleaner_.is_stale(dir_fd, name);
      continue;
    }
    if (kind != FileSystemKind::local && is_silly_rename(name)) continue;
    if (entries.size() >= options.max_entries) return fail_at(ErrorCode::too_large, path);
    // Most file systems return the kind without a stat call per entry.
    if (options.names_only && reader.type() != DT_UNKNOWN) {
      entries.push_back({.name = name, .kind = kind_of(reader.type())});
      continue;
    }
    struct stat status = {};
    const int result = retry_interrupted([&] { return files_.fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW); });
    if (result == -ENOENT) continue;  // removed since the directory was read
    if (result < 0) return std::unexpected(error_from_errno(-result, fmt::format("{}: {}", path.text(), name)));
    entries.push_back(info_of(name, status));
  }
  if (reader.error() < 0) return fail_errno(reader.error(), path);
  if (has_stale_temps) temp_cleaner_.mark(path);
  if (kind != FileSystemKind::local) return entries;  // the mount has no cache
  RAGFS_ASSIGN_OR_RETURN(bool is_proof, options.names_only ? false : proves_absence(files_, path, dir_fd, entries));
  if (!is_proof) call.flags.aliased = true;  // keeps the listing out of the cache
  return entries;
}

}  // namespace ragfs
