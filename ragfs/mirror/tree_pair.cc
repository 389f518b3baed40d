#include "ragfs/mirror/tree_pair.h"

#include "ragfs/fs/walk.h"

namespace ragfs {

Result<void> TreePair::compare(PathView root, bool read_all, const CompareVisitor& visit) const {
  const CompareOptions options{.exclude = [&](PathView path) { return primary.is_excluded(path); },
                               .read_all = read_all};
  return compare_trees(ctx, source, target, root, options, [&](const ComparedPath& item) {
    ++counters.steps;
    const bool is_missing_directory = item.state == PathState::missing && item.source->is_dir();
    return is_missing_directory && !backup.options().has_empty_directories ? Result<void>() : visit(item);
  });
}

Result<bool> TreePair::has_files(const ComparedTree& tree, PathView root) const {
  bool found = false;
  WalkSource listings(tree.fs(), ctx);
  WalkRules rules{.on_unreadable = [](PathView) {}};
  rules.enter = [&](const WalkItem& item) { return !primary.is_excluded(item.path); };
  const Result<void> walked = walk(listings, root, rules, [&](const WalkItem& item) -> Result<bool> {
    found = item.info->kind == FileKind::file && !primary.is_excluded(item.path);
    return !found;
  });
  if (walked) return found;
  if (!is_absence(walked.error().code)) return std::unexpected(walked.error());
  return walked.error().code == ErrorCode::not_a_directory;
}

Result<std::optional<FileInfo>> TreePair::find(const ComparedTree& tree, PathView path) const {
  FileSystem& files = tree.fs();
  // The nearest existing ancestor decides whether a missing path would be created through a symlink.
  for (PathView at = path; files.traits().symlinks && !at.is_root(); at = at.parent()) {
    const Result<Path> real = files.resolve(ctx, at);
    if (real && real->view() != at) return std::optional(FileInfo{.kind = FileKind::other});
    if (real || !is_absence(real.error().code)) break;
  }
  Result<FileInfo> info = files.stat(ctx, path);
  if (info) return std::optional(*std::move(info));
  if (is_absence(info.error().code)) return std::optional<FileInfo>();
  if (files.traits().symlinks) {  // a link that leaves the root or loops cannot be followed
    for (FileInfo& entry : files.read_dir(ctx, path.parent()).value_or(std::vector<FileInfo>())) {
      if (entry.name == path.name() && entry.kind == FileKind::other) return std::optional(std::move(entry));
    }
  }
  return std::unexpected(std::move(info.error()));
}

}  // namespace ragfs
