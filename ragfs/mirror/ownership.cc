#include "ragfs/mirror/ownership.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs {

Result<void> Ownership::claim_existing(OwnershipRecord& record, PathView root) const {
  const Context& ctx = trees_.ctx;
  RAGFS_ASSIGN_OR_RETURN(const auto original, trees_.find(trees_.source, root));
  RAGFS_ASSIGN_OR_RETURN(const auto copy, trees_.find(trees_.target, root));
  if (!original || !copy || original->kind != copy->kind || copy->kind == FileKind::other) return {};
  if (!copy->is_dir()) {
    RAGFS_ASSIGN_OR_RETURN(const DataSource content, trees_.source.open(ctx, root));
    record.set_owned(root, force_ || trees_.target.has_content(ctx, root, *copy, content).value_or(false));
    return {};
  }
  RAGFS_ASSIGN_OR_RETURN(const bool is_taken_over,
                         trees_.primary.was_copied_by_upstream(ctx, root, trees_.backup.options().name));
  const auto check_copy = [&](const ComparedPath& item) -> Result<void> {
    const bool is_overwritten = force_ && item.state == PathState::different && item.target->kind == item.source->kind;
    if (item.state == PathState::equal || item.state == PathState::missing || is_overwritten) return {};
    return fail_at(ErrorCode::already_exists, item.path);
  };
  Result<void> compared = is_taken_over ? Result<void>() : trees_.compare(root, {}, check_copy);
  if (compared) record.set_owned(root, true);
  if (compared || compared.error().code != ErrorCode::already_exists) return compared;
  record.set_shared(root);
  return claim_entries(record, root);
}

void Ownership::claim_paths(OwnershipRecord& record, std::span<const PathView> paths) const {
  std::set<PathView> unowned;
  for (const PathView path : paths) {
    if (!record.owns(path)) unowned.insert(record.boundary(path));
  }
  if (unowned.empty()) return;
  const std::vector<PathView> roots(unowned.begin(), unowned.end());
  const std::vector<Result<FileInfo>> originals = trees_.source.fs().stat_many(trees_.ctx, roots);
  const std::vector<Result<FileInfo>> copies = trees_.target.fs().stat_many(trees_.ctx, roots);
  // Ignore errors here, so that one path does not delay the others. The failed path is not recorded as owned by the
  // mirror, so the attempt to copy it reports an error later.
  for (size_t i = 0; i < roots.size(); ++i) {
    if (!originals[i]) continue;
    if (!copies[i]) {
      if (is_absence(copies[i].error().code)) record.set_owned(roots[i], true);
    } else if (record.is_shared(roots[i])) {
      (void)claim_entries(record, roots[i]);
    } else {
      (void)claim_existing(record, roots[i]);
    }
  }
}

Result<void> Ownership::claim_entries(OwnershipRecord& record, PathView dir) const {
  RAGFS_ASSIGN_OR_RETURN(const auto entries, trees_.source.fs().read_dir(trees_.ctx, dir));
  std::vector<Path> paths;
  for (const FileInfo& entry : entries) {
    const Result<Path> path = Path::join(dir, entry.name);
    if (path && entry.kind != FileKind::other && !trees_.primary.is_excluded(*path)) paths.push_back(*path);
  }
  claim_paths(record, std::vector<PathView>(paths.begin(), paths.end()));
  return {};
}

Result<void> Ownership::claim(std::span<const PathView> paths) {
  return lease_.update([&](OwnershipRecord& record) {
    claim_paths(record, paths);
    return Result<void>();
  });
}

Result<void> Ownership::claim_all() {
  return lease_.update([&](OwnershipRecord& record) { return claim_entries(record, PathView()); });
}

Result<std::vector<Path>> Ownership::extract_existing(std::vector<Path>& roots) const {
  std::vector<Path> existing;
  for (const ComparedTree* tree : {&trees_.source, &trees_.target}) {
    std::map<Path, std::set<std::string, std::less<>>> names;  // the listed names, by directory
    for (const Path& root : roots) names.try_emplace(Path(root.view().parent()));
    for (auto& [dir, listed] : names) {
      const auto entries = tree->fs().read_dir(trees_.ctx, dir);
      if (!entries && !dir.view().is_root() && is_absence(entries.error().code)) continue;
      RAGFS_RETURN_IF_ERROR(entries);
      for (const FileInfo& entry : *entries) listed.insert(entry.name);
    }
    for (Path& root : std::exchange(roots, {})) {
      const bool exists = names[Path(root.view().parent())].contains(root.view().name());
      (exists ? existing : roots).push_back(std::move(root));
    }
  }
  return existing;
}

Result<void> Ownership::release_unused() {
  const auto set_all = [&](const std::vector<Path>& roots, bool owned) {
    if (roots.empty()) return Result<void>();
    return lease_.update([&](OwnershipRecord& record) {
      for (const Path& root : roots) record.set_owned(root, owned);
      return Result<void>();
    });
  };
  std::vector<Path> unused = lease_.record().owned_roots();
  RAGFS_RETURN_IF_ERROR(extract_existing(unused));
  RAGFS_RETURN_IF_ERROR(set_all(unused, false));
  // Look at the released names again, and record those that exist now as owned once more. Another process may have read
  // the ownership record just before our update, and may be copying a new file under one of these names.
  const Result<std::vector<Path>> reused = extract_existing(unused);
  return set_all(reused.value_or(unused), true);
}

}  // namespace ragfs
