#include "ragfs/cache/coherence/mutation_plan.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/coordination/rules.h"
#include "ragfs/fs/names.h"

namespace ragfs {

MutationPlan::MutationPlan(BackendCacheState& backend, const FileSystemTraits& traits)
    : backend_(backend), traits_(traits) {
  objects_.reserve(4);
}

void MutationPlan::add(PathView path, ObjectKind kind) {
  const ObjectId id = backend_.object_id(path, kind);
  // Skip duplicates. For example, a rename within one directory affects that directory's listing twice.
  const auto is_same = [&](const AffectedObject& known) { return known.id == id && known.path == path; };
  if (std::ranges::none_of(objects_, is_same)) objects_.push_back({path, kind, id});
}

void MutationPlan::add_listings_above(PathView path) {
  if (path.is_root()) return;
  const PathView parent = path.parent();
  if (rule_enabled(Rule::kParentListing)) add(parent, ObjectKind::listing);
  // The grandparent's listing shows the parent's size and times, which change with the parent's entries.
  if (traits_.directories == DirectoryModel::posix && !parent.is_root() && rule_enabled(Rule::kGrandparentListing)) {
    add(parent.parent(), ObjectKind::listing);
  }
  if (traits_.has_implicit_directories() || traits_.directories == DirectoryModel::unspecified) affect_ancestors(path);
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
    add(at, ObjectKind::listing);  // This also invalidates a cached "not found" for that directory.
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

bool MutationPlan::affects(PathView path, ObjectKind kind) const {
  return std::ranges::any_of(objects_, [&](const AffectedObject& one) { return one.kind == kind && one.path == path; });
}

bool MutationPlan::is_lock_file(PathView path) const {
  return is_lock_file_name(path.name()) && affects(path, ObjectKind::file);
}

size_t MutationPlan::kept_listing_levels() const {
  if (!traits_.has_prefix_directories()) return 0;
  const PathView top = common_ancestor();
  // `top` is the deepest path that contains all changes. The listings above it are normally kept. If the mutation may
  // remove `top` itself, do not keep the listing of its parent, which would still show the removed name.
  const bool may_remove_top = effect_on_ancestors_ == ChainMarker::child_may_change && affects(top, ObjectKind::file);
  if (may_remove_top && !top.is_root() && !is_lock_file(top)) return top.depth() - 1;
  return top.depth();
}

std::vector<ObjectId> MutationPlan::chain() const {
  const auto listing_of = [&](PathView dir) { return backend_.object_id(dir, ObjectKind::listing); };
  std::vector<ObjectId> ids;
  PathView dir = common_ancestor();
  if (!dir.is_root() && affects(dir, ObjectKind::file)) {
    // The mutation changes the path `dir` itself, and therefore the listing of its parent. A ChainMarker in front of
    // that listing's ID tells readers that only the child `dir` is concerned. There is such a marker if `dir` is a lock
    // file or may be a directory. An ordinary file gets none, so readers assume that the whole listing has changed.
    if (is_lock_file(dir)) {
      ids = {std::to_underlying(ChainMarker::child_is_unlisted)};
    } else if (affects(dir, ObjectKind::listing)) {
      ids = {listing_of(dir), std::to_underlying(ChainMarker::child_may_change)};
    }
    dir = dir.parent();
  }
  ids.push_back(listing_of(dir));
  const ObjectId marker = std::to_underlying(effect_on_ancestors_);
  if (std::ranges::find(ids, marker) == ids.end()) ids.push_back(marker);
  while (!dir.is_root()) {
    dir = dir.parent();
    ids.push_back(listing_of(dir));
  }
  return ids;
}

std::vector<ObjectId> MutationPlan::log_objects() const {
  std::vector<ObjectId> ids = unordered_log_objects();
  if (!traits_.has_prefix_directories()) return ids;
  const std::vector<ObjectId> tail = chain();
  // Omit `tail`, which describes how each ancestor's listing may change, if it does not fit into the log item. It only
  // saves backend requests, and correctness does not depend on it.
  if (ids.size() + tail.size() > kMaxLogObjects) return ids;
  std::erase_if(ids, [&](ObjectId id) { return std::ranges::find(tail, id) != tail.end(); });
  ids.insert(ids.end(), tail.begin(), tail.end());
  return ids;
}

std::vector<ObjectId> MutationPlan::unordered_log_objects() const {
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

// The result includes the subtrees in order to detect a concurrent write of the same file through a symlink. Such a
// write names the file in the log only by its path through the symlink. Its commit, however, also names a subtree that
// contains the file's real path.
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
