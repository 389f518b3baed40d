// Default implementations of FileSystem's optional methods, and the helper functions of ragfs/file_system.h.
#include "ragfs/file_system.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_set>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/fs/default_calls.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/search/glob.h"
#include "ragfs/fs/search/grep.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// ensure_parent_dirs() starts again if an ancestor is removed concurrently.
constexpr int kMaxEnsureParentAttempts = 4;

// Creates `dir` and its missing ancestors. `flags` collects the ResultFlags of each mkdir().
Result<void> ensure_dir(PathView dir, const DirectoryCalls& calls, ResultFlags& flags) {
  if (dir.is_root()) return {};
  Result<FileInfo> info = calls.stat(dir);
  if (info && info->is_dir()) return {};
  if (info) return fail_at(ErrorCode::not_a_directory, dir);
  if (info.error().code != ErrorCode::not_found) return std::unexpected(std::move(info.error()));
  RAGFS_RETURN_IF_ERROR(ensure_dir(dir.parent(), calls, flags));
  FlaggedResult<void> created = calls.mkdir(dir);
  flags |= flags_of(created);
  if (created || created.error().code != ErrorCode::already_exists) return created;
  // Another caller created it first. That is a success if it is a directory.
  info = calls.stat(dir);
  if (info && !info->is_dir()) return fail_at(ErrorCode::not_a_directory, dir);
  return info ? Result<void>{} : std::unexpected(std::move(info.error()));
}

std::string durability_limit_of(const FileSystemTraits& traits) {
  if (traits.process_local) return fmt::format("this {} keeps its data in memory", traits.type);
  if (!traits.guarantees.durability_limit.empty()) return traits.guarantees.durability_limit;
  return fmt::format("the durability of this {} is {}", traits.type, durability_name(traits.guarantees.durability));
}

}  // namespace

ResultFlags flags_of(const Result<Bytes>& result) { return result ? ResultFlags() : result.error().flags; }

ResultFlags flags_of(const std::vector<Result<WriteResult>>& results) {
  ResultFlags flags;
  for (const Result<WriteResult>& result : results) flags |= flags_of(result);
  return flags;
}

void add_flags(Result<Bytes>& result, ResultFlags flags) {
  if (!result) result.error().flags |= flags;
}

void add_flags(std::vector<Result<WriteResult>>& results, ResultFlags flags) {
  for (Result<WriteResult>& result : results) add_flags(result, flags);
}

Result<void> check_durability(const FileSystemTraits& traits, Durability wanted) {
  if (traits.guarantees.durability >= wanted) return {};
  return fail(
      ErrorCode::config,
      fmt::format("durability {} cannot be guaranteed: {}; change the storage or set durability to {}",
                  durability_name(wanted), durability_limit_of(traits), durability_name(traits.guarantees.durability)));
}

Result<void> check_fixed_mode(const FileSystemTraits& traits, PathView path, uint32_t mode, uint32_t fixed) {
  if (mode == fixed) return {};
  return fail(ErrorCode::not_supported, fmt::format("{}: mode {:o} cannot be set: {} stores no modes and reports {:o}",
                                                    path.text(), mode, traits.type, fixed));
}

Result<void> check_always_synced(const FileSystemTraits& traits, PathView path) {
  if (traits.guarantees.durability == Durability::sync) return {};
  return fail(ErrorCode::not_supported,
              fmt::format("{} cannot be synced: {}", path.text(), durability_limit_of(traits)));
}

FlaggedResult<void> ensure_directories(PathView dir, const DirectoryCalls& calls) {
  ResultFlags flags;
  FlaggedResult<void> result;
  for (int attempt = 0; attempt < kMaxEnsureParentAttempts; ++attempt) {
    result = ensure_dir(dir, calls, flags);
    if (result || result.error().code != ErrorCode::not_found) break;
  }
  add_flags(result, flags);
  return result;
}

FlaggedResult<void> FileSystem::set_mtime(const Context& /*ctx*/, PathView path, int64_t /*mtime_ns*/) {
  return fail(ErrorCode::not_supported, fmt::format("{}: {} cannot set a time", path.text(), traits().type));
}

Result<void> FileSystem::sync(const Context& ctx, PathView path) {
  RAGFS_RETURN_IF_ERROR(stat(ctx, path));
  return check_always_synced(traits(), path);
}

