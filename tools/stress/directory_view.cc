#include "tools/stress/directory_view.h"

#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/tracked_call.h"

namespace ragfs::stress {

DirectoryView::DirectoryView(std::shared_ptr<FileSystem> inner, const Path& directory)
    : inner_(std::move(inner)), directory_(directory), traits_(inner_->traits()) {
  if (!traits_.identity.empty()) traits_.identity += directory_.text();
  traits_.costs.lists_subtrees = false;
}

Result<std::unique_ptr<DirectoryView>> DirectoryView::open(std::shared_ptr<FileSystem> inner, const Path& directory) {
  const Result<void> created = inner->mkdir(Context(), directory, kDefaultDirMode);
  if (!created && created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
  return std::unique_ptr<DirectoryView>(new DirectoryView(std::move(inner), directory));
}

template <typename Call>
auto DirectoryView::translate(PathView path, const Call& call) const -> decltype(call(path)) {
  RAGFS_ASSIGN_OR_RETURN(const Path full_path, Path::concat(directory_, path));
  return call(full_path.view());
}

template <typename Call>
auto DirectoryView::translate(PathView from, PathView to, const Call& call) const -> decltype(call(from, to)) {
  RAGFS_ASSIGN_OR_RETURN(const Path source, Path::concat(directory_, from));
  RAGFS_ASSIGN_OR_RETURN(const Path target, Path::concat(directory_, to));
  return call(source.view(), target.view());
}

FlaggedResult<void> DirectoryView::create(const Context& ctx, PathView path) {
  return translate(path, [&](PathView p) { return inner_->create(ctx, p); });
}

FlaggedResult<void> DirectoryView::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  return translate(path, [&](PathView p) { return inner_->mkdir(ctx, p, mode, hints); });
}

FlaggedResult<void> DirectoryView::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  if (!path.is_root()) return translate(path, [&](PathView p) { return inner_->remove(ctx, p, condition); });
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, read_dir(ctx, path));
  return fail(entries.empty() ? ErrorCode::invalid_operation : ErrorCode::directory_not_empty, "/");
}

FlaggedResult<void> DirectoryView::remove_all(const Context& ctx, PathView path, const VersionCondition& condition) {
  if (!path.is_root()) return translate(path, [&](PathView p) { return inner_->remove_all(ctx, p, condition); });
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, read_dir(ctx, path));
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    for (const FileInfo& entry : entries) {
      RAGFS_ASSIGN_OR_RETURN(const Path child, Path::join(directory_, entry.name));
      const Result<void> removed = call.merge(inner_->remove_all(ctx, child));
      if (!removed && removed.error().code != ErrorCode::not_found) return removed;
    }
    return {};
  });
}

Result<Bytes> DirectoryView::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return translate(path, [&](PathView p) { return inner_->read(ctx, p, offset, size); });
}

Result<FileContent> DirectoryView::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  return translate(path, [&](PathView p) { return inner_->read_range(ctx, p, range); });
}

Result<WriteResult> DirectoryView::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                         WriteFlag flag, const WriteOptions& options) {
  return translate(path, [&](PathView p) { return inner_->write(ctx, p, data, offset, flag, options); });
}

FlaggedResult<bool> DirectoryView::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                     std::string_view replacement, const VersionCondition& condition) {
  return translate(path,
                   [&](PathView p) { return inner_->compare_and_write(ctx, p, expected, replacement, condition); });
}

FlaggedResult<bool> DirectoryView::compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                      const VersionCondition& condition) {
  return translate(path, [&](PathView p) { return inner_->compare_and_remove(ctx, p, expected, condition); });
}

FlaggedResult<void> DirectoryView::truncate(const Context& ctx, PathView path, uint64_t size,
                                            const VersionCondition& condition) {
  return translate(path, [&](PathView p) { return inner_->truncate(ctx, p, size, condition); });
}

FlaggedResult<void> DirectoryView::touch(const Context& ctx, PathView path) {
  return translate(path, [&](PathView p) { return inner_->touch(ctx, p); });
}

Result<void> DirectoryView::sync(const Context& ctx, PathView path) {
  return translate(path, [&](PathView p) { return inner_->sync(ctx, p); });
}

FlaggedResult<void> DirectoryView::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return translate(path, [&](PathView p) { return inner_->chmod(ctx, p, mode); });
}

FlaggedResult<std::vector<FileInfo>> DirectoryView::read_dir(const Context& ctx, PathView path,
                                                             const ReadDirOptions& options) {
  return translate(path, [&](PathView p) { return inner_->read_dir(ctx, p, options); });
}

Result<FileInfo> DirectoryView::stat(const Context& ctx, PathView path) {
  Result<FileInfo> info = translate(path, [&](PathView p) { return inner_->stat(ctx, p); });
  if (info && path.is_root()) info->name = "/";
  return info;
}

FlaggedResult<std::string> DirectoryView::version(const Context& ctx, PathView path) {
  return translate(path, [&](PathView p) { return inner_->version(ctx, p); });
}

FlaggedResult<void> DirectoryView::rename(const Context& ctx, PathView from, PathView to,
                                          const VersionCondition& condition) {
  return translate(from, to, [&](PathView f, PathView t) { return inner_->rename(ctx, f, t, condition); });
}

FlaggedResult<void> DirectoryView::replace(const Context& ctx, PathView from, PathView to) {
  return translate(from, to, [&](PathView f, PathView t) { return inner_->replace(ctx, f, t); });
}

Result<WriteResult> DirectoryView::copy(const Context& ctx, PathView from, PathView to) {
  return translate(from, to, [&](PathView f, PathView t) { return inner_->copy(ctx, f, t); });
}

}  // namespace ragfs::stress
