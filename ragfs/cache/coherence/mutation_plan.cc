#include "ragfs/cache/coherence/mutation_plan.h"

#include <algorithm>
#include <optional>

#include "ragfs/coordination/rules.h"

namespace ragfs {

MutationPlan::MutationPlan(BackendDomain& backend, const FileSystemTraits& traits)
    : backend_(backend), traits_(traits) {
  objects_.reserve(4);
}

void MutationPlan::add(PathView path, ObjectKind kind) {
  const ObjectId id = backend_.object_id(path, kind);
  // A rename within one directory affects its listing twice.
  const auto is_same = [&](const AffectedObject& known) { return known.id == id && known.path == path; };
  if (std::ranges::none_of(objects_, is_same)) objects_.push_back({path, kind, id});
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
}

void MutationPlan::affect_ancestors(PathView path) {
  if (!rule_enabled(Rule::kCreatedAncestors)) return;
  for (PathView at = path; !at.is_root();) {
    at = at.parent();
    add(at, ObjectKind::listing);  // also invalidates its negative entry
  }
}

PathView MutationPlan::common_ancestor() const {
  std::optional<PathView> ancestor;
  for (const AffectedObject& object : objects_) {
    if (object.kind == ObjectKind::listing) continue;
    if (!ancestor) ancestor = object.path;
    while (!object.path.is_within(*ancestor)) ancestor = ancestor->parent();
  }
  return ancestor.value_or(PathView());
}

std::vector<ObjectId> MutationPlan::log_objects() const {
  std::vector<ObjectId> ids;
  ids.reserve(std::min(objects_.size(), kMaxLogObjects));
  if (objects_.size() <= kMaxLogObjects) {
    for (const AffectedObject& object : objects_) ids.push_back(object.id);
    return ids;
  }
  const PathView ancestor = common_ancestor();
  ids.push_back(backend_.object_id(ancestor, ObjectKind::subtree));
  for (const AffectedObject& object : objects_) {
    if (!object.path.is_within(ancestor)) ids.push_back(object.id);
  }
  if (ids.size() > kMaxLogObjects) ids = {backend_.object_id(PathView(), ObjectKind::subtree)};
  return ids;
}

// The subtrees also cover a write of the same file through a symlink, which commits the subtree of its real location.
std::vector<ObjectId> MutationPlan::covering_objects() const {
  std::vector<ObjectId> ids;
  for (const AffectedObject& object : objects_) {
    if (object.kind != ObjectKind::file) continue;
    ids.push_back(object.id);
    if (!rule_enabled(Rule::kNoPutAfterAliasWrite)) continue;
    for (PathView at = object.path;; at = at.parent()) {
      ids.push_back(backend_.object_id(at, ObjectKind::subtree));
      if (at.is_root()) break;
    }
  }
  std::ranges::sort(ids);
  ids.erase(std::ranges::unique(ids).begin(), ids.end());
  return ids;
}

}  // namespace ragfs
