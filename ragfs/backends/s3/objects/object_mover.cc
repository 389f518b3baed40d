#include "ragfs/backends/s3/objects/object_mover.h"

#include <fmt/format.h>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/objects/directory_move.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

Result<WriteResult> copy_result(const Result<ObjectMeta>& meta) {
  RAGFS_RETURN_IF_ERROR(meta);
  return WriteResult{meta->size, meta->file_meta()};
}

// Deletes the object that was copied, unless it has been modified since.
Result<Precondition> remove_copied_source(const Bucket& bucket, TrackedCall& call, const ObjectMeta& source) {
  // The lock does not exclude other programs. A HEAD detects most of their writes if the store ignores the condition.
  if (source.etag.empty() || !bucket.endpoint().features.enforces(StoreFeature::delete_condition)) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> current, bucket.head(call.ctx, source.key));
    if (!current) return Precondition::met;
    const bool is_unchanged = source.etag.empty() ? current->size == source.size && current->mtime_ns == source.mtime_ns
                                                  : current->etag == source.etag;
    if (!is_unchanged) return Precondition::failed;
  }
  return bucket.remove(call, source.key, source.etag);
}

}  // namespace

Result<WriteResult> ObjectMover::copy_object(TrackedCall& call, PathView to, const ObjectMeta& source,
                                             KeyLookup::NewEntry entry, CreationHints hints) const {
  RAGFS_RETURN_IF_ERROR(keys_.check_new(call.ctx, to, entry, hints));
  RAGFS_ASSIGN_OR_RETURN(const std::string to_key, keys_.key_to_write(call.ctx, to));
  const Bucket::Copy copy{source.key, to_key, source.size, source.etag, source.kept_headers};
  return copy_result(bucket_.copy(call, {copy}, Bucket::OnFailure::stop).front());
}

Result<WriteResult> ObjectMover::copy(TrackedCall& call, const CopyItem& item) const {
  const Result<ObjectMeta> source = reader_.head(call.ctx, item.from);
  if (!source || item.from == item.to) return copy_result(source);
  if (item.to.is_root()) return fail_at(ErrorCode::is_a_directory, item.to);
  return copy_object(call, item.to, *source, KeyLookup::NewEntry::file, item.hints);
}

// Checks all sources and targets, then copies in parallel. A missing or empty source may be a directory, so it goes
// through copy().
std::vector<Result<WriteResult>> ObjectMover::copy_many(TrackedCall& call, std::span<const CopyItem> items) const {
  std::vector<PathView> origins;
  std::vector<PathView> targets;
  std::vector<CreationHints> hints;
  for (const CopyItem& item : items) {
    origins.push_back(item.from);
    targets.push_back(item.to);
    hints.push_back(item.hints);
  }
  const std::vector<KeyLookup::Found> sources = keys_.head_many(call.ctx, origins);
  const std::vector<Result<void>> free = keys_.check_new(call.ctx, targets, KeyLookup::NewEntry::file, hints);
  const std::vector<Result<std::string>> keys = keys_.keys_to_write(call.ctx, targets);
  std::vector<size_t> batched;
  std::vector<Bucket::Copy> batch;
  std::vector<Result<WriteResult>> results(items.size());
  for (size_t i = 0; i < items.size(); ++i) {
    const Result<std::optional<ObjectMeta>>& source = sources[i].object;
    if (!source) {
      results[i] = std::unexpected(source.error());
    } else if (free[i] && keys[i] && *source && (*source)->size > 0) {
      batched.push_back(i);
      batch.push_back({(*source)->key, *keys[i], (*source)->size, (*source)->etag, (*source)->kept_headers});
    } else {
      results[i] = copy(call, items[i]);
    }
  }
  const std::vector<Result<ObjectMeta>> copied = bucket_.copy(call, batch, Bucket::OnFailure::keep_going);
  for (size_t n = 0; n < batched.size(); ++n) results[batched[n]] = copy_result(copied[n]);
  return results;
}

Result<void> ObjectMover::rename(TrackedCall& call, PathView from, PathView to, RenameSource allowed) const {
  // S3Backend's locks cover only this process. Another process's write between the copy and the delete must not be
  // lost, so this makes the IntentLock exclusive. Without a common lock, it requires conditional deletes.
  RAGFS_RETURN_IF_ERROR(protect_conditional_removal(bucket_, call.ctx, codec_.file_key(from).value_or("")));
  RAGFS_ASSIGN_OR_RETURN(const PathState source, prober_.probe(call.ctx, from));
  if (source.is_file()) return rename_file(call, from, to, source);
  // A missing source may be a directory whose move was interrupted.
  if (allowed != RenameSource::file) return rename_directory(call, from, to, source);
  if (source.is_absent()) return fail_at(ErrorCode::not_found, from);
  return fail(ErrorCode::invalid_operation, fmt::format("{} is a directory", from.text()));
}

Result<void> ObjectMover::rename_file(TrackedCall& call, PathView from, PathView to, const PathState& source) const {
  if (from == to) return {};
  if (from.is_within(to)) return fail_at(ErrorCode::directory_not_empty, to);
  RAGFS_ASSIGN_OR_RETURN(const PathState target, prober_.probe_move_target(call.ctx, to, source));
  if (target.is_dir()) return fail_at(ErrorCode::is_a_directory, to);
  return move_file(call, from, to, *source.object);
}

