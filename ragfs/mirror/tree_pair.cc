#include "ragfs/mirror/tree_pair.h"

#include <algorithm>
#include <functional>

#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

using FilePredicate = std::function<bool(const FileInfo&)>;

// Whether a file below `root` matches. A path that is not included is skipped with everything below it.
Result<bool> any_file(WalkSource& listings, PathView root, const std::function<bool(PathView)>& is_included,
                      const FilePredicate& matches) {
  bool found = false;
  WalkRules rules{.on_unreadable = [](PathView) {}};
  rules.enter = [&](const WalkItem& item) { return is_included(item.path); };
  const Result<void> walked = walk(listings, root, rules, [&](const WalkItem& item) -> Result<bool> {
    found = item.info->kind == FileKind::file && is_included(item.path) && matches(*item.info);
    return !found;
  });
  if (!walked) return std::unexpected(walked.error());
  return found;
}

Result<bool> any_copy(const TreePair& trees, const OwnershipRecord& record, PathView root,
                      const FilePredicate& matches) {
  WalkSource listings(trees.target.fs(), trees.ctx);
  const auto is_included = [&](PathView path) {
    return (record.owns(path) || record.is_shared(path)) && !trees.primary.is_excluded(path);
  };
  return any_file(listings, root, is_included, matches);
}

}  // namespace

Result<void> TreePair::compare(PathView root, bool read_all, const CompareVisitor& visit) const {
  const CompareOptions options{.exclude = [&](PathView path) { return primary.is_excluded(path); },
                               .read_all = read_all};
  return compare_trees(ctx, source, target, root, options, [&](const ComparedPath& item) {
    ++counters.steps;
    const bool is_missing_directory = item.state == PathState::missing && item.source->is_dir();
    return is_missing_directory && !backup.options().has_empty_directories ? Result<void>() : visit(item);
  });
}

Result<bool> TreePair::has_copies(const OwnershipRecord& record, PathView root) const {
  if (!record.owns(root) && record.owned_roots(root).empty()) return false;
  Result<bool> found = any_copy(*this, record, root, [](const FileInfo&) { return true; });
  if (found || !is_absence(found.error().code)) return found;
  return found.error().code == ErrorCode::not_a_directory;
}

// A copy that is older than every file of the primary has lost its original. One old file in the primary is thus enough
// to make a large deletion count as deliberate.
Result<bool> TreePair::was_primary_emptied(const OwnershipRecord& record) const {
  constexpr uint64_t kMaxLostPerFile = 10;
  uint64_t files = 0;
  int64_t oldest_ns = INT64_MAX;
  WalkSource listings(source.fs(), ctx);
  const auto is_included = [&](PathView path) { return !primary.is_excluded(path); };
  Result<bool> counted = any_file(listings, PathView(), is_included, [&](const FileInfo& original) {
    ++files;
    oldest_ns = std::min(oldest_ns, original.mtime_ns);
    return false;
  });
  if (!counted) return counted;
  const int64_t rounding_ns = target.fs().traits().object_store ? 1'000'000'000 : 0;
  uint64_t lost = 0;
  return any_copy(*this, record, PathView(), [&](const FileInfo& copy) {
    return copy.mtime_ns + rounding_ns < oldest_ns && ++lost > kMaxLostPerFile * files;
  });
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
