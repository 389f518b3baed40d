#include "ragfs/backends/s3/objects/directory_move.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <ranges>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/listing/late_listings.h"
#include "ragfs/backends/s3/requests/range_reader.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

// The contents of move markers. They are not empty, because some stores drop empty objects. Their sizes must differ,
// because the markers are distinguished by the size in a HEAD response.
constexpr std::string_view kStartedMarker = "started\n";
constexpr std::string_view kResumedMarker = "started, resumed\n";
constexpr std::string_view kCopiedMarker = "copied\n";

// A directory marker is the object "dir/". It is empty or holds one newline.
bool is_directory_marker(const ListedObject& object) { return object.key.ends_with('/') && object.size <= 1; }

// Such objects are deleted with the source, but not copied. A copied lock file would block the repeated move.
bool is_bookkeeping(const ListedObject& object) {
  const std::string_view name = std::string_view(object.key).substr(object.key.rfind('/') + 1);
  return is_lock_file_name(name) || (is_own_object(name) && name != kPlaceholderName);
}

// A text that changes with the content. Some stores list no ETags.
std::string etag_or_substitute(const ListedObject& object) {
  if (!object.etag.empty()) return object.etag;
  return fmt::format("{} {}", object.size, object.mtime_ns + object.mtime_fraction_ns);
}

std::vector<std::string> object_keys(const std::unordered_map<std::string, std::string>& etags) {
  const auto keys = std::views::keys(etags);
  return {keys.begin(), keys.end()};
}

}  // namespace

DirectoryMove::DirectoryMove(const Bucket& bucket, TrackedCall& call, std::string from, std::string to,
                             std::vector<std::string> other_sources, Respell respell)
    : bucket_(bucket),
      call_(call),
      from_(std::move(from)),
      to_(std::move(to)),
      other_sources_(std::move(other_sources)),
      respell_(std::move(respell)) {
  marker_name_ = fmt::format("{}move-{}", kReservedPrefix, sha256_hex(from_ + '\0' + to_).substr(0, 16));
  if (std::max(from_.size(), to_.size()) + marker_name_.size() > kMaxKeyBytes) marker_name_.clear();
}

Result<bool> DirectoryMove::is_unfinished() const {
  if (marker_name_.empty()) return false;
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> in_target, bucket_.look_up(call_.ctx, to_ + marker_name_));
  if (!in_target) return false;
  RAGFS_ASSIGN_OR_RETURN(const CompletedListing listing,
                         list_with_keys(bucket_, call_.ctx, from_, {from_ + marker_name_}));
  const std::vector<ListedObject>& source = listing.objects;
  if (std::ranges::count(source, from_ + marker_name_, &ListedObject::key) > 0) return true;
  // The source was removed by someone else before the target was complete.
  if (in_target->size != kCopiedMarker.size()) return false;
  // The source's marker is deleted after its files. If there are files again, this is a new directory.
  return std::ranges::all_of(source,
                             [&](const ListedObject& object) { return object.key == from_ || is_bookkeeping(object); });
}

Result<void> DirectoryMove::put_move_marker(const std::string& directory, std::string_view content) const {
  if (marker_name_.empty()) return {};
  return drop_value(bucket_.put(call_, directory + marker_name_, content, {.confirm = false}));
}

Result<void> DirectoryMove::remove_move_marker(const std::string& directory) const {
  return marker_name_.empty() ? Result<void>() : drop_value(bucket_.remove(call_, directory + marker_name_, ""));
}

Result<void> DirectoryMove::plan() {
  std::unordered_set<std::string> targets;
  for (const std::string& prefix : other_sources_) {
    RAGFS_RETURN_IF_ERROR(plan_prefix(prefix, targets));
  }
  return plan_prefix(from_, targets);
}

