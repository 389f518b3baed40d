// What sqlfs answers without changing anything.
#include <map>
#include <utility>

#include "ragfs/backends/sql/sql_file_system.h"

namespace ragfs {
namespace {

// One answer a path, made from the rows that were found.
template <typename T, typename Make>
std::vector<Result<T>> answers_for(std::span<const PathView> paths, Result<std::vector<SqlFile>>&& found, Make make) {
  if (!found) return {paths.size(), Result<T>(std::unexpected(found.error()))};
  std::map<std::string_view, SqlFile*> by_path;
  for (SqlFile& file : *found) by_path.emplace(file.path, &file);
  std::vector<Result<T>> answers;
  answers.reserve(paths.size());
  for (const PathView path : paths) {
    const auto at = by_path.find(path.text());
    answers.push_back(at == by_path.end() ? Result<T>(fail_at(ErrorCode::not_found, path)) : make(path, *at->second));
  }
  return answers;
}

std::string_view shown_name(PathView path) { return path.is_root() ? "/" : path.name(); }

}  // namespace

Result<Bytes> SqlFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  auto file = ask(ctx, [&](FileTable& table) { return table.read(path, offset, size); });
  if (!file) return std::unexpected(std::move(file.error()));
  if (!*file) return fail_at(ErrorCode::not_found, path);
  if ((*file)->entry.is_dir) return fail_at(ErrorCode::is_a_directory, path);
  return Bytes::from_string(std::move((*file)->data));
}

Result<FileContent> SqlFileSystem::read_file(const Context& ctx, PathView path) {
  auto file = ask(ctx, [&](FileTable& table) { return table.read(path); });
  if (!file) return std::unexpected(std::move(file.error()));
  if (!*file) return fail_at(ErrorCode::not_found, path);
  if ((*file)->entry.is_dir) return fail_at(ErrorCode::is_a_directory, path);
  return FileContent{Bytes::from_string(std::move((*file)->data)), (*file)->entry.meta()};
}

Result<FileInfo> SqlFileSystem::stat(const Context& ctx, PathView path) {
  const auto entry = ask(ctx, [&](FileTable& table) { return table.find(path); });
  if (!entry) return std::unexpected(entry.error());
  if (!*entry) return fail_at(ErrorCode::not_found, path);
  return (*entry)->info(shown_name(path));
}

FlaggedResult<std::string> SqlFileSystem::version(const Context& ctx, PathView path) {
  const auto entry = ask(ctx, [&](FileTable& table) { return table.find(path); });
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
  auto listings = ask(ctx, [&](FileTable& table) { return table.list(paths); });
  if (!listings) return {paths.size(), Listing(std::unexpected(listings.error()))};
  std::vector<Listing> answers;
  answers.reserve(paths.size());
  for (size_t i = 0; i < paths.size(); ++i) {
    const std::optional<SqlEntry>& self = (*listings)[i].self;
    if (!self) {
      answers.push_back(fail_at(ErrorCode::not_found, paths[i]));
    } else if (!self->is_dir) {
      answers.push_back(fail_at(ErrorCode::not_a_directory, paths[i]));
    } else {
      answers.push_back(std::move((*listings)[i].children));
    }
  }
  return answers;
}

std::vector<Result<FileInfo>> SqlFileSystem::stat_many(const Context& ctx, std::span<const PathView> paths) {
  auto found = ask(ctx, [&](FileTable& table) { return table.find_many(paths, false); });
  return answers_for<FileInfo>(paths, std::move(found), [](PathView path, const SqlFile& file) {
    return Result<FileInfo>(file.entry.info(shown_name(path)));
  });
}

std::vector<Result<Bytes>> SqlFileSystem::read_many(const Context& ctx, std::span<const PathView> paths) {
  auto found = ask(ctx, [&](FileTable& table) { return table.find_many(paths, true); });
  return answers_for<Bytes>(paths, std::move(found), [&](PathView path, const SqlFile& file) -> Result<Bytes> {
    if (file.entry.is_dir) return fail_at(ErrorCode::is_a_directory, path);
    return file.entry.parts == 0 ? Bytes::copy(file.data) : read(ctx, path, 0, 0);
  });
}

}  // namespace ragfs
