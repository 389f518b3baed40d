#include "ragfs/backends/s3/objects/object_remover.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <map>
#include <set>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/requests/key_range.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

// Removes `file` if it matches call.condition. Errors: also stale_handle.
Result<void> remove_expected_version(const Bucket& bucket, TrackedCall& call, PathView path, const ObjectMeta& file) {
  if (file.etag.empty()) return missing_etag(path.text());
  if (!call.condition.matches(file.file_meta().version)) return unexpected_version(path);
  RAGFS_RETURN_IF_ERROR(protect_conditional_removal(bucket, call.ctx, file.key));
  const Result<Precondition> removed = bucket.remove(call, file.key, file.etag);
  return removed == Precondition::failed ? unexpected_version(path) : drop_value(removed);
}

Error error_of_failed_key(const FailedKey& failed) {
  const bool is_refusal = failed.code == "AccessDenied";
  return {.code = is_refusal ? ErrorCode::permission_denied : ErrorCode::io,
          .message = fmt::format("s3 DELETE {}: {}: {}", failed.key, failed.code, failed.message),
          .effect = is_refusal ? Effect::none : Effect::unknown};
}

}  // namespace

Result<void> ObjectRemover::remove(TrackedCall& call, PathView path) const {
  RAGFS_RETURN_IF_ERROR(protect_removal(call.ctx));
  RAGFS_ASSIGN_OR_RETURN(const PathState state, prober_.probe(call.ctx, path));
  if (state.is_absent()) return fail_at(ErrorCode::not_found, path);
  if (state.is_file() && call.condition.is_set()) {
    return remove_expected_version(bucket_, call, path, *state.object);
  }
  Objects keys;
  if (state.is_dir()) {
    RAGFS_ASSIGN_OR_RETURN(keys, empty_directory(call.ctx, path, state));
  }
  if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root cannot be removed");
  // S3 allows a file "a" and a directory "a/" to coexist. If the file is not empty, only the file is removed. An
  // empty one counts as another marker of the directory (PathState::is_dir()), so both keys are removed.
  if (state.object) keys.push_back({state.object->key});
  return bucket_.remove_objects(call, keys, /*only_unchanged=*/false);
}

std::vector<FlaggedResult<void>> ObjectRemover::remove_many(TrackedCall& call, std::span<const PathView> paths) const {
  if (const Result<void> locked = protect_removal(call.ctx); !locked) {
    return {paths.size(), FlaggedResult<void>(std::unexpected(locked.error()))};
  }
  std::vector<FlaggedResult<void>> results(paths.size(), fail(ErrorCode::not_supported, "not a listed file"));
  std::map<std::string, size_t> indexes;  // by key
  std::set<std::string> keys;
  for (size_t i = 0; i < paths.size(); ++i) {
    // Only a probe tells which spelling an escaped path has.
    if (!codec_.has_file_key(paths[i]) || codec_.is_escaped(paths[i])) continue;
    indexes.emplace(*keys.insert(*codec_.file_key(paths[i])).first, i);
  }
  const KeyRange range(bucket_, call.ctx, keys);
  std::erase_if(indexes, [&](const auto& entry) {
    // An empty object may mark a directory of the same name (PathState::is_dir()).
    const ListedObject* const object = range.find(entry.first);
    return object == nullptr || (object->size == 0 && !range.proves_unused(entry.first + "/"));
  });
  if (indexes.empty()) return results;

  Objects files;
  for (const auto& entry : indexes) files.push_back({entry.first});
  const Result<std::vector<FailedKey>> failed_keys = bucket_.try_remove_many(call, files, /*only_unchanged=*/false);
  const auto set_all = [&](const Result<void>& result) {
    for (const auto& entry : indexes) results[entry.second] = result;
    return results;
  };
  if (!failed_keys) return set_all(std::unexpected(failed_keys.error()));
  set_all({});
  for (const FailedKey& failed : *failed_keys) {
    const Result<void> error = std::unexpected(error_of_failed_key(failed));
    // If the store has spelled the key differently, any of the files may be left.
    if (!indexes.contains(failed.key)) return set_all(with_effect(Effect::unknown, error));
    results[indexes.at(failed.key)] = error;
  }
  return results;
}

Result<ObjectRemover::Objects> ObjectRemover::empty_directory(const Context& ctx, PathView path,
                                                              const PathState& state) const {
  if (state.has_children && !state.has_reserved) return fail_at(ErrorCode::directory_not_empty, path);
  std::vector<std::string> directories = state.literal_prefixes;
  directories.push_back(*codec_.directory_key(path));
  Objects objects;
  for (const std::string& directory : directories) {
    if (!state.has_children) {
      objects.push_back({directory});
      continue;
    }
    // The probe has seen only the first objects, so a visible child may follow them.
    RAGFS_ASSIGN_OR_RETURN(const Objects below, bucket_.objects_below(ctx, directory));
    for (const ListedObject& object : below) {
      const std::string_view key = object.key;
      const bool is_hidden = key.starts_with(directory) && is_own_object(key.substr(directory.size()));
      if (!is_hidden && key != directory) return fail_at(ErrorCode::directory_not_empty, path);
      objects.push_back(object);
    }
  }
  return objects;
}