Result<void> DirectoryMove::plan_prefix(const std::string& prefix, std::unordered_set<std::string>& targets) {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<ListedObject> objects, bucket_.objects_below(call_.ctx, prefix));
  for (const ListedObject& object : objects) {
    const bool is_new = moved_.emplace(object.key, etag_or_substitute(object)).second;
    if (is_bookkeeping(object)) continue;
    const std::string rest = object.key.substr(prefix.size());
    RAGFS_ASSIGN_OR_RETURN(const std::string new_rest, respell_ ? respell_(rest) : rest);
    std::string key = to_ + new_rest;
    if (!targets.insert(key).second) {
      if (is_directory_marker(object)) continue;
      return fail(ErrorCode::already_exists,
                  fmt::format("{} and another key have the same path; move that file separately first", object.key));
    }
    if (!is_new) continue;
    if (key.size() > kMaxKeyBytes) {
      return fail(ErrorCode::invalid_path, fmt::format("{}: a key below it would exceed S3's length limit", to_));
    }
    // Directory markers are recreated, because stores backed by a file system cannot copy a directory.
    if (is_directory_marker(object)) {
      directory_markers_.push_back({std::move(key), object.size == 0 ? "" : "\n", {.confirm = false}});
    } else {
      if (object.etag.empty()) RAGFS_RETURN_IF_ERROR(protect_removal_without_etag(call_.ctx, object.key));
      copies_.push_back({object.key, std::move(key), object.size, object.etag});
    }
  }
  return {};
}

Result<void> DirectoryMove::create_targets() {
  RAGFS_ASSIGN_OR_RETURN(const bool was_late, create_planned_targets());
  if (!was_late) return {};
  // This store lists new objects late, so the plan may lack files that were written just before the move. The store has
  // listed our copies by now, and those files are older.
  copies_.clear();
  directory_markers_.clear();
  RAGFS_RETURN_IF_ERROR(plan());
  if (copies_.empty() && directory_markers_.empty()) return {};
  return drop_value(create_planned_targets());
}

Result<bool> DirectoryMove::create_planned_targets() {
  RAGFS_RETURN_IF_ERROR(copy_files());
  RAGFS_RETURN_IF_ERROR(create_directories());
  return verify_targets();
}

Result<void> DirectoryMove::copy_files() {
  Result<void> status;
  const std::vector<Result<ObjectMeta>> copied = bucket_.copy(call_, copies_, Bucket::OnFailure::stop);
  for (size_t i = 0; i < copies_.size(); ++i) {
    if (copied[i]) {
      created_.emplace(copies_[i].to, copied[i]->etag);
      continue;
    }
    if (copied[i].error().effect != Effect::none) {
      created_.emplace(copies_[i].to, copies_[i].etag);  // usually the same ETag
    }
    // `cancelled` only means that the copy was skipped after another one failed. Report that other error.
    if (status || status.error().code == ErrorCode::cancelled) status = std::unexpected(copied[i].error());
  }
  return status;
}

Result<void> DirectoryMove::create_directories() {
  // On a hierarchical store, a concurrent PUT below a new directory can erase its marker (hierarchy.h).
  std::map<ptrdiff_t, std::vector<Bucket::Put>> markers_by_depth;
  const bool parents_first = bucket_.is_known_hierarchical();
  for (const Bucket::Put& put : directory_markers_) {
    markers_by_depth[parents_first ? std::ranges::count(put.key, '/') : 0].push_back(put);
  }
  for (const auto& [depth, markers] : markers_by_depth) {
    RAGFS_RETURN_IF_ERROR(put_directory_markers(markers));
  }
  return {};
}

Result<void> DirectoryMove::put_directory_markers(const std::vector<Bucket::Put>& markers) {
  Result<void> status;
  const std::vector<Bucket::PutResult> written = bucket_.put_many(call_, markers);
  for (size_t i = 0; i < written.size(); ++i) {
    if (written[i] || written[i].error().effect != Effect::none) created_.emplace(markers[i].key, "");
    if (status && !written[i]) status = std::unexpected(written[i].error());
  }
  return status;
}

