#include "ragfs/backends/s3/objects/object_remover.h"

#include <algorithm>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

// Removes `file` if it matches call.condition. Errors: also stale_handle.
Result<void> remove_expected_version(const Bucket& bucket, TrackedCall& call, PathView path, const ObjectMeta& file) {
  if (!call.condition.matches(file.file_meta().version)) return unexpected_version(path);
  RAGFS_RETURN_IF_ERROR(protect_conditional_removal(bucket, call.ctx, file.key));
  const Result<bool> removed = bucket.remove(call, file.key, file.etag);
  return removed && !*removed ? unexpected_version(path) : drop_value(removed);
}

}  // namespace

Result<void> ObjectRemover::remove(TrackedCall& call, PathView path) const {
  RAGFS_RETURN_IF_ERROR(protect_removal(call.ctx));
  RAGFS_ASSIGN_OR_RETURN(const PathState state, prober_.probe(call.ctx, path));
  if (state.is_absent()) return fail_at(ErrorCode::not_found, path);
  if (state.is_file() && call.condition.is_set()) {
    return remove_expected_version(bucket_, call, path, *state.object);
  }
  std::vector<ListedObject> keys;
  if (state.is_dir() && state.has_children) {
    if (!state.has_reserved) return fail_at(ErrorCode::directory_not_empty, path);
    // Internal objects (kReservedPrefix), such as those left by an interrupted move, are hidden from listings. A
    // directory that has no other children counts as empty, and they are deleted with it.
    const std::string directory = *codec_.directory_key(path);
    RAGFS_ASSIGN_OR_RETURN(const std::vector<ListedObject> below, bucket_.objects_below(call.ctx, directory));
    for (const ListedObject& object : below) {
      if (object.key == directory) continue;
      if (!object.key.starts_with(directory) || !is_own_object(std::string_view(object.key).substr(directory.size()))) {
        return fail_at(ErrorCode::directory_not_empty, path);
      }
      keys.push_back(object);
    }
  }
  if (state.is_dir() && !state.literal_prefixes.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<ListedObject> others, prober_.literal_subtree(call.ctx, path));
    for (const ListedObject& object : others) {
      const auto is_below = [&](const std::string& dir) { return object.key != dir && object.key.starts_with(dir); };
      if (std::ranges::any_of(state.literal_prefixes, is_below)) return fail_at(ErrorCode::directory_not_empty, path);
      if (object.key.ends_with('/')) keys.push_back(object);
    }
  }
  if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root cannot be removed");
  // S3 allows a file "a" and a directory "a/" to coexist. If the file is not empty, only the file is removed. An
  // empty one counts as another marker of the directory (PathState::is_dir()), so both keys are removed.
  if (state.object) keys.push_back({state.object->key});
  if (state.marker && state.is_dir()) keys.push_back({*codec_.directory_key(path)});
  return bucket_.remove_objects(call, keys, /*only_unchanged=*/false);
}

Result<void> ObjectRemover::remove_all(TrackedCall& call, PathView path) const {
  RAGFS_RETURN_IF_ERROR(protect_removal(call.ctx));
  RAGFS_ASSIGN_OR_RETURN(const std::string key, codec_.directory_key(path));
  // The HEAD for a file of this name runs together with the first request of the listing.
  std::optional<Result<S3Response>> responses[2];
  if (!path.is_root()) {
    const auto make_request = [&](size_t i) {
      return i == 0 ? Bucket::head_request(*codec_.file_key(path)) : Bucket::list_request(key, false);
    };
    bucket_.send_all(call.ctx, bucket_.is_known_hierarchical() ? 1 : 2, make_request,
                     [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
  }
  Result<std::vector<ListedObject>> objects = bucket_.objects_below(call.ctx, key, std::move(responses[1]));
  if (!objects && (path.is_root() || !is_denied(objects))) return std::unexpected(std::move(objects.error()));
  if (!path.is_root()) {
    const std::string file_key = *codec_.file_key(path);
    const Result<std::optional<ObjectMeta>> file = bucket_.parse_head(*std::move(responses[0]));
    // An access policy may allow only one of the two requests. A denied listing is ignored if the HEAD found a file,
    // and a denied HEAD is ignored if the listing found objects. Any other failure is returned.
    if (!objects && !(file && *file)) return std::unexpected(std::move(objects.error()));
    if (!objects) objects = std::vector<ListedObject>();
    if (!file && (objects->empty() || !is_denied(file))) return std::unexpected(file.error());
    if (file && *file) objects->push_back({file_key});
    RAGFS_ASSIGN_OR_RETURN(const std::vector<ListedObject> others, prober_.literal_subtree(call.ctx, path));
    objects->insert(objects->end(), others.begin(), others.end());
    if (objects->empty()) return fail_at(ErrorCode::not_found, path);
  }
  // Other hosts hold leases on the record. That of a nested mount is deleted, or its directory would remain.
  std::erase_if(*objects, [record = codec_.epoch_key()](const ListedObject& object) { return object.key == record; });
  return bucket_.remove_objects(call, *objects, /*only_unchanged=*/false);
}

Result<bool> ObjectRemover::compare_and_remove(TrackedCall& call, PathView path, std::string_view expected) const {
  if (!is_lock_file_name(path.name())) {  // nobody replaces a lock file while its token is valid
    RAGFS_RETURN_IF_ERROR(protect_conditional_removal(bucket_, call.ctx, codec_.file_key(path).value_or("")));
  }
  const Result<Bucket::Content> old = reader_.read(call.ctx, path, {});
  if (!old && old.error().code == ErrorCode::not_found) return false;
  RAGFS_RETURN_IF_ERROR(old);
  if (old->data.view() != expected) return false;
  if (!call.condition.matches(old->meta.file_meta().version)) return unexpected_version(path);
  return bucket_.remove(call, old->meta.key, old->meta.etag);
}

}  // namespace ragfs::s3
