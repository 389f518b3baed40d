#include "ragfs/fs/agfs_view.h"

#include <algorithm>
#include <set>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/search/line_search.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

// A virtual directory has the time of the oldest of the `nested` mounts.
FileInfo virtual_directory(std::string_view name, const std::vector<Mount>& nested) {
  const auto oldest = std::ranges::min_element(nested, {}, &Mount::mounted_at_ns);
  return {.name = name.empty() ? "/" : std::string(name),
          .mode = kDefaultDirMode,
          .mtime_ns = oldest == nested.end() ? 0 : oldest->mounted_at_ns,
          .kind = FileKind::directory};
}

// Returns true if `error` from the inner file system may be for a directory that exists only in this view.
bool is_virtual(const Error& error, const std::vector<Mount>& nested) {
  return error.code == ErrorCode::mount_point_not_found || (error.code == ErrorCode::not_found && !nested.empty());
}

// Returns the names of the children of `dir` that are mount points or lead to one. The names point into `nested`.
std::set<std::string_view> children_with_mounts(PathView dir, const std::vector<Mount>& nested) {
  std::set<std::string_view> names;
  for (const Mount& mount : nested) {
    const std::string_view rest = mount.path.view().relative_to(dir).text().substr(1);
    names.insert(rest.substr(0, rest.find('/')));
  }
  return names;
}

// Combines several greps ("parts") into one search: one part for the root, and one for each mount below it. Translates
// each part's options and file names, and enforces the node limit across all parts.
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
    // sink_for() counts the matches that are not shadowed. The part only needs to know that it may end early.
    if (options.node_limit) options.node_limit = UINT64_MAX;
    if (options.level_limit) *options.level_limit -= std::min(*options.level_limit, depth_of(part_root));
    return options;
  }
  // Returns the sink for one part. It drops matches in files that a nested mount shadows. `mounts` are all mounts below
  // the root of the whole search.
  GrepSink sink_for(PathView part_root, const std::vector<Mount>& mounts) {
    return [this, part_root, &mounts](GrepMatch&& match) {
      const Result<Path> file =
          match.file == "." ? Path(part_root) : Path::parse(std::string(part_root.text()) + "/" + match.file);
      if (!file) {  // too long, with the path of the mount
        if (options_.on_unreadable) options_.on_unreadable(part_root);
        return true;
      }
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

FlaggedResult<std::vector<FileInfo>> AgfsView::read_dir(const Context& ctx, PathView path,
                                                        const ReadDirOptions& options) {
  const std::vector<Mount> nested = mounts_->mounts_below(path);
  Result<std::vector<FileInfo>> entries = inner_->read_dir(ctx, path, options);
  if (!entries) {
    if (!is_virtual(entries.error(), nested)) return entries;
    if (nested.empty() && !path.is_root()) return fail_at(ErrorCode::not_found, path);
    entries = std::vector<FileInfo>();
  }
  for (const std::string_view name : children_with_mounts(path, nested)) {
    const Result<Path> child = Path::join(path, name);
    if (!child) continue;
    Result<FileInfo> info = stat(ctx, *child);
    // List a mount even if its stat fails. Calls on the mount itself report the error.
    if (!info) info = virtual_directory(name, nested);
    std::erase_if(*entries, [&](const FileInfo& shadowed) { return shadowed.name == name; });
    entries->push_back(std::move(*info));
  }
  if (!nested.empty()) sort_entries(*entries);
  return entries;
}

std::optional<std::vector<FileInfo>> AgfsView::try_read_dir(const Context& ctx, PathView path,
                                                            const ReadDirOptions& options) {
  if (!mounts_->mounts_below(path).empty()) return std::nullopt;
  return inner_->try_read_dir(ctx, path, options);
}

std::optional<FileInfo> AgfsView::try_stat(const Context& ctx, PathView path) {
  std::optional<FileInfo> info = inner_->try_stat(ctx, path);
  if (info && !path.is_root() && info->name == "/") info->name = path.name();
  return info;
}

bool AgfsView::try_not_found(const Context& ctx, PathView path, ReadCall call) {
  return mounts_->mounts_below(path).empty() && inner_->try_not_found(ctx, path, call);
}

Result<FileInfo> AgfsView::stat(const Context& ctx, PathView path) {
  Result<FileInfo> info = inner_->stat(ctx, path);
  if (info) {
    if (!path.is_root() && info->name == "/") info->name = path.name();
    return info;
  }
  const ErrorCode code = info.error().code;
  if (code != ErrorCode::mount_point_not_found && code != ErrorCode::not_found) return info;
  const std::vector<Mount> nested = mounts_->mounts_below(path);
  if (!is_virtual(info.error(), nested)) return info;
  if (nested.empty() && !path.is_root()) return fail_at(ErrorCode::not_found, path);
  return virtual_directory(path.name(), nested);
}

std::vector<Result<FileInfo>> AgfsView::stat_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<FileInfo>> infos = inner_->stat_many(ctx, paths);
  for (size_t i = 0; i < infos.size(); ++i) {
    const bool mount_root = infos[i] && !paths[i].is_root() && infos[i]->name == "/";
    if (mount_root) infos[i]->name = paths[i].name();
    if (infos[i]) continue;
    const ErrorCode code = infos[i].error().code;
    const bool may_be_virtual = code == ErrorCode::mount_point_not_found ||
                                (code == ErrorCode::not_found && !mounts_->mounts_below(paths[i]).empty());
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
  if (mounts_->mounts_below(path).empty()) return inner_->tree(ctx, path, options);
  return FileSystem::tree(ctx, path, options);
}

Result<GlobPage> AgfsView::glob(const Context& ctx, PathView path, std::string_view pattern,
                                const GlobOptions& options) {
  if (mounts_->mounts_below(path).empty()) return inner_->glob(ctx, path, pattern, options);
  return FileSystem::glob(ctx, path, pattern, options);
}

// Each mount searches its own subtree. Files that a nested mount shadows give no matches.
Result<void> AgfsView::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  if (!options.filter) {
    GrepOptions filtered = options;
    filtered.filter = GrepFilter{};
    return grep(ctx, path, filtered, sink);
  }
  const std::vector<Mount> nested = mounts_->mounts_below(path);
  if (nested.empty()) return inner_->grep(ctx, path, options, sink);
  // An invalid pattern is an error even if no mount is searched.
  RAGFS_RETURN_IF_ERROR(LinePattern::compile(options.pattern, options.case_insensitive));
  if (options.node_limit == 0) return {};
  MultiMountGrep search(path, options, sink);
  Result<void> root_result = inner_->grep(ctx, path, search.options_for(path), search.sink_for(path, nested));
  if (!root_result && !is_virtual(root_result.error(), nested)) return root_result;
  for (const Mount& mount : nested) {
    if (search.done() || !options.recursive) break;
    if (!search.includes(mount.path)) continue;
    Result<void> searched =
        inner_->grep(ctx, mount.path, search.options_for(mount.path), search.sink_for(mount.path, nested));
    if (!searched && !skip_unreadable(options.on_unreadable, mount.path, searched.error())) return searched;
  }
  return {};
}

}  // namespace ragfs
