#include "ragfs/fs/agfs_view.h"

#include <algorithm>
#include <utility>

#include "ragfs/fs/line_search.h"

namespace ragfs {
namespace {

FileInfo virtual_directory(std::string_view name, int64_t mtime_ns) {
  FileInfo info;
  info.name = name.empty() ? "/" : std::string(name);
  info.mode = kDefaultDirMode;
  info.mtime_ns = mtime_ns;
  info.kind = FileKind::directory;
  return info;
}

// Combines one grep per mount into a single search. Translates each part's options and file names, and enforces the
// node limit across all parts.
class MultiMountGrep {
 public:
  MultiMountGrep(PathView root, const GrepOptions& options, const GrepSink& sink)
      : root_(root), options_(options), sink_(sink), matches_left_(options.node_limit) {
    if (PathView::is_normal(options.exclude_path)) exclude_ = PathView::from_normal(options.exclude_path);
  }

  bool done() const { return stopped_; }
  bool includes(PathView part_root) const {
    if (exclude_ && part_root.is_within(*exclude_)) return false;
    return !options_.level_limit || depth_of(part_root) < *options_.level_limit;
  }
  GrepOptions options_for(PathView part_root) const {
    GrepOptions options = options_;
    options.node_limit.reset();  // counted in sink_for(), after shadowed matches are dropped
    if (options.level_limit) *options.level_limit -= std::min(*options.level_limit, depth_of(part_root));
    return options;
  }
  // Returns the sink for one part. It drops matches in files that a nested mount shadows. `mounts` are all mounts below
  // the root of the whole search.
  GrepSink sink_for(PathView part_root, const std::vector<Mount>& mounts) {
    return [this, part_root, &mounts](GrepMatch&& match) {
      const Result<Path> file =
          match.file == "." ? Path(part_root) : Path::parse(std::string(part_root.text()) + "/" + match.file);
      if (!file) return true;
      const bool shadowed = std::ranges::any_of(mounts, [&](const Mount& mount) {
        return mount.path.view() != part_root && mount.path.view().is_within(part_root) &&
               file->view().is_within(mount.path);
      });
      if (shadowed) return true;
      const std::string_view label = file->view().relative_to(root_).text();
      match.file = label.size() == 1 ? "." : label.substr(1);
      if (matches_left_) --*matches_left_;
      stopped_ = !sink_(std::move(match)) || matches_left_ == 0;
      return !stopped_;
    };
  }

 private:
  uint64_t depth_of(PathView part_root) const { return part_root.depth() - root_.depth(); }

  const PathView root_;
  const GrepOptions& options_;
  const GrepSink& sink_;
  std::optional<uint64_t> matches_left_;
  std::optional<PathView> exclude_;
  bool stopped_ = false;
};

}  // namespace

AgfsView::AgfsView(std::shared_ptr<FileSystem> top, std::shared_ptr<const MountTable> mounts)
    : FileSystemWrapper(std::move(top)), mounts_(std::move(mounts)) {}

AgfsView::NestedMounts AgfsView::mounts_below(PathView path) const {
  NestedMounts found;
  for (const Mount& mount : mounts_->mounts()) {
    const PathView mount_path = mount.path;
    if (mount_path == path || !mount_path.is_within(path)) continue;
    const std::string_view rest = mount_path.relative_to(path).text().substr(1);
    const std::string_view name = rest.substr(0, rest.find('/'));
    // Mounts under the same child need not be adjacent in sorted order: "/a", "/a-b", "/a/c".
    if (std::ranges::find(found.children, name) == found.children.end()) found.children.emplace_back(name);
    found.oldest_mount_ns = found.any ? std::min(found.oldest_mount_ns, mount.mounted_at_ns) : mount.mounted_at_ns;
    found.any = true;
  }
  return found;
}

bool AgfsView::is_virtual(const Error& error, const NestedMounts& nested) const {
  if (error.code == ErrorCode::mount_point_not_found) return true;
  return nested.any && error.code == ErrorCode::not_found;
}

FlaggedResult<std::vector<FileInfo>> AgfsView::read_dir(const Context& ctx, PathView path) {
  const NestedMounts nested = mounts_below(path);
  Result<std::vector<FileInfo>> entries = inner_->read_dir(ctx, path);
  if (!entries) {
    if (!is_virtual(entries.error(), nested)) return entries;
    if (!nested.any && !path.is_root()) return fail(ErrorCode::not_found, std::string(path.text()));
    entries = std::vector<FileInfo>();
  }
  for (const std::string& name : nested.children) {
    const Result<Path> child = Path::join(path, name);
    if (!child) continue;
    Result<FileInfo> info = stat(ctx, *child);
    // List a mount even if its stat fails. Calls on the mount itself report the error.
    if (!info) info = virtual_directory(name, nested.oldest_mount_ns);
    std::erase_if(*entries, [&](const FileInfo& shadowed) { return shadowed.name == name; });
    entries->push_back(std::move(*info));
  }
  if (!nested.children.empty()) sort_entries(*entries);
  return entries;
}

Result<FileInfo> AgfsView::stat(const Context& ctx, PathView path) {
  Result<FileInfo> info = inner_->stat(ctx, path);
  if (info) {
    if (!path.is_root() && info->name == "/") info->name = path.name();
    return info;
  }
  const ErrorCode code = info.error().code;
  if (code != ErrorCode::mount_point_not_found && code != ErrorCode::not_found) return info;
  const NestedMounts nested = mounts_below(path);
  if (!is_virtual(info.error(), nested)) return info;
  if (!nested.any && !path.is_root()) return fail(ErrorCode::not_found, std::string(path.text()));
  return virtual_directory(path.name(), nested.oldest_mount_ns);
}

std::vector<Result<FileInfo>> AgfsView::stat_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<FileInfo>> infos = inner_->stat_many(ctx, paths);
  for (size_t i = 0; i < infos.size(); ++i) {
    const bool mount_root = infos[i] && !paths[i].is_root() && infos[i]->name == "/";
    if (mount_root) infos[i]->name = paths[i].name();
    if (infos[i]) continue;
    const ErrorCode code = infos[i].error().code;
    const bool may_be_virtual =
        code == ErrorCode::mount_point_not_found || (code == ErrorCode::not_found && mounts_below(paths[i]).any);
    if (may_be_virtual) infos[i] = stat(ctx, paths[i]);
  }
  return infos;
}

