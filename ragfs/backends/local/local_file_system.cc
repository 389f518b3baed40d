// Construction, reads and listings of localfs.
#include "ragfs/backends/local/local_file_system.h"

#include <dirent.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <new>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_identity.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/stable_read.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"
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

Result<void> LocalConfig::validate() const {
  if (root_dir.empty()) return fail(ErrorCode::config, "local_dir is required in configuration");
  if (stale_temp_age_ms < 60'000) {
    return fail(ErrorCode::config,
                fmt::format("localfs stale_temp_age_ms is {}; it must be at least 60000", stale_temp_age_ms));
  }
  if (snapshot_attempts < 1 || snapshot_attempts > 1000) {
    return fail(ErrorCode::config,
                fmt::format("localfs snapshot_attempts is {}; it must be 1 to 1000", snapshot_attempts));
  }
  return {};
}

Result<std::unique_ptr<LocalFileSystem>> LocalFileSystem::open(const LocalConfig& config, PosixFiles& files,
                                                               const Clock& clock) {
  if (auto valid = config.validate(); !valid) return std::unexpected(std::move(valid.error()));
  auto paths = LocalPaths::open(files, config.root_dir, config.mount_path);
  if (!paths) return std::unexpected(std::move(paths.error()));
  auto identity = local_identity(files, paths->root_fd(), config.root_dir);
  if (!identity) return std::unexpected(std::move(identity.error()));
  FileSystemTraits traits;
  traits.type = "localfs";
  traits.identity = std::move(*identity);
  traits.listings_prove_absence = true;
  traits.directory_times = true;
  traits.symlinks = true;
  traits.ripgrep_semantics = true;
  traits.streams_writes = true;
  traits.durability = config.durability;
  return std::unique_ptr<LocalFileSystem>(new LocalFileSystem(config, files, clock, std::move(*paths), traits));
}

LocalFileSystem::LocalFileSystem(const LocalConfig& config, PosixFiles& files, const Clock& clock, LocalPaths paths,
                                 FileSystemTraits traits)
    : config_(config), files_(files), clock_(clock), paths_(std::move(paths)), traits_(std::move(traits)) {
  struct stat status = {};
  if (uses_local_clock(files_, paths_.root_fd()) && files_.fstat(paths_.root_fd(), &status) == 0)
    local_clock_device_ = status.st_dev;
}

Result<struct stat> LocalFileSystem::stat_path(TrackedCall& call, PathView path) const {
  struct stat status = {};
  // A name in the root needs no descriptor, because only the name itself can be a link.
  if (path.depth() <= 1 && !TempNames::in_path(path) && root().check(path)) {
    const RelativePath relative(path);
    const int result = retry_interrupted(
        [&] { return files_.fstatat(paths_.root_fd(), relative.c_str(), &status, AT_SYMLINK_NOFOLLOW); });
    if (result < 0) return std::unexpected(paths_.lookup_error(result, path));
    if (!S_ISLNK(status.st_mode)) return status;
  }
  auto opened = paths_.open(call, path, O_PATH);
  if (!opened) return std::unexpected(std::move(opened.error()));
  const int result = stat_fd(files_, opened->fd.get(), status);
  if (result < 0) return std::unexpected(paths_.lookup_error(result, path));
  return status;
}

Result<LocalFileSystem::OpenFile> LocalFileSystem::open_file(TrackedCall& call, PathView path, int flags) const {
  auto opened = paths_.open(call, path, flags);
  if (!opened) return std::unexpected(std::move(opened.error()));
  OpenFile file{.fd = std::move(opened->fd), .status = {}, .via_symlink = opened->via_symlink};
  if (auto checked = stat_open_file(path, file); !checked) return std::unexpected(std::move(checked.error()));
  return file;
}

Result<LocalFileSystem::OpenFile> LocalFileSystem::open_lock_file(TrackedCall& call, PathView path) const {
  // Most lock files are missing, which this finds with one system call.
  if (auto found = paths_.open(call, path, O_PATH); !found && found.error().code == ErrorCode::not_found) {
    return std::unexpected(std::move(found.error()));
  }
  OpenFile file;
  const auto entry = find_entry(call, path, file.status);
  if (!entry) return std::unexpected(entry.error());
  if (!may_be_lock_file(file.status)) return fail_at(ErrorCode::not_found, path);
  file.fd = open_entry(files_, *entry, O_RDONLY);
  if (!file.fd) return std::unexpected(paths_.lookup_error(file.fd.get(), path));
  if (auto checked = stat_open_file(path, file); !checked) return std::unexpected(std::move(checked.error()));
  return file;
}

Result<void> LocalFileSystem::stat_open_file(PathView path, OpenFile& file) const {
  const int result = stat_fd(files_, file.fd.get(), file.status);
  if (result < 0) return fail_errno(result, path);
  return check_regular_file(path, file.status);
}

