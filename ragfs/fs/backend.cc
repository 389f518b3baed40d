// Default implementations of Backend's optional methods.
#include "ragfs/backend.h"

#include <fmt/format.h>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/default_calls.h"
#include "ragfs/fs/tracked_call.h"

namespace ragfs {
namespace {

Result<FileInfo> without_version(Result<FileStatus> status) {
  RAGFS_RETURN_IF_ERROR(status);
  return std::move(status->info);
}

// Removes the files and empty directories in `dir`, and appends the other directories to `remaining`.
Result<void> remove_leaves(Backend& backend, TrackedCall& call, PathView dir, std::vector<Path>& remaining) {
  const auto entries = call.merge(backend.read_dir(call.ctx, dir));
  if (!entries && entries.error().code == ErrorCode::not_found) return {};
  RAGFS_RETURN_IF_ERROR(entries);
  for (const FileInfo& entry : *entries) {
    if (call.ctx.should_stop()) return fail_at(ErrorCode::timeout, dir);
    RAGFS_ASSIGN_OR_RETURN(Path child, Path::join(dir, entry.name));
    Result<void> removed = call.merge(backend.remove(call.ctx, child));
    if (removed) call.effect = Effect::partial;
    if (removed || removed.error().code == ErrorCode::not_found) continue;
    if (removed.error().code != ErrorCode::directory_not_empty) return removed;
    remaining.push_back(std::move(child));
  }
  return {};
}

Result<void> resize_by_writing(Backend& backend, TrackedCall& call, PathView path, uint64_t size,
                               const WriteOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(const FileContent file, call.merge(backend.read(call.ctx, path, {})));
  const std::string_view data = file.data.view();
  // To extend a file, write only its last byte. The backend fills the gap, or rejects the size.
  return drop_value(call.merge(
      size > data.size() ? backend.write(call.ctx, path, std::string(1, '\0'), size - 1, WriteFlag::none, options)
                         : backend.write(call.ctx, path, data.substr(0, size), 0, WriteFlag::truncate, options)));
}

Result<void> touch_by_writing(Backend& backend, TrackedCall& call, PathView path) {
  const Result<WriteResult> created = call.merge(backend.write(call.ctx, path, "", 0, WriteFlag::create_new));
  if (created || created.error().code != ErrorCode::already_exists) return drop_value(created);
  RAGFS_ASSIGN_OR_RETURN(const FileContent file, call.merge(backend.read(call.ctx, path, {})));
  return drop_value(call.merge(backend.write(call.ctx, path, file.data.view(), 0, WriteFlag::truncate)));
}

}  // namespace

ResultFlags flags_of(const Result<FileStatus>& result) { return result ? result->info.flags : result.error().flags; }

void add_flags(Result<FileStatus>& result, ResultFlags flags) {
  (result ? result->info.flags : result.error().flags) |= flags;
}

FlaggedResult<void> Backend::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  FlaggedResult<void> result =
      ensure_directories(path.parent(), {.stat = [&](PathView dir) { return without_version(stat(ctx, dir)); },
                                         .mkdir = [&](PathView dir) { return mkdir(ctx, dir, mode); }});
  if (!result && result.error().code == ErrorCode::not_found) {
    result.error().code = ErrorCode::io;
    result.error().message = fmt::format("{}: a parent directory was removed during every attempt; retry", path.text());
  }
  return result;
}

// Only a directory that remove() has rejected is listed, so symlinks are never followed.
FlaggedResult<void> Backend::remove_all(const Context& ctx, PathView path, const VersionCondition& condition) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (!path.is_root()) {
      const auto removed = call.merge(remove(ctx, path, condition));
      if (removed || removed.error().code != ErrorCode::directory_not_empty) return removed;
    }
    std::vector<Path> dirs = {Path(path)};  // parents before their children
    for (size_t i = 0; i < dirs.size(); ++i) {
      const Path dir = dirs[i];  // a copy, because `dirs` grows
      RAGFS_RETURN_IF_ERROR(remove_leaves(*this, call, dir, dirs));
    }
    for (; !dirs.empty() && !dirs.back().view().is_root(); dirs.pop_back()) {
      const auto removed = call.merge(remove(ctx, dirs.back()));
      if (!removed && removed.error().code != ErrorCode::not_found) return removed;
    }
    return {};
  });
}

