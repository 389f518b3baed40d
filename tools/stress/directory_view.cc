#include "tools/stress/directory_view.h"

#include <utility>

#include "ragfs/fs/tracked_call.h"

namespace ragfs::stress {

DirectoryView::DirectoryView(std::shared_ptr<FileSystem> whole, const Path& directory)
    : whole_(std::move(whole)), directory_(directory), traits_(whole_->traits()) {
  if (!traits_.identity.empty()) traits_.identity += directory_.text();
  traits_.recursive_listing = false;
}

Result<std::unique_ptr<DirectoryView>> DirectoryView::open(std::shared_ptr<FileSystem> whole, const Path& directory) {
  const Result<void> made = whole->mkdir(Context(), directory, kDefaultDirMode);
  if (!made && made.error().code != ErrorCode::already_exists) return std::unexpected(made.error());
  return std::unique_ptr<DirectoryView>(new DirectoryView(std::move(whole), directory));
}

template <typename Call>
auto DirectoryView::at(PathView path, const Call& call) const -> decltype(call(path)) {
  const Result<Path> there = Path::concat(directory_, path);
  if (!there) return std::unexpected(there.error());
  return call(there->view());
}

template <typename Call>
auto DirectoryView::at(PathView from, PathView to, const Call& call) const -> decltype(call(from, to)) {
  const Result<Path> source = Path::concat(directory_, from);
  if (!source) return std::unexpected(source.error());
  const Result<Path> target = Path::concat(directory_, to);
  if (!target) return std::unexpected(target.error());
  return call(source->view(), target->view());
}

FlaggedResult<void> DirectoryView::create(const Context& ctx, PathView path) {
  return at(path, [&](PathView p) { return whole_->create(ctx, p); });
}

FlaggedResult<void> DirectoryView::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return at(path, [&](PathView p) { return whole_->mkdir(ctx, p, mode); });
}

FlaggedResult<void> DirectoryView::remove(const Context& ctx, PathView path) {
  if (!path.is_root()) return at(path, [&](PathView p) { return whole_->remove(ctx, p); });
  const Result<std::vector<FileInfo>> entries = read_dir(ctx, path);
  if (!entries) return std::unexpected(entries.error());
  return fail(entries->empty() ? ErrorCode::invalid_operation : ErrorCode::directory_not_empty, "/");
}

FlaggedResult<void> DirectoryView::remove_all(const Context& ctx, PathView path) {
  if (!path.is_root()) return at(path, [&](PathView p) { return whole_->remove_all(ctx, p); });
  const Result<std::vector<FileInfo>> entries = read_dir(ctx, path);
  if (!entries) return std::unexpected(entries.error());
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    for (const FileInfo& entry : *entries) {
      const Result<Path> below = Path::join(directory_, entry.name);
      if (!below) return std::unexpected(below.error());
      const Result<void> gone = call.merge(whole_->remove_all(ctx, *below));
      if (!gone && gone.error().code != ErrorCode::not_found) return gone;
    }
    return {};
  });
}

Result<Bytes> DirectoryView::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return at(path, [&](PathView p) { return whole_->read(ctx, p, offset, size); });
}

Result<FileContent> DirectoryView::read_file(const Context& ctx, PathView path) {
  return at(path, [&](PathView p) { return whole_->read_file(ctx, p); });
}

Result<WriteResult> DirectoryView::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                         WriteFlag flag) {
  return at(path, [&](PathView p) { return whole_->write(ctx, p, data, offset, flag); });
}

FlaggedResult<bool> DirectoryView::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                     std::string_view replacement) {
  return at(path, [&](PathView p) { return whole_->compare_and_write(ctx, p, expected, replacement); });
}

FlaggedResult<bool> DirectoryView::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  return at(path, [&](PathView p) { return whole_->compare_and_remove(ctx, p, expected); });
}

FlaggedResult<void> DirectoryView::truncate(const Context& ctx, PathView path, uint64_t size) {
  return at(path, [&](PathView p) { return whole_->truncate(ctx, p, size); });
}

FlaggedResult<void> DirectoryView::touch(const Context& ctx, PathView path) {
  return at(path, [&](PathView p) { return whole_->touch(ctx, p); });
}

Result<void> DirectoryView::sync(const Context& ctx, PathView path) {
  return at(path, [&](PathView p) { return whole_->sync(ctx, p); });
}

FlaggedResult<void> DirectoryView::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return at(path, [&](PathView p) { return whole_->chmod(ctx, p, mode); });
}

FlaggedResult<std::vector<FileInfo>> DirectoryView::read_dir(const Context& ctx, PathView path) {
  return at(path, [&](PathView p) { return whole_->read_dir(ctx, p); });
}

Result<FileInfo> DirectoryView::stat(const Context& ctx, PathView path) {
  Result<FileInfo> info = at(path, [&](PathView p) { return whole_->stat(ctx, p); });
  if (info && path.is_root()) info->name = "/";
  return info;
}

FlaggedResult<std::string> DirectoryView::version(const Context& ctx, PathView path) {
  return at(path, [&](PathView p) { return whole_->version(ctx, p); });
}

FlaggedResult<void> DirectoryView::rename(const Context& ctx, PathView from, PathView to) {
  return at(from, to, [&](PathView f, PathView t) { return whole_->rename(ctx, f, t); });
}

FlaggedResult<void> DirectoryView::replace(const Context& ctx, PathView from, PathView to) {
  return at(from, to, [&](PathView f, PathView t) { return whole_->replace(ctx, f, t); });
}

Result<WriteResult> DirectoryView::copy(const Context& ctx, PathView from, PathView to) {
  return at(from, to, [&](PathView f, PathView t) { return whole_->copy(ctx, f, t); });
}

}  // namespace ragfs::stress