Result<bool> DirectoryMove::verify_targets() const {
  // It is not enough that a HEAD finds a copy. If the store never lists it, it would be lost together with the source.
  RAGFS_ASSIGN_OR_RETURN(const CompletedListing listing,
                         wait_until_listed(bucket_, call_.ctx, to_, object_keys(created_)));
  const std::vector<ListedObject>& listed = listing.objects;
  std::unordered_map<std::string_view, const Bucket::Copy*> copy_by_target;
  for (const Bucket::Copy& copy : copies_) copy_by_target.emplace(copy.to, &copy);
  for (const ListedObject& object : listed) {
    const auto it = copy_by_target.find(object.key);
    if (it == copy_by_target.end()) continue;
    const Bucket::Copy& copy = *it->second;
    if (object.size == copy.size && object.etag == created_.at(copy.to)) continue;
    RAGFS_ASSIGN_OR_RETURN(const bool same, has_same_content(copy, object));
    if (!same) return fail(ErrorCode::io, fmt::format("{} differs from {} after the copy", copy.to, copy.from));
  }
  const auto found = std::ranges::count_if(listed, [&](const auto& object) { return created_.contains(object.key); });
  if (static_cast<size_t>(found) >= created_.size()) return listing.was_late;
  return fail(ErrorCode::io,
              fmt::format("{}: only {} of {} objects exist after the copy", to_, found, created_.size()));
}

Result<void> DirectoryMove::copy(bool target_exists) {
  RAGFS_RETURN_IF_ERROR(plan());
  Result<void> status = put_move_marker(from_, kStartedMarker);
  if (!status && status.error().effect == Effect::none) return status;
  call_.effect = Effect::partial;
  if (status) status = put_move_marker(to_, kStartedMarker);
  if (status) status = create_targets();
  // If a source file is missing, another process may be performing the same move, so the copies must stay.
  if (!status && status.error().code != ErrorCode::not_found) roll_back(target_exists);
  return status;
}

// Another process may resume the move while this one still runs, and then relies on the copies. It rewrites the
// target's marker and then reads the source's. This function deletes the source's marker and then reads the target's.
// At least one of the two therefore sees the other and stops.
void DirectoryMove::roll_back(bool target_exists) {
  if (!remove_move_marker(from_)) return;
  bool may_remove = true;
  if (!marker_name_.empty() && !created_.empty()) {
    const Result<std::optional<ObjectMeta>> marker = bucket_.head(call_.ctx, to_ + marker_name_);
    if (marker && !*marker) return;  // the other process has finished
    may_remove = marker && (*marker)->size == kStartedMarker.size();
  }
  if (target_exists) {
    created_.erase(to_);
    created_.erase(to_ + std::string(kPlaceholderName));
  }
  // If copies remain, restore the source's marker so that the move can be resumed.
  if (!may_remove || !remove_known(to_, created_)) {
    (void)put_move_marker(from_, kStartedMarker);
    return;
  }
  call_.effect = call_.flags.may_apply_late ? Effect::unknown : Effect::none;
}

// The ETag of a copy differs from its source's after a multipart upload and with some kinds of encryption.
Result<bool> DirectoryMove::has_same_content(const Bucket::Copy& copy, const ListedObject& target) const {
  constexpr uint64_t kBlockBytes = 16 << 20;
  if (copy.size != target.size) return false;
  if (!copy.etag.empty() && copy.etag == target.etag) return true;
  for (uint64_t offset = 0; offset < copy.size; offset += kBlockBytes) {
    const auto read = [&](const std::string& key) {
      return get_range(bucket_, call_.ctx, key, {.offset = offset, .size = kBlockBytes, .data_only = true});
    };
    RAGFS_ASSIGN_OR_RETURN(const auto ours, read(copy.from));
    RAGFS_ASSIGN_OR_RETURN(const auto theirs, read(copy.to));
    if (!ours || !theirs || ours->data.view() != theirs->data.view()) return false;
  }
  return true;
}