Result<Bytes> LocalFileSystem::read_range(PathView path, int fd, uint64_t offset, uint64_t size) const try {
  ByteBuffer buffer(size);
  const ssize_t bytes_read = pread_fully(files_, fd, buffer.data(), size, static_cast<off_t>(offset));
  if (bytes_read < 0) return fail_errno(static_cast<int>(bytes_read), path);
  return std::move(buffer).take(static_cast<size_t>(bytes_read));
} catch (const std::bad_alloc&) {
  return fail(ErrorCode::too_large,
              fmt::format("{}: cannot allocate {} bytes; read the file in ranges", path.text(), size));
}

Result<bool> LocalFileSystem::has_changed(PathView path, const OpenFile& file) const {
  // The order matters. A rewrite sets the mtime before it unlocks, so a rewrite that overlapped the read either still
  // holds the lock or is visible to the fstat below. In the opposite order, it could finish between the two checks.
  if (RewriteLock::is_held(files_, file.fd.get())) return true;
  struct stat after = {};
  const int result = stat_fd(files_, file.fd.get(), after);
  if (result < 0) return fail_errno(result, path);
  return !same_state(file.status, after);
}

Result<std::unique_ptr<RewriteLock>> LocalFileSystem::block_rewrites(const Context& ctx, PathView path,
                                                                     OpenFile& file) const {
  auto lock = RewriteLock::acquire(files_, file.fd.get(), RewriteLock::Mode::shared, path, ctx.deadline);
  if (!lock) return lock;
  if (auto checked = stat_open_file(path, file); !checked) return std::unexpected(std::move(checked.error()));
  return lock;
}

Result<Bytes> LocalFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<Bytes> {
    auto file = is_lock_file_name(path.name()) ? open_lock_file(call, path) : open_file(call, path, O_RDONLY);
    if (!file) return std::unexpected(std::move(file.error()));
    const auto read_once = [&]() -> Result<Bytes> {
      const auto file_size = static_cast<uint64_t>(file->status.st_size);
      if (offset >= file_size) return Bytes();
      const uint64_t remaining = file_size - offset;
      return read_range(path, file->fd.get(), offset, size == 0 ? remaining : std::min(size, remaining));
    };
    Result<Bytes> data = read_once();
    if (!data) return data;
    const Result<bool> changed = has_changed(path, *file);
    if (!changed) return std::unexpected(changed.error());
    if (!*changed) return data;
    // One retry is enough, because the lock excludes whole-file rewrites. Unlike read_file(), this function does not
    // promise a snapshot if an append, an offset write or another program changes the file.
    const auto lock = block_rewrites(call.ctx, path, *file);
    if (!lock) return std::unexpected(lock.error());
    return read_once();
  });
}

std::vector<Result<Bytes>> LocalFileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  root().follow();
  return FileSystem::read_many(ctx, paths);
}

std::optional<Result<FileContent>> LocalFileSystem::try_read_small(PathView path, OpenFile& file) const {
  std::array<char, kSmallFileBytes> buffer;
  ssize_t bytes_read = 0;
  bool is_being_rewritten = false;
  const StableRead read(clock_);
  // StableRead needs file times from the local clock. Without them, only refresh the status for the caller's slow path.
  if (local_clock_device_ != 0) {
    bytes_read = retry_interrupted([&] { return files_.pread(file.fd.get(), buffer.data(), buffer.size(), 0); });
    // A stalled rewrite has an old ctime, so only its lock reveals it. As in has_changed(), this precedes the fstat.
    is_being_rewritten = RewriteLock::is_held(files_, file.fd.get());
  }
  // Check the status before the read error, so that a directory is reported as is_a_directory.
  if (auto checked = stat_open_file(path, file); !checked)
    return Result<FileContent>(std::unexpect, std::move(checked.error()));
  if (bytes_read < 0) return Result<FileContent>(fail_errno(static_cast<int>(bytes_read), path));
  const bool whole = bytes_read == file.status.st_size && bytes_read < static_cast<ssize_t>(buffer.size());
  if (!whole || is_being_rewritten || file.status.st_dev != local_clock_device_ || !read.unchanged(file.status)) {
    return std::nullopt;
  }
  return Result<FileContent>(std::in_place, Bytes::copy({buffer.data(), static_cast<size_t>(bytes_read)}),
                             meta_of(file.status, file.via_symlink));
}

Result<OpenedPath> LocalFileSystem::open_noatime(TrackedCall& call, PathView path) {
  if (use_noatime_.load(std::memory_order_relaxed)) {
    auto opened = paths_.open(call, path, O_RDONLY | O_NOATIME);
    if (opened || opened.error().sys_errno != EPERM) return opened;
    use_noatime_.store(false, std::memory_order_relaxed);  // the file belongs to another user
  }
  return paths_.open(call, path, O_RDONLY);
}

