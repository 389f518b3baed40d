#include "ragfs/cache/coherence/mutation_plan.h"

#include <algorithm>

#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

MutationPlan::MutationPlan(const KeySpace& keys, BackendDomain& backend, const FileSystemTraits& traits)
    : keys_(keys), backend_(backend), traits_(traits) {
  objects_.reserve(4);
}

void MutationPlan::add(PathView path, ObjectKind kind) {
  const CacheKey key = keys_.key(kind, backend_.identity_hash, path);
  // A rename within one directory affects its listing twice.
  const bool known = std::ranges::any_of(objects_, [&](const AffectedObject& object) { return object.key == key; });
  if (!known) objects_.push_back({RecordPath(backend_.seeds, path), kind, key});
}

void MutationPlan::add_listings_above(PathView path) {
  if (path.is_root()) return;
  const PathView parent = path.parent();
  if (rule_enabled(Rule::kParentListing)) add(parent, ObjectKind::listing);
  // The grandparent's listing shows the parent's size and times, which change with the parent's entries.
  if (traits_.directory_times && !parent.is_root() && rule_enabled(Rule::kGrandparentListing)) {
    add(parent.parent(), ObjectKind::listing);
  }
  if (traits_.implicit_directories) affect_ancestors(path);
}

void MutationPlan::affect_path(PathView path) {
  add(path, ObjectKind::file);
  add(path, ObjectKind::listing);
  add_listings_above(path);
}

void MutationPlan::affect_file(PathView path) {
  add(path, ObjectKind::file);
  add_listings_above(path);
}

void MutationPlan::affect_subtree(PathView path) {
  add(path, ObjectKind::subtree);
  affect_path(path);
  subtrees_.emplace_back(path.text());
}

void MutationPlan::affect_ancestors(PathView path) {
  if (!rule_enabled(Rule::kCreatedAncestors)) return;
  for (PathView at = path; !at.is_root();) {
    at = at.parent();
    add(at, ObjectKind::listing);  // also invalidates its negative entry
  }
}

void MutationPlan::may_create_ancestors(PathView path) {
  // A shared lock prevents the parent's removal, but allows concurrent mutations of its other entries.
  lock(path.parent(), PathLockKind::shared);
  creates_ancestors_of_.push_back(path);
}

void MutationPlan::affect_creatable_ancestors() {
  for (const PathView path : creates_ancestors_of_) affect_ancestors(path);
}

}  // namespace ragfs