Result<void> DirectoryMove::copy_remaining() {
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> marker, bucket_.head(call_.ctx, to_ + marker_name_));
  // Once the source's marker is deleted, only kCopiedMarker lets the move be repeated, so it must stay.
  const bool was_copied = marker && marker->size == kCopiedMarker.size();
  if (!was_copied) {
    RAGFS_RETURN_IF_ERROR(put_move_marker(to_, kResumedMarker));  // see roll_back()
  }
  RAGFS_RETURN_IF_ERROR(plan());
  if (!copies_.empty() && !moved_.contains(from_ + marker_name_)) {
    // The marker may be too new for the listing.
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> unlisted, bucket_.head(call_.ctx, from_ + marker_name_));
    if (!unlisted) {
      return fail(ErrorCode::would_block,
                  fmt::format("{}: another process is cancelling this move; retry later", from_));
    }
  }
  std::vector<std::string> targets;
  for (const Bucket::Copy& copy : copies_) targets.push_back(copy.to);
  RAGFS_ASSIGN_OR_RETURN(const CompletedListing listing, list_with_keys(bucket_, call_.ctx, to_, targets));
  const std::vector<ListedObject>& listed = listing.objects;
  std::unordered_map<std::string_view, const ListedObject*> existing;
  for (const ListedObject& object : listed) existing.emplace(object.key, &object);
  for (const Bucket::Copy& copy : copies_) {
    const auto target = existing.find(copy.to);
    if (target == existing.end()) continue;
    RAGFS_ASSIGN_OR_RETURN(const bool same, has_same_content(copy, *target->second));
    if (same) continue;
    return fail(ErrorCode::directory_not_empty,
                fmt::format("cannot finish the interrupted move, because {} differs from {}; remove the outdated one",
                            copy.from, copy.to));
  }
  std::erase_if(copies_, [&](const Bucket::Copy& copy) { return existing.contains(copy.to); });
  std::erase_if(directory_markers_, [&](const Bucket::Put& put) { return existing.contains(put.key); });
  if (was_copied && !copies_.empty()) {  // the target is no longer complete
    RAGFS_RETURN_IF_ERROR(put_move_marker(to_, kResumedMarker));
  }
  return create_targets();
}

Result<void> DirectoryMove::remove_known(const std::string& prefix, const Etags& known) const {
  const bool is_rollback = prefix == to_;
  // A listing may lack the copies, which are new. The objects of the source have been listed before.
  const std::vector<std::string> new_keys = is_rollback ? object_keys(known) : std::vector<std::string>();
  RAGFS_ASSIGN_OR_RETURN(const CompletedListing listing, list_with_keys(bucket_, call_.ctx, prefix, new_keys));
  const std::vector<ListedObject>& listed = listing.objects;
  std::vector<ListedObject> unchanged;
  std::string_view last_kept;  // the most recently visited key that is kept
  bool remove_directory = false;
  Result<void> status;
  for (const ListedObject& object : std::views::reverse(listed)) {
    if (!marker_name_.empty() && object.key == prefix + marker_name_) continue;
    const auto it = known.find(object.key);
    const bool is_known = it != known.end();
    // Keep a directory marker if any key below it is kept. Reverse order visits those keys first.
    const bool is_marker = is_directory_marker(object);
    if (is_known && (is_marker ? !last_kept.starts_with(object.key) : it->second == etag_or_substitute(object))) {
      remove_directory = object.key == prefix;
      if (!remove_directory) unchanged.push_back(object);
      continue;
    }
    last_kept = object.key;
    if (is_known && !is_marker) status = fail(ErrorCode::io, object.key + " was modified concurrently");
  }
  // Conditional deletes, where supported, protect objects that change after the listing.
  RAGFS_RETURN_IF_ERROR(bucket_.remove_objects(call_, unchanged, /*only_unchanged=*/true));
  // A modified file in the target is not our copy, so it does not make a rollback incomplete.
  if (!status && !is_rollback) return status;
  RAGFS_RETURN_IF_ERROR(remove_move_marker(prefix));
  if (!remove_directory) return {};
  return bucket_.remove_objects(call_, {ListedObject{prefix}}, /*only_unchanged=*/false);
}

Result<void> DirectoryMove::remove_source(const std::vector<ListedObject>& extra) {
  RAGFS_RETURN_IF_ERROR(put_move_marker(to_, kCopiedMarker));
  for (const std::string& prefix : other_sources_) {
    RAGFS_RETURN_IF_ERROR(remove_known(prefix, moved_));
  }
  RAGFS_RETURN_IF_ERROR(remove_known(from_, moved_));
  RAGFS_RETURN_IF_ERROR(bucket_.remove_objects(call_, extra, /*only_unchanged=*/true));
  return remove_move_marker(to_);
}

}  // namespace ragfs::s3