Result<FileContent> LocalFileSystem::read_file(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<FileContent> {
    auto opened = open_noatime(call, path);
    if (!opened) return std::unexpected(std::move(opened.error()));
    OpenFile file{.fd = std::move(opened->fd), .status = {}, .via_symlink = opened->via_symlink};
    if (auto small = try_read_small(path, file)) return *std::move(small);
    for (int attempt = 0; attempt < config_.snapshot_attempts; ++attempt) {
      // The first attempt takes no lock, because has_changed() detects a concurrent change. A retry holds the file's
      // RewriteLock, so that in-place rewrites cannot make it fail again. block_rewrites() refreshes `file.status`.
      const auto lock = attempt == 0 ? nullptr : block_rewrites(call.ctx, path, file);
      if (!lock) return std::unexpected(lock.error());
      auto data = read_range(path, file.fd.get(), 0, static_cast<uint64_t>(file.status.st_size));
      if (!data) return std::unexpected(std::move(data.error()));
      const Result<bool> changed = has_changed(path, file);
      if (!changed) return std::unexpected(changed.error());
      if (static_cast<off_t>(data->size()) == file.status.st_size && !*changed) {
        return FileContent{.data = std::move(*data), .meta = meta_of(file.status, file.via_symlink)};
      }
    }
    return fail(
        ErrorCode::io,
        fmt::format("{}: the file changed during each of {} reads; retry when no other program is writing to it",
                    path.text(), config_.snapshot_attempts));
  });
}

Result<FileInfo> LocalFileSystem::stat(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<FileInfo> {
    auto found = stat_path(call, path);
    if (!found) return std::unexpected(std::move(found.error()));
    // The open descriptor makes a removed root look like an empty directory, but nothing can be created in it.
    if (path.is_root() && found->st_nlink == 0) {
      return fail(ErrorCode::io, "the root directory of this mount was removed; restore it", ENOENT);
    }
    return info_of(path.is_root() ? std::string_view("/") : path.name(), *found);
  });
}

Result<bool> LocalFileSystem::exists(const Context& ctx, PathView path) {
  TrackedCall call{ctx};
  auto found = stat_path(call, path);
  if (found) return true;
  if (found.error().code == ErrorCode::not_found) return false;
  return std::unexpected(std::move(found.error()));
}

FlaggedResult<std::string> LocalFileSystem::version(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<std::string> {
    auto found = stat_path(call, path);
    if (!found) return std::unexpected(std::move(found.error()));
    if (S_ISDIR(found->st_mode)) return fail(ErrorCode::is_a_directory, std::string(path.text()), EISDIR);
    return version_of(*found);
  });
}

Result<Path> LocalFileSystem::resolve(const Context& ctx, PathView path) { return paths_.real_path(ctx, path); }

FlaggedResult<std::vector<FileInfo>> LocalFileSystem::read_dir(const Context& ctx, PathView path) {
  return list(ctx, path, ListDetail::all);
}

FlaggedResult<std::vector<FileInfo>> LocalFileSystem::list(const Context& ctx, PathView path, ListDetail detail) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<std::vector<FileInfo>> {
    auto opened = paths_.open(call, path, O_RDONLY | O_DIRECTORY);
    if (!opened) return std::unexpected(std::move(opened.error()));
    const int dir_fd = opened->fd.get();
    std::vector<FileInfo> entries;
    DirReader reader(files_, dir_fd);
    bool has_stale_temps = false;
    while (const char* const name = reader.next()) {
      if (TempNames::is_temp(name)) {
        has_stale_temps = has_stale_temps || is_stale_temp(dir_fd, name);
        continue;
      }
      if (entries.size() >= ctx.max_listing_entries) return fail_at(ErrorCode::too_large, path);
      if (detail == ListDetail::kinds && reader.type() != DT_UNKNOWN) {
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
    if (has_stale_temps) stale_temp_dirs_.add(path);
    if (detail != ListDetail::all) return entries;
    Result<bool> is_proof = proves_absence(files_, path, dir_fd, entries);
    if (!is_proof) return std::unexpected(std::move(is_proof.error()));
    if (!*is_proof) call.flags.aliased = true;  // keeps the listing out of the cache
    return entries;
  });
}

Result<GlobPage> LocalFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                       const GlobOptions& options) {
  return walk_glob(ctx, path, pattern, options, {[&](PathView dir) { return list(ctx, dir, ListDetail::kinds); }, {}});
}

Result<void> LocalFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                   const GrepSink& sink) {
  GrepSource source;
  source.directories.list = [&](PathView dir) { return list(ctx, dir, ListDetail::kinds); };
  source.stat = [&](PathView file) { return stat(ctx, file); };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) { return read(ctx, file, offset, size); };
  return walk_grep(ctx, path, options, GrepStyle::local(), source, sink);
}

}  // namespace ragfs
