#include "ragfs/mirror/tree_pair.h"

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

Result<std::optional<FileInfo>> stat_without_symlinks(const Context& ctx, FileSystem& files, PathView path) {
  // Report a path that leads through a symlink as FileKind::other. If the path does not exist, test its nearest
  // existing ancestor instead, because creating the path would follow a symlink in that ancestor.
  for (PathView at = path; files.traits().may_have_aliases() && !at.is_root(); at = at.parent()) {
    const Result<Path> real = files.resolve(ctx, at);
    if (real && real->view() != at) return std::optional(FileInfo{.kind = FileKind::other});
    if (real || !is_absence(real.error().code)) break;
  }
  Result<FileInfo> info = files.stat(ctx, path);
  if (info) return std::optional(*std::move(info));
  if (is_absence(info.error().code)) return std::optional<FileInfo>();
  // stat() also fails for a symlink that loops or points outside the root. Look for such a link in the listings of the
  // directories above the path, and return it instead of the error.
  for (PathView at = path; files.traits().may_have_aliases() && !at.is_root(); at = at.parent()) {
    for (FileInfo& entry : files.read_dir(ctx, at.parent()).value_or(std::vector<FileInfo>())) {
      if (entry.name == at.name() && entry.kind == FileKind::other) return std::optional(std::move(entry));
    }
  }
  return std::unexpected(std::move(info.error()));
}

}  // namespace

Result<void> TreePair::compare(PathView root, CompareOptions options, const CompareVisitor& visit) const {
  options.exclude = [&](PathView path) { return primary.is_excluded(path); };
  options.running = &primary.running();
  return compare_trees(ctx, source, target, root, options, [&](const ComparedPath& item) -> Result<void> {
    ++counters.steps;
    if (on_compared && item.source != nullptr && !item.source->is_dir()) on_compared(item.source->size);
    const bool is_missing_directory = item.state == PathState::missing && item.source->is_dir();
    if (!is_missing_directory || backup.options().has_empty_directories) return visit(item);
    if (options.on_skipped) options.on_skipped(item.path, *item.source);
    return {};
  });
}

Concurrency TreePair::concurrency() const {
  return {Concurrency::between(source.fs().traits(), target.fs().traits()).max_steps, &primary.running()};
}

Result<bool> TreePair::has_copies(const OwnershipRecord& record, PathView root) const {
  if (!record.owns(root) && record.owned_roots(root).empty()) return false;
  const auto is_included = [&](const WalkItem& item) {
    return (record.owns(item.path) || record.is_shared(item.path)) && !primary.is_excluded(item.path);
  };
  bool found = false;
  WalkSource listings(target.fs(), ctx);
  const WalkRules rules{.enter = is_included, .on_unreadable = [](PathView) {}};
  const Result<void> walked = walk(listings, root, rules, [&](const WalkItem& item) -> Result<bool> {
    found = item.info->kind == FileKind::file && is_included(item);
    return !found;
  });
  if (walked) return found;
  if (is_absence(walked.error().code)) return walked.error().code == ErrorCode::not_a_directory;
  return std::unexpected(walked.error());
}

Result<bool> TreePair::hides_originals(PathView dir) const {
  // The number of the backup's files that are looked up in the primary. One would not be enough, because that file may
  // have been removed from the primary while others are still there.
  constexpr int kMaxSamples = 16;
  if (!source.fs().traits().has_prefix_directories()) return false;
  int samples = 0;
  bool is_found = false;
  WalkSource listings(target.fs(), ctx);
  const Result<void> walked = walk(listings, dir, {}, [&](const WalkItem& item) -> Result<bool> {
    if (item.info->is_dir()) return true;
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> original, find_original(item.path));
    is_found = original.has_value();
    return !is_found && ++samples < kMaxSamples;
  });
  if (!walked && !is_absence(walked.error().code)) return std::unexpected(walked.error());
  return is_found;
}

Result<bool> TreePair::primary_has_all_copies(const OwnershipRecord& record) const {
  if (record.owned_roots().empty()) return true;
  bool lacks_copy = false;
  const Result<void> compared = compare(PathView(), {}, [&](const ComparedPath& item) -> Result<void> {
    if (item.state == PathState::equal || item.state == PathState::missing) return {};
    RAGFS_ASSIGN_OR_RETURN(lacks_copy, has_copies(record, item.path));
    return lacks_copy ? fail_at(ErrorCode::cancelled, item.path) : Result<void>();  // ends the comparison
  });
  if (lacks_copy) return false;
  RAGFS_RETURN_IF_ERROR(compared);
  return true;
}

bool TreePair::has_same_mode(const ComparedPath& item, const AttributeTable& attributes) const {
  if (!stores_modes(source.fs())) return true;
  return (item.source->mode & kCopiedModeBits) == attributes.mode_of(item.path, *item.target);
}

Result<std::optional<FileInfo>> TreePair::find_original(PathView path) const {
  Result<std::optional<FileInfo>> original = find(source, path);
  if (!original && original.error().code == ErrorCode::invalid_path) return std::optional<FileInfo>();
  if (original && *original && (*original)->kind == FileKind::other) original->reset();
  return original;
}

Result<std::optional<FileInfo>> TreePair::find_copy(PathView path) const {
  Result<std::optional<FileInfo>> copy = find(target, path);
  if (!copy && copy.error().code == ErrorCode::invalid_path) return std::optional<FileInfo>();
  return copy;
}

Result<std::vector<FileInfo>> TreePair::copies_reached_by(PathView alias) const {
  RAGFS_ASSIGN_OR_RETURN(std::vector<FileInfo> entries, copies.raw->read_dir(ctx, alias.parent()));
  if (const std::optional<Path> stored = target_names.stored_path(alias)) {
    std::erase_if(entries, [&](const FileInfo& entry) { return entry.name != stored->view().name(); });
    return entries;
  }
  // The name differs from the stored one in more than case, and we do not know how the disk matches names. Identify the
  // stored entry by its kind, time and contents. Inode numbers do not help, because FUSE gives each spelling its own.
  RAGFS_ASSIGN_OR_RETURN(const FileInfo reached, copies.raw->stat(ctx, alias));
  std::erase_if(entries, [&](const FileInfo& entry) {
    const Result<Path> path = Path::join(alias.parent(), entry.name);
    if (!path || entry.kind != reached.kind || entry.mtime_ns != reached.mtime_ns) return true;
    return !entry.is_dir() && !have_same_bytes(target.open(ctx, *path), target.open(ctx, alias)).value_or(true);
  });
  return entries;
}

Result<std::optional<FileInfo>> TreePair::find(const ComparedTree& tree, PathView path) const {
  // First check whether the disk confuses a component of the path with another spelling, and look up nothing below such
  // a component. The kernel may have cached a removed directory under that name, and a lookup in that directory makes
  // exfat-fuse abort.
  NameChecker& names = &tree == &source ? source_names : target_names;
  const Result<std::optional<PathView>> alias = names.find_alias(path);
  if (alias && *alias) return std::optional<FileInfo>();
  RAGFS_ASSIGN_OR_RETURN(std::optional<FileInfo> info, stat_without_symlinks(ctx, tree.fs(), path));
  if (!info || info->kind == FileKind::other) return info;
  // Check the spelling again, because an entry with another spelling may have been created since the first check.
  RAGFS_ASSIGN_OR_RETURN(const std::optional<PathView> new_alias, names.find_alias(path));
  if (new_alias) info.reset();
  return info;
}

}  // namespace ragfs