Result<void> ObjectRemover::remove_all(TrackedCall& call, PathView path) const {
  RAGFS_RETURN_IF_ERROR(protect_removal(call.ctx));
  RAGFS_ASSIGN_OR_RETURN(Objects objects, subtree(call.ctx, path));
  // Other hosts hold leases on the record. That of a nested mount is deleted, or its directory would remain.
  std::erase_if(objects, [record = codec_.epoch_key()](const ListedObject& object) { return object.key == record; });
  return bucket_.remove_objects(call, objects, /*only_unchanged=*/false);
}

Result<ObjectRemover::Objects> ObjectRemover::subtree(const Context& ctx, PathView path) const {
  RAGFS_ASSIGN_OR_RETURN(const std::string directory, codec_.directory_key(path));
  // The root always exists, has one spelling, and cannot be a file.
  if (path.is_root()) return bucket_.objects_below(ctx, directory);

  RAGFS_ASSIGN_OR_RETURN(Objects objects, list_with_file(ctx, directory, *codec_.file_key(path)));
  RAGFS_ASSIGN_OR_RETURN(const Objects others, prober_.literal_subtree(ctx, path));
  objects.insert(objects.end(), others.begin(), others.end());
  if (objects.empty()) return fail_at(ErrorCode::not_found, path);
  return objects;
}

Result<ObjectRemover::Objects> ObjectRemover::list_with_file(const Context& ctx, const std::string& directory_key,
                                                             const std::string& file_key) const {
  // The lookup runs together with the first request of the listing. A hierarchical store is listed with other requests.
  const size_t count = bucket_.is_known_hierarchical() ? 1 : 2;
  const auto make_request = [&](size_t i) {
    return i == 0 ? Bucket::lookup_request(file_key) : Bucket::list_request(directory_key, /*by_directory=*/false);
  };
  std::optional<Result<S3Response>> responses[2];
  bucket_.send_all(ctx, count, make_request,
                   [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
  Result<Objects> below = bucket_.objects_below(ctx, directory_key, std::move(responses[1]));
  if (!below && !is_denied(below)) return below;
  const Result<std::optional<ObjectMeta>> file = bucket_.parse_head(*std::move(responses[0]));

  // An access policy may allow only one of the two requests. A denial is ignored if the other request found an object.
  const bool is_file = file && file->has_value();
  if (is_denied(below) && is_file) return Objects{ListedObject{file_key}};
  RAGFS_RETURN_IF_ERROR(below);
  if (is_denied(file) && !below->empty()) return below;
  RAGFS_RETURN_IF_ERROR(file);

  if (is_file) below->push_back({file_key});
  return below;
}

std::string ObjectRemover::etag_of_token(PathView path, std::string_view token, Content content) const {
  const StoreFeatures& features = bucket_.endpoint().features;
  if (content == Content::unknown && !features.deletes_only_named_content()) return "";
  const EtagKind kind = features.etag_kind;
  if (kind != EtagKind::md5 && kind != EtagKind::upper_case_md5) return "";
  // Only a read tells which spelling an escaped path has.
  if (!codec_.has_file_key(path) || codec_.is_escaped(path)) return "";
  std::string etag = md5_hex(token);
  if (kind == EtagKind::upper_case_md5) {
    for (char& c : etag) c = static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  }
  return etag;
}

Result<bool> ObjectRemover::compare_and_remove(TrackedCall& call, PathView path, std::string_view expected,
                                               Content content) const {
  const bool is_lock = is_lock_file_name(path.name());
  if (!is_lock) {  // nobody replaces a lock file while its token is valid
    RAGFS_RETURN_IF_ERROR(protect_conditional_removal(bucket_, call.ctx, codec_.file_key(path).value_or("")));
  } else if (const std::string etag = etag_of_token(path, expected, content);
             !etag.empty() && !call.condition.is_set()) {
    RAGFS_ASSIGN_OR_RETURN(const Precondition unchanged, bucket_.remove(call, *codec_.file_key(path), etag));
    if (unchanged == Precondition::met) return true;
    // The file may still have the token, if its writer has used another kind of encryption.
  }
  const Result<Bucket::Content> old = reader_.read(call.ctx, path, {});
  if (!old && old.error().code == ErrorCode::not_found) return false;
  RAGFS_RETURN_IF_ERROR(old);
  if (old->data.view() != expected) return false;
  if (old->meta.etag.empty()) {
    // Where DELETE has a condition, the users of lock files rely on it. A store that never gives an ETag has none.
    const bool has_condition = bucket_.endpoint().features.enforces(StoreFeature::delete_condition);
    if (call.condition.is_set() || (is_lock && has_condition)) return missing_etag(path.text());
    if (!is_lock) RAGFS_RETURN_IF_ERROR(protect_removal_without_etag(call.ctx, old->meta.key));
  }
  if (!call.condition.matches(old->meta.file_meta().version)) return unexpected_version(path);
  RAGFS_ASSIGN_OR_RETURN(const Precondition unchanged, bucket_.remove(call, old->meta.key, old->meta.etag));
  return unchanged == Precondition::met;
}

}  // namespace ragfs::s3