Result<WriteResult> Backend::write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                        const WriteOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(const Bytes data, source.read(0, source.size));
  return write(ctx, path, data.view(), 0, flag, options);
}

FlaggedResult<bool> Backend::compare_and_swap(const Context& /*ctx*/, PathView path, std::string_view /*expected*/,
                                              std::optional<std::string_view> replacement,
                                              const VersionCondition& /*condition*/) {
  return fail(ErrorCode::not_supported,
              fmt::format("compare_and_{} is not supported: {}", replacement ? "write" : "remove", path.text()));
}

FlaggedResult<void> Backend::set_attributes(const Context& ctx, PathView path, const AttributeChange& change) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (change.size) return resize_by_writing(*this, call, path, *change.size, {.condition = change.condition});
    if (change.mtime_ns) {
      return fail(ErrorCode::not_supported, fmt::format("{}: {} cannot set a time", path.text(), traits_.type));
    }
    if (!change.mode) return touch_by_writing(*this, call, path);
    RAGFS_ASSIGN_OR_RETURN(const FileStatus status, stat(ctx, path));
    return check_fixed_mode(traits_, path, *change.mode, status.info.mode);
  });
}

Result<void> Backend::sync(const Context& ctx, PathView path) {
  RAGFS_RETURN_IF_ERROR(stat(ctx, path));
  return check_always_synced(traits_, path);
}

Result<Path> Backend::resolve(const Context& /*ctx*/, PathView path) { return Path(path); }

std::vector<Result<Bytes>> Backend::read_many(const Context& ctx, std::span<const PathView> paths) {
  return one_by_one<Bytes>(paths, [&](PathView path) -> Result<Bytes> {
    RAGFS_ASSIGN_OR_RETURN(FileContent content, read(ctx, path, {.data_only = true}));
    return std::move(content.data);
  });
}

std::vector<Result<FileInfo>> Backend::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return one_by_one<FileInfo>(paths, [&](PathView path) { return without_version(stat(ctx, path)); });
}

std::vector<Result<std::vector<FileInfo>>> Backend::read_dir_many(const Context& ctx, std::span<const PathView> paths) {
  return one_by_one<std::vector<FileInfo>>(paths, [&](PathView path) { return read_dir(ctx, path); });
}

FlaggedResult<std::vector<DirectoryListing>> Backend::read_dirs_below(const Context& /*ctx*/, PathView /*path*/,
                                                                      const ListingRange& /*range*/) {
  return std::vector<DirectoryListing>();
}

std::vector<Result<WriteResult>> Backend::write_many(const Context& ctx, std::span<const WriteItem> items) {
  return one_by_one<WriteResult>(
      items, [&](const WriteItem& item) { return write(ctx, item.path, item.data, 0, WriteFlag::create); });
}

std::vector<FlaggedResult<void>> Backend::remove_many(const Context& /*ctx*/, std::span<const PathView> paths) {
  return {paths.size(), FlaggedResult<void>(fail(ErrorCode::not_supported, "a batch of removals"))};
}

std::vector<Result<WriteResult>> Backend::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return one_by_one<WriteResult>(items, [&](const CopyItem& item) -> Result<WriteResult> {
    RAGFS_ASSIGN_OR_RETURN(const FileContent content, read(ctx, item.from, {}));
    if (item.from == item.to) return WriteResult{content.meta.size, content.meta};
    const FlaggedResult<void> parents = ensure_parent_dirs(ctx, item.to, kDefaultDirMode);
    RAGFS_RETURN_IF_ERROR(parents);
    Result<WriteResult> written = write(ctx, item.to, content.data.view(), 0, WriteFlag::create);
    add_flags(written, flags_of(parents));
    return written;
  });
}

Result<void> Backend::health(Deadline deadline) { return drop_value(stat({.deadline = deadline}, PathView())); }

std::vector<BackendMetric> Backend::metrics() const { return {}; }

}  // namespace ragfs