Result<void> ObjectMover::rename_directory(TrackedCall& call, PathView from, PathView to,
                                           const PathState& source) const {
  if (source.is_absent()) {
    // An interrupted move may have done everything except its last step.
    RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> unfinished, unfinished_target(call.ctx, from, to));
    if (!unfinished) return fail_at(ErrorCode::not_found, from);
    return move_directory(call, from, to, source, {}, unfinished);
  }
  if (from == to) return {};
  if (to.is_within(from)) {
    return fail(ErrorCode::invalid_operation, fmt::format("{} cannot move into itself", from.text()));
  }
  if (from.is_within(to)) return fail_at(ErrorCode::directory_not_empty, to);

  RAGFS_ASSIGN_OR_RETURN(const PathState target, prober_.probe(call.ctx, to));
  if (target.is_file()) return fail_at(ErrorCode::not_a_directory, to);
  if (!target.has_contents) return move_directory(call, from, to, source, target, /*unfinished=*/std::nullopt);
  // The children may be the copies that an interrupted move has made.
  RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> unfinished, unfinished_target(call.ctx, from, to));
  if (!unfinished) return fail_at(ErrorCode::directory_not_empty, to);
  return move_directory(call, from, to, source, target, unfinished);
}

Result<void> ObjectMover::move_file(TrackedCall& call, PathView from, PathView to, const ObjectMeta& source) const {
  if (source.etag.empty()) RAGFS_RETURN_IF_ERROR(protect_removal_without_etag(call.ctx, source.key));
  RAGFS_RETURN_IF_ERROR(copy_object(call, to, source, KeyLookup::NewEntry::probed_file));
  call.effect = Effect::partial;
  const auto not_deleted = [&](ErrorCode code, std::string_view reason) {
    return fail(code, fmt::format("{} was copied to {} but not deleted: {}", from.text(), to.text(), reason));
  };
  const Result<Precondition> removed = remove_copied_source(bucket_, call, source);
  if (!removed) return not_deleted(removed.error().code, removed.error().message);
  if (removed == Precondition::failed) return not_deleted(ErrorCode::io, "it was modified concurrently");
  return {};
}

Result<bool> ObjectMover::is_unfinished_move(const Context& ctx, PathView from, PathView to) const {
  RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> target, unfinished_target(ctx, from, to));
  return target.has_value();
}

Result<std::optional<std::string>> ObjectMover::unfinished_target(const Context& ctx, PathView from,
                                                                  PathView to) const {
  const Result<std::string> from_key = codec_.directory_key(from);
  if (!from_key || !codec_.directory_key(to) || to.is_within(from) || from.is_within(to)) return std::nullopt;
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> spellings, keys_.prefixes(ctx, to));
  TrackedCall call{ctx};
  for (const std::string& to_key : spellings) {
    const Result<bool> unfinished = DirectoryMove(bucket_, call, *from_key, to_key).is_unfinished();
    if (is_denied(unfinished)) continue;  // a caller that lacks this permission cannot have started the move
    RAGFS_RETURN_IF_ERROR(unfinished);
    if (*unfinished) return to_key;
  }
  return std::nullopt;
}

Result<void> ObjectMover::move_directory(TrackedCall& call, PathView from, PathView to, const PathState& source,
                                         const PathState& target, const std::optional<std::string>& unfinished) const {
  RAGFS_RETURN_IF_ERROR(keys_.check_new(call.ctx, to, KeyLookup::NewEntry::directory));
  RAGFS_ASSIGN_OR_RETURN(const std::string to_key, unfinished ? *unfinished : keys_.new_directory_key(call.ctx, to));
  if (source.object && source.object->etag.empty()) {
    RAGFS_RETURN_IF_ERROR(protect_removal_without_etag(call.ctx, source.object->key));
  }
  // The store is asked only once a name has two spellings, so that other moves send no further request.
  std::optional<bool> escapes;
  const auto respell = [&](std::string_view rest) -> Result<std::string> {
    std::string escaped = codec_.escaped_spelling(rest);
    if (escaped != rest && !escapes) {
      RAGFS_ASSIGN_OR_RETURN(escapes, keys_.needs_escaped_keys(call.ctx, to));
    }
    return escapes.value_or(false) ? std::move(escaped) : std::string(rest);
  };
  DirectoryMove move(bucket_, call, *codec_.directory_key(from), to_key, source.literal_prefixes, respell);
  if (unfinished) call.effect = Effect::partial;
  RAGFS_RETURN_IF_ERROR(unfinished ? move.copy_remaining() : move.copy(target.is_dir()));
  // Also delete an empty object with the directory's name. It would appear as a file once the directory is gone.
  std::vector<ListedObject> same_name;
  if (source.object) same_name.push_back({.key = source.object->key, .etag = source.object->etag});
  const Result<void> removed = move.remove_source(same_name);
  if (removed) return {};
  return fail(removed.error().code, fmt::format("{} is complete, but {} was not fully deleted: {}", to.text(),
                                                from.text(), removed.error().message));
}

}  // namespace ragfs::s3