FlaggedResult<void> FileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  return ensure_directories(path.parent(), {.stat = [&](PathView dir) { return stat_before_creating(*this, ctx, dir); },
                                            .mkdir = [&](PathView dir) { return mkdir(ctx, dir, mode); }});
}

Result<WriteResult> FileSystem::write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                           const WriteOptions& options) {
  RAGFS_RETURN_IF_ERROR(check_whole_file(path, flag));
  RAGFS_ASSIGN_OR_RETURN(const Bytes data, source.read(0, source.size));
  return write(ctx, path, data.view(), 0, flag, options);
}

FlaggedResult<bool> FileSystem::compare_and_write(const Context&, PathView path, std::string_view, std::string_view,
                                                  const VersionCondition& /*condition*/) {
  return fail(ErrorCode::not_supported, fmt::format("compare_and_write is not supported: {}", path.text()));
}

FlaggedResult<bool> FileSystem::compare_and_remove(const Context&, PathView path, std::string_view,
                                                   const VersionCondition& /*condition*/) {
  return fail(ErrorCode::not_supported, fmt::format("compare_and_remove is not supported: {}", path.text()));
}

Result<std::vector<FileInfo>> FileSystem::read_internal_dir(const Context& ctx, PathView path,
                                                            const ReadDirOptions& options) {
  return read_dir(ctx, path, options);
}

Result<bool> FileSystem::exists(const Context& ctx, PathView path) {
  Result<FileInfo> info = stat(ctx, path);
  if (info) return true;
  if (is_absence(info.error().code)) return false;
  return std::unexpected(std::move(info.error()));
}

bool FileSystem::try_tree(const Context& /*ctx*/, PathView /*path*/, const TreeOptions& /*options*/,
                          const TreeSink& /*sink*/) {
  return false;
}

std::optional<std::vector<FileInfo>> FileSystem::try_read_dir(const Context& /*ctx*/, PathView /*path*/,
                                                              const ReadDirOptions& /*options*/) {
  return std::nullopt;
}

std::optional<FileInfo> FileSystem::try_stat(const Context& /*ctx*/, PathView /*path*/) { return std::nullopt; }

bool FileSystem::try_not_found(const Context& /*ctx*/, PathView /*path*/, ReadCall /*call*/) { return false; }

std::optional<Bytes> FileSystem::try_read(const Context& /*ctx*/, PathView /*path*/) { return std::nullopt; }

Result<Path> FileSystem::resolve(const Context& /*ctx*/, PathView path) { return Path(path); }

bool FileSystem::proves_content(std::string_view /*version*/, std::string_view /*data*/) const { return false; }

FlaggedResult<std::string> FileSystem::version(const Context& ctx, PathView path) {
  Result<FileInfo> info = stat(ctx, path);
  RAGFS_RETURN_IF_ERROR(info);
  FlaggedResult<std::string> unknown_version = std::string();
  if (info->is_dir()) unknown_version = fail_at(ErrorCode::is_a_directory, path);
  add_flags(unknown_version, flags_of(info));
  return unknown_version;
}

FlaggedResult<void> FileSystem::replace(const Context& ctx, PathView from, PathView to) {
  RAGFS_ASSIGN_OR_RETURN(const FileInfo source, stat(ctx, from));
  if (source.is_dir()) return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory", from.text()));
  const Result<FileInfo> target = stat(ctx, to);
  if (target && target->is_dir()) return fail_at(ErrorCode::is_a_directory, to);
  if (!target && !is_absence(target.error().code)) return std::unexpected(target.error());
  return rename(ctx, from, to);
}

Result<WriteResult> FileSystem::copy(const Context& ctx, PathView from, PathView to) {
  RAGFS_ASSIGN_OR_RETURN(const FileContent content, read_file(ctx, from));
  if (from == to) return WriteResult{content.meta.size, content.meta};  // a copy onto itself writes nothing
  const FlaggedResult<void> parents = ensure_parent_dirs(ctx, to, kDefaultDirMode);
  RAGFS_RETURN_IF_ERROR(parents);
  Result<WriteResult> written = write(ctx, to, content.data.view(), 0, WriteFlag::create);
  add_flags(written, flags_of(parents));
  return written;
}