// The few directories that have mounts below them are listed individually; the rest are forwarded as one batch.
std::vector<Result<std::vector<FileInfo>>> AgfsView::read_dir_many(const Context& ctx,
                                                                   std::span<const PathView> paths) {
  const std::vector<Mount> mounts = mounts_->mounts();
  const auto has_nested_mount = [&](PathView path) {
    return std::ranges::any_of(
        mounts, [&](const Mount& mount) { return mount.path.view() != path && mount.path.view().is_within(path); });
  };
  std::vector<Result<std::vector<FileInfo>>> listings(paths.size());
  std::vector<PathView> forwarded;
  std::vector<size_t> indexes;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (has_nested_mount(paths[i])) {
      listings[i] = read_dir(ctx, paths[i]);
    } else {
      forwarded.push_back(paths[i]);
      indexes.push_back(i);
    }
  }
  std::vector<Result<std::vector<FileInfo>>> found = inner_->read_dir_many(ctx, forwarded);
  for (size_t i = 0; i < indexes.size(); ++i) {
    const bool no_mount = !found[i] && found[i].error().code == ErrorCode::mount_point_not_found;
    listings[indexes[i]] = no_mount ? read_dir(ctx, forwarded[i]) : std::move(found[i]);
  }
  return listings;
}

Result<std::vector<TreeEntry>> AgfsView::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return mounts_below(path).any ? FileSystem::tree(ctx, path, options) : inner_->tree(ctx, path, options);
}

Result<GlobPage> AgfsView::glob(const Context& ctx, PathView path, std::string_view pattern,
                                const GlobOptions& options) {
  return mounts_below(path).any ? FileSystem::glob(ctx, path, pattern, options)
                                : inner_->glob(ctx, path, pattern, options);
}

// Each mount searches its own subtree with its own grep semantics. Files that a nested mount shadows give no matches.
Result<void> AgfsView::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  std::vector<Mount> nested = mounts_->mounts();
  std::erase_if(nested,
                [&](const Mount& mount) { return mount.path.view() == path || !mount.path.view().is_within(path); });
  if (nested.empty()) return inner_->grep(ctx, path, options, sink);
  const Result<LinePattern> pattern = LinePattern::compile(options.pattern, options.case_insensitive);
  if (!pattern) return std::unexpected(pattern.error());  // even if no mount is searched
  if (options.node_limit == 0) return {};
  MultiMountGrep search(path, options, sink);
  Result<void> root_result = inner_->grep(ctx, path, search.options_for(path), search.sink_for(path, nested));
  const ErrorCode code = root_result ? ErrorCode::internal : root_result.error().code;
  if (!root_result && code != ErrorCode::mount_point_not_found && code != ErrorCode::not_found) return root_result;
  for (const Mount& mount : nested) {
    if (search.done() || !options.recursive) break;
    if (!search.includes(mount.path)) continue;
    Result<void> searched =
        inner_->grep(ctx, mount.path, search.options_for(mount.path), search.sink_for(mount.path, nested));
    if (!searched) return searched;
  }
  return {};
}

}  // namespace ragfs
