// SqlFileSystem: read-only operations.
#include <map>
#include <utility>

#include "ragfs/backends/sql/sql_file_system.h"

namespace ragfs {
namespace {

// Returns one result per path: `convert` applied to its row, or not_found.
template <typename T, typename Convert>
std::vector<Result<T>> results_for(std::span<const PathView> paths, Result<std::vector<SqlFile>>&& found,
                                   Convert convert) {
  if (!found) return {paths.size(), Result<T>(std::unexpected(found.error()))};
  std::map<std::string_view, SqlFile*> by_path;
  for (SqlFile& file : *found) by_path.emplace(file.path, &file);
  std::vector<Result<T>> results;
  results.reserve(paths.size());
  for (const PathView path : paths) {
    const auto it = by_path.find(path.text());
    results.push_back(it == by_path.end() ? Result<T>(fail_at(ErrorCode::not_found, path))
                                          : convert(path, *it->second));
  }
  return results;
}

std::string_view display_name(PathView path) { return path.is_root() ? "/" : path.name(); }

}  // namespace

Result<Bytes> SqlFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  auto file = query(ctx, [&](FileTable& table) { return table.read(path, offset, size); });
  if (!file) return std::unexpected(std::move(file.error()));
  return Bytes::from_string(std::move(file->data));
}

Result<FileContent> SqlFileSystem::read_file(const Context& ctx, PathView path) {
  auto file = query(ctx, [&](FileTable& table) { return table.read(path); });
  if (!file) return std::unexpected(std::move(file.error()));
  return FileContent{Bytes::from_string(std::move(file->data)), file->entry.meta()};
}

Result<FileInfo> SqlFileSystem::stat(const Context& ctx, PathView path) {
  const auto entry = query(ctx, [&](FileTable& table) { return table.find(path); });
  if (!entry) return std::unexpected(entry.error());
  if (!*entry) return fail_at(ErrorCode::not_found, path);
  return (*entry)->info(display_name(path));
}

FlaggedResult<std::string> SqlFileSystem::version(const Context& ctx, PathView path) {
  const auto entry = query(ctx, [&](FileTable& table) { return table.find(path); });
  if (!entry) return std::unexpected(entry.error());
  if (!*entry) return fail_at(ErrorCode::not_found, path);
  if ((*entry)->is_dir) return fail_at(ErrorCode::is_a_directory, path);
  return (*entry)->meta().version;
}

FlaggedResult<std::vector<FileInfo>> SqlFileSystem::read_dir(const Context& ctx, PathView path) {
  return std::move(read_dir_many(ctx, {&path, 1}).front());
}

std::vector<Result<std::vector<FileInfo>>> SqlFileSystem::read_dir_many(const Context& ctx,
                                                                        std::span<const PathView> paths) {
  using Listing = Result<std::vector<FileInfo>>;
  auto listings = query(ctx, [&](FileTable& table) { return table.list(paths, ctx.max_listing_entries); });
  if (!listings) return {paths.size(), Listing(std::unexpected(listings.error()))};
  std::vector<Listing> results;
  results.reserve(paths.size());
  for (size_t i = 0; i < paths.size(); ++i) {
    const std::optional<SqlEntry>& self = (*listings)[i].self;
    if (!self) {
      results.push_back(fail_at(ErrorCode::not_found, paths[i]));
    } else if (!self->is_dir) {
      results.push_back(fail_at(ErrorCode::not_a_directory, paths[i]));
    } else {
      results.push_back(std::move((*listings)[i].children));
    }
  }
  return results;
}

std::vector<Result<FileInfo>> SqlFileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  auto found = query(ctx, [&](FileTable& table) { return table.find_many(paths, /*with_data=*/false); });
  return results_for<FileInfo>(paths, std::move(found), [](PathView path, const SqlFile& file) {
    return Result<FileInfo>(file.entry.info(display_name(path)));
  });
}

std::vector<Result<Bytes>> SqlFileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  auto found = query(ctx, [&](FileTable& table) { return table.find_many(paths, /*with_data=*/true); });
  return results_for<Bytes>(paths, std::move(found), [&](PathView path, const SqlFile& file) -> Result<Bytes> {
    if (file.entry.is_dir) return fail_at(ErrorCode::is_a_directory, path);
    // A large file is stored in parts in another table, so it needs its own query.
    return file.entry.parts == 0 ? Bytes::copy(file.data) : read(ctx, path, 0, 0);
  });
}

}  // namespace ragfs