Result<std::vector<TreeEntry>> FileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  WalkSource source(*this, ctx);
  return walk_tree(source, path, options);
}

Result<GlobPage> FileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                  const GlobOptions& options) {
  WalkSource source(*this, ctx);
  return walk_glob(source, path, pattern, options);
}

Result<void> FileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  WalkSource source(*this, ctx);
  return walk_grep(source, path, options, sink);
}

std::vector<Result<Bytes>> FileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  return one_by_one<Bytes>(paths, [&](PathView path) { return read(ctx, path, 0, 0); });
}

std::vector<Result<FileInfo>> FileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  return one_by_one<FileInfo>(paths, [&](PathView path) { return stat(ctx, path); });
}

std::vector<Result<std::vector<FileInfo>>> FileSystem::read_dir_many(const Context& ctx,
                                                                     std::span<const PathView> paths) {
  return one_by_one<std::vector<FileInfo>>(paths, [&](PathView path) { return read_dir(ctx, path); });
}

FlaggedResult<std::vector<DirectoryListing>> FileSystem::read_dirs_below(const Context& /*ctx*/, PathView /*path*/,
                                                                         const ListingRange& /*range*/) {
  return std::vector<DirectoryListing>();
}

std::vector<Result<WriteResult>> FileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (auto distinct = check_distinct(items); !distinct) {
    return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
  }
  return one_by_one<WriteResult>(
      items, [&](const WriteItem& item) { return write(ctx, item.path, item.data, 0, WriteFlag::create); });
}

std::vector<FlaggedResult<void>> FileSystem::remove_many(const Context& ctx, std::span<const PathView> paths) {
  return remove_each(*this, ctx, paths, {traits().costs.bulk_calls});
}

std::vector<Result<WriteResult>> FileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  return one_by_one<WriteResult>(items, [&](const CopyItem& item) { return copy(ctx, item.from, item.to); });
}

bool are_independent(std::span<const CopyItem> items) {
  std::unordered_set<std::string_view> targets;
  std::unordered_set<std::string_view> sources_and_ancestors;
  const auto add_ancestors = [&](PathView path) {
    while (!path.is_root()) {
      path = path.parent();
      if (!sources_and_ancestors.insert(path.text()).second) return;  // its ancestors are already in the set
    }
  };
  for (const CopyItem& item : items) {
    if (!targets.insert(item.to.text()).second) return false;
    add_ancestors(item.to);
  }
  for (const CopyItem& item : items) {
    sources_and_ancestors.insert(item.from.text());
    add_ancestors(item.from);
  }
  return std::ranges::none_of(targets, [&](std::string_view target) { return sources_and_ancestors.contains(target); });
}

Result<void> check_expected_version(PathView path, const ReadRange& range, std::string_view version) {
  if (range.expected_version.empty() || range.expected_version == version) return {};
  return fail(ErrorCode::stale_handle, fmt::format("{} changed while it was being read; read it again", path.text()));
}

Result<void> check_whole_file(PathView path, WriteFlag flag) {
  if (flag != WriteFlag::none && flag != WriteFlag::append) return {};
  return fail(ErrorCode::invalid_operation,
              fmt::format("{}: write_from() writes whole files; use write() for a part of a file", path.text()));
}

Result<void> check_distinct(std::span<const WriteItem> items) {
  std::vector<PathView> paths;
  paths.reserve(items.size());
  for (const WriteItem& item : items) paths.push_back(item.path);
  return check_distinct(paths);
}

Result<void> check_distinct(std::span<const PathView> paths) {
  std::vector<PathView> sorted(paths.begin(), paths.end());
  std::ranges::sort(sorted);
  const auto duplicate = std::ranges::adjacent_find(sorted);
  if (duplicate == sorted.end()) return {};
  return fail(ErrorCode::invalid_operation, std::string(duplicate->text()) + " appears more than once in the batch");
}

void sort_entries(std::vector<FileInfo>& entries) {
  const auto before = [](const FileInfo& a, const FileInfo& b) {
    if (a.is_dir() != b.is_dir()) return a.is_dir();
    return compare_listing_names(a.name, b.name) < 0;
  };
  if (std::ranges::is_sorted(entries, before)) return;  // cached listings are already sorted
  std::ranges::sort(entries, before);
}

}  // namespace ragfs
