// Default implementations of FileSystem's batch calls, which process the items one at a time.
#include <algorithm>
#include <string_view>
#include <unordered_set>

#include "ragfs/file_system.h"

namespace ragfs {

std::vector<Result<Bytes>> FileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<Bytes>> results;
  results.reserve(paths.size());
  for (const PathView path : paths) results.push_back(read(ctx, path, 0, 0));
  return results;
}

std::vector<Result<FileInfo>> FileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<FileInfo>> results;
  results.reserve(paths.size());
  for (const PathView path : paths) results.push_back(stat(ctx, path));
  return results;
}

std::vector<Result<std::vector<FileInfo>>> FileSystem::read_dir_many(const Context& ctx,
                                                                     std::span<const PathView> paths) {
  std::vector<Result<std::vector<FileInfo>>> results;
  results.reserve(paths.size());
  for (const PathView path : paths) results.push_back(read_dir(ctx, path));
  return results;
}

FlaggedResult<std::vector<DirectoryListing>> FileSystem::read_dirs_below(const Context& /*ctx*/, PathView /*path*/,
                                                                         size_t /*max_requests*/) {
  return std::vector<DirectoryListing>();
}

std::vector<Result<bool>> FileSystem::exists_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<bool>> results;
  results.reserve(paths.size());
  for (Result<FileInfo>& info : stat_many(ctx, paths)) {
    // As in exists(), a path below a file does not exist.
    const bool absent =
        !info && (info.error().code == ErrorCode::not_found || info.error().code == ErrorCode::not_a_directory);
    if (info || absent) {
      results.emplace_back(info.has_value());
    } else {
      results.push_back(std::unexpected(std::move(info.error())));
    }
  }
  return results;
}

std::vector<Result<WriteResult>> FileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (auto distinct = check_distinct(items); !distinct) {
    return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
  }
  std::vector<Result<WriteResult>> results;
  results.reserve(items.size());
  for (const WriteItem& item : items) results.push_back(write(ctx, item.path, item.data, 0, WriteFlag::create));
  return results;
}

std::vector<Result<WriteResult>> FileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  std::vector<Result<WriteResult>> results;
  results.reserve(items.size());
  for (const CopyItem& item : items) results.push_back(copy(ctx, item.from, item.to));
  return results;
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

Result<void> check_distinct(std::span<const WriteItem> items) {
  std::vector<PathView> paths;
  paths.reserve(items.size());
  for (const WriteItem& item : items) paths.push_back(item.path);
  std::ranges::sort(paths);
  const auto duplicate = std::ranges::adjacent_find(paths);
  if (duplicate == paths.end()) return {};
  return fail(ErrorCode::invalid_operation,
              std::string(duplicate->text()) + " appears more than once in the batch of writes");
}

}  // namespace ragfs
