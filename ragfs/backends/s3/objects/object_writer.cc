#include "ragfs/backends/s3/objects/object_writer.h"

#include <fmt/format.h>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/backends/s3/objects/content_types.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

constexpr int kRewriteAttempts = 20;

WriteResult result_of(uint64_t bytes, const ObjectMeta& meta) { return {bytes, meta.file_meta()}; }

// Returns `old` with `data` written at `offset`.
Result<std::string> patched(PathView path, std::string_view old, std::string_view data, uint64_t offset) {
  if (offset > kMaxRewriteBytes || offset + data.size() > kMaxRewriteBytes) {
    return fail(ErrorCode::full, fmt::format("{} would exceed 1 GiB, the s3fs limit for partial writes", path.text()));
  }
  std::string text(old);
  if (data.empty()) return text;
  if (text.size() < offset + data.size()) text.resize(offset + data.size());
  data.copy(text.data() + offset, data.size());
  return text;
}

// On a store without conditions, a lock file is tested and written under the call's IntentLock, like any other file.
// If the call has none, the write keeps its condition and fails with not_supported.
Result<void> allow_lock_file_fallback(const Bucket& bucket, const Context& ctx, Bucket::Put& put) {
  if (put.options.may_drop_condition || ctx.locks.intent == nullptr) return {};
  const Result<bool> is_enforced = supports_put_conditions(bucket, ctx, put.key);
  if (is_enforced) put.options.may_drop_condition = !*is_enforced;
  if (is_enforced.value_or(false)) probe_delete_condition(bucket, ctx, put.key);  // for the release of the lock
  return drop_value(is_enforced);
}

// For a write that replaces all bytes. With the encoding of the old ones, other clients would fail to decode them.
void drop_content_encoding(ObjectMeta& old) {
  if (!old.kept_headers) return;
  std::erase_if(*old.kept_headers, [](const auto& header) { return header.first == "content-encoding"; });
}

// Takes the lock that stands in for If-Match where the store ignores it. A HEAD under that lock then tests whether
// the object is still `old`.
Result<Precondition> protect_replacement(const Bucket& bucket, const Context& ctx, const Bucket::Put& put,
                                         const ObjectMeta& old) {
  if (!put.options.may_drop_condition || ctx.locks.intent == nullptr) return Precondition::met;
  RAGFS_ASSIGN_OR_RETURN(const TestedBy tested_by, protect_conditional_write(bucket, ctx, put.key, put.size()));
  if (tested_by == TestedBy::caller) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> current, bucket.head(ctx, put.key));
    const bool is_unchanged = current && current->etag == old.etag && current->write_ids == old.write_ids;
    if (!is_unchanged) return Precondition::failed;
  }
  // Some stores ignore If-Match if the key is missing, so the file must not be removed meanwhile.
  if (ctx.locks.path_expiry == nullptr) ctx.locks.intent->require();
  return Precondition::met;
}

// Sends `put` unless its object has changed since it had the metadata `old`. Errors: also stale_handle.
Bucket::PutResult replace_object(const Bucket& bucket, TrackedCall& call, PathView path, Bucket::Put put,
                                 const ObjectMeta& old) {
  const Context& ctx = call.ctx;
  if (old.etag.empty()) return missing_etag(path.text());
  if (!call.condition.matches(old.file_meta().version)) return unexpected_version(path);
  RAGFS_RETURN_IF_ERROR(allow_lock_file_fallback(bucket, ctx, put));
  RAGFS_ASSIGN_OR_RETURN(const Precondition unchanged, protect_replacement(bucket, ctx, put, old));
  if (unchanged == Precondition::failed) return PutOutcome{Precondition::failed};
  RAGFS_RETURN_IF_ERROR(bucket.keep_metadata(ctx, put.key, old, put.options));
  put.options.only_if_etag = old.etag;
  put.options.write_ids = old.write_ids;  // an earlier writer whose response was lost searches them for its own ID
  return std::move(bucket.put_many(call, {std::move(put)}).front());
}

// For WriteFlag::create_new, a directory occupies the name just as a file does.
template <typename T>
Result<T> directory_as_existing(PathView path, Result<T> result) {
  if (!result && result.error().code == ErrorCode::is_a_directory) return fail_at(ErrorCode::already_exists, path);
  return result;
}

bool writes_markers(const S3Config& config) { return config.directory_marker_mode != "none"; }

std::string_view marker_content(const S3Config& config) {
  return config.directory_marker_mode == "nonempty" ? "\n" : "";
}

Bucket::PutResult put_marker_or_placeholder(const Bucket& bucket, TrackedCall& call, const std::string& directory,
                                            const PutOptions& options) {
  const std::string_view content = marker_content(bucket.config());
  RAGFS_ASSIGN_OR_RETURN(const bool has_markers, keeps_markers(bucket, call.ctx, content));
  if (has_markers) return bucket.put(call, directory, content, options);
  return bucket.put(call, directory + std::string(kPlaceholderName), "\n", options);
}

}  // namespace

PutOptions ObjectWriter::put_options(PathView path) const {
  // A lock file keeps its condition, except in allow_lock_file_fallback().
  // A lock file is never cached, so its modification time is not needed.
  const bool is_lock = is_lock_file_name(path.name());
  PutOptions options{.may_drop_condition = !is_lock, .confirm = !is_lock};
  if (bucket_.config().auto_detect_content_type) options.content_type = content_type_of(path.name());
  return options;
}

Result<void> ObjectWriter::check_absent(const Context& ctx, PathView path, const Bucket::Put& put) const {
  const std::string& key = put.key;
  RAGFS_ASSIGN_OR_RETURN(const TestedBy tested_by, protect_conditional_write(bucket_, ctx, key, put.size()));
  const bool in_parts = put.size() > bucket_.config().part_bytes;  // the lookup may save a whole upload
  if (!in_parts && bucket_.endpoint().features.enforces(StoreFeature::create_condition)) return {};
  const Result<std::optional<ObjectMeta>> existing = bucket_.look_up(ctx, key);
  if (existing) return *existing ? fail_at(ErrorCode::already_exists, path) : Result<void>();
  if (!is_denied(existing)) return std::unexpected(existing.error());
  // The lookup was denied, so the file may exist. The write is safe only if the store enforces If-None-Match.
  RAGFS_ASSIGN_OR_RETURN(const bool supported, supports_put_conditions(bucket_, ctx, key));
  return supported && tested_by == TestedBy::store ? Result<void>() : std::unexpected(existing.error());
}

Bucket::PutResult ObjectWriter::put_if_unchanged(TrackedCall& call, PathView path, std::string_view data,
                                                 const ObjectMeta& old) const {
  return replace_object(bucket_, call, path, {old.key, data, put_options(path)}, old);
}

Result<WriteResult> ObjectWriter::write(TrackedCall& call, PathView path, std::string_view data, uint64_t offset,
                                        WriteFlag flag, const WriteOptions& options) const {
  const bool is_whole = flag != WriteFlag::none && flag != WriteFlag::append;
  if (is_whole) return write_whole(call, path, {.data = data}, flag, options);
  Result<WriteResult> written = rewrite(call, path, [&](std::string_view old) {
    return patched(path, old, data, flag == WriteFlag::append ? old.size() : offset);
  });
  if (written) written->bytes = data.size();
  return written;
}

Result<WriteResult> ObjectWriter::write_whole(TrackedCall& call, PathView path, Bucket::Put put, WriteFlag flag,
                                              const WriteOptions& options) const {
  const bool only_new = flag == WriteFlag::create_new;
  if (path.is_root()) return fail_at(only_new ? ErrorCode::already_exists : ErrorCode::is_a_directory, path);
  // If-None-Match covers one key, but a configured mount or an earlier release would create the file under another.
  if (only_new && keys_.may_get_plain_key(path) && call.ctx.locks.intent != nullptr) {
    RAGFS_RETURN_IF_ERROR(call.ctx.locks.intent->make_exclusive(call.ctx.deadline));
  }
  RAGFS_ASSIGN_OR_RETURN(put.key, keys_.key_to_write(call.ctx, path));
  put.options = put_options(path);
  put.options.may_estimate_time = options.may_estimate_time;
  if (only_new) return put_new(call, path, std::move(put), options.hints);

  if (can_put_over_known_state(call, put, options.cached)) {
    RAGFS_ASSIGN_OR_RETURN(const PutOutcome written, put_over_known_state(call, path, put, flag, options));
    if (written.is_stored()) return result_of(put.size(), written.meta);
    return write_whole(call, path, std::move(put), flag, WriteOptions());  // the hints may be outdated too
  }
  if (flag == WriteFlag::truncate) {  // requires an existing file, but a PUT would create one
    RAGFS_RETURN_IF_ERROR(reader_.head(call.ctx, path));
  } else {
    RAGFS_RETURN_IF_ERROR(keys_.check_new(call.ctx, path, KeyLookup::NewEntry::file, options.hints));
  }
  if (call.condition.is_set()) return put_over_expected_version(call, path, put, options.cached);
  return send_put(call, path, put);
}

Result<WriteResult> ObjectWriter::put_new(TrackedCall& call, PathView path, Bucket::Put put,
                                          CreationHints hints) const {
  RAGFS_RETURN_IF_ERROR(directory_as_existing(path, keys_.check_new(call.ctx, path, KeyLookup::NewEntry::file, hints)));
  put.options.only_new = true;
  RAGFS_RETURN_IF_ERROR(allow_lock_file_fallback(bucket_, call.ctx, put));
  // If the store may ignore If-None-Match for this write, check first that the file does not exist.
  if (put.options.may_drop_condition) RAGFS_RETURN_IF_ERROR(check_absent(call.ctx, path, put));
  // A store that is backed by a file system rejects a PUT to the name of a directory.
  return directory_as_existing(path, send_put(call, path, put));
}

Result<WriteResult> ObjectWriter::put_over_expected_version(TrackedCall& call, PathView path, const Bucket::Put& put,
                                                            const CachedTarget& cached) const {
  // For a write with a condition, the cache names a version only if its log shows that this is still the current one.
  const std::optional<ObjectMeta> created = created_.take(put.key);
  if (created && cached.state == CachedTarget::State::file && cached.version == created->file_meta().version &&
      call.condition.matches(cached.version)) {
    RAGFS_ASSIGN_OR_RETURN(const PutOutcome written, replace_object(bucket_, call, path, put, *created));
    if (written.is_stored()) return result_of(put.size(), written.meta);
  }
  RAGFS_ASSIGN_OR_RETURN(std::optional<ObjectMeta> old, bucket_.head(call.ctx, put.key));
  if (!old) return unexpected_version(path);
  drop_content_encoding(*old);
  RAGFS_ASSIGN_OR_RETURN(const PutOutcome written, replace_object(bucket_, call, path, put, *old));
  if (!written.is_stored()) return unexpected_version(path);
  return result_of(put.size(), written.meta);
}

bool ObjectWriter::can_put_over_known_state(const TrackedCall& call, const Bucket::Put& put,
                                            const CachedTarget& cached) const {
  if (cached.state == CachedTarget::State::untrusted || call.condition.is_set()) return false;
  if (!put.options.may_drop_condition) return false;  // a lock file
  // A late copy cannot complete a multipart upload again.
  if (put.source != nullptr || put.size() > bucket_.config().part_bytes) return false;
  return supports_put_conditions(bucket_, call.ctx, put.key).value_or(false);
}

Result<std::string> ObjectWriter::check_and_find_etag(const Context& ctx, PathView path, const std::string& key,
                                                      WriteFlag flag, const WriteOptions& options) const {
  if (flag == WriteFlag::truncate) {
    RAGFS_ASSIGN_OR_RETURN(const ObjectMeta old, reader_.head(ctx, path));
    return old.etag;
  }
  if (options.cached.state == CachedTarget::State::unknown) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> old,
                           keys_.check_new_and_head(ctx, path, key, options.hints));
    return old ? old->etag : "";
  }
  RAGFS_RETURN_IF_ERROR(keys_.check_new(ctx, path, KeyLookup::NewEntry::file, options.hints));
  return std::string(ObjectMeta::etag_in(options.cached.version));
}

Bucket::PutResult ObjectWriter::put_over_known_state(TrackedCall& call, PathView path, Bucket::Put put, WriteFlag flag,
                                                     const WriteOptions& options) const {
  RAGFS_ASSIGN_OR_RETURN(put.options.only_if_etag, check_and_find_etag(call.ctx, path, put.key, flag, options));
  put.options.only_new = put.options.only_if_etag.empty();
  put.options.is_overwrite = true;
  const Bucket::PutResult written = std::move(bucket_.put_many(call, {std::move(put)}).front());
  // AWS answers If-Match with 404 if the key is missing, and with 403 if the caller may not read it.
  const bool is_missing = !written && written.error().code == ErrorCode::not_found;
  if (is_missing || is_denied(written)) return PutOutcome{Precondition::failed};
  return written;
}

Result<WriteResult> ObjectWriter::send_put(TrackedCall& call, PathView path, const Bucket::Put& put) const {
  RAGFS_ASSIGN_OR_RETURN(const PutOutcome written, std::move(bucket_.put_many(call, {put}).front()));
  if (!written.is_stored()) return fail_at(ErrorCode::already_exists, path);  // If-None-Match has failed
  if (put.options.only_new && put.size() == 0) created_.add(put.key, written.meta);
  return result_of(put.size(), written.meta);
}

std::vector<Result<WriteResult>> ObjectWriter::write_many(TrackedCall& call, std::span<const WriteItem> items) const {
  std::vector<PathView> paths;
  std::vector<CreationHints> hints;
  for (const WriteItem& item : items) {
    paths.push_back(item.path);
    hints.push_back(item.hints);
  }
  const std::vector<Result<void>> free = keys_.check_new(call.ctx, paths, KeyLookup::NewEntry::file, hints);
  const std::vector<Result<std::string>> keys = keys_.keys_to_write(call.ctx, paths);
  std::vector<Result<WriteResult>> results(items.size());
  std::vector<Bucket::Put> puts;
  for (size_t i = 0; i < items.size(); ++i) {
    if (free[i] && keys[i]) {
      puts.push_back({*keys[i], items[i].data, put_options(paths[i])});
    } else {
      results[i] = std::unexpected(free[i] ? keys[i].error() : free[i].error());
    }
  }
  const std::vector<Bucket::PutResult> written = bucket_.put_many(call, puts);
  for (size_t i = 0, next = 0; i < items.size(); ++i) {
    if (!results[i]) continue;
    const Bucket::PutResult& put = written[next++];
    if (!put) {
      results[i] = std::unexpected(put.error());
    } else if (!put->is_stored()) {  // the request had no condition, so a proxy is at fault
      results[i] = fail(ErrorCode::io, *keys[i] + ": the store reported a failed precondition");
    } else {
      results[i] = result_of(items[i].data.size(), put->meta);
    }
  }
  return results;
}

Result<WriteResult> ObjectWriter::rewrite(TrackedCall& call, PathView path, const Change& change) const {
  for (int attempt = 0; attempt < kRewriteAttempts; ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(const Bucket::Content old, reader_.read(call.ctx, path, {}));
    RAGFS_ASSIGN_OR_RETURN(std::string text, change(old.data.view()));
    const Bucket::PutResult written = put_if_unchanged(call, path, text, old.meta);
    RAGFS_RETURN_IF_ERROR(written);
    if (written->is_stored()) return result_of(text.size(), written->meta);
  }
  return fail(ErrorCode::would_block,
              fmt::format("{}: too many conflicts with concurrent writers; retry later", path.text()));
}

Result<void> ObjectWriter::truncate(TrackedCall& call, PathView path, uint64_t size) const {
  const Result<WriteResult> written = rewrite(call, path, [&](std::string_view old) -> Result<std::string> {
    if (size <= old.size()) return std::string(old.substr(0, size));
    return patched(path, old, std::string_view("\0", 1), size - 1);
  });
  return drop_value(written);
}

Result<void> ObjectWriter::touch(TrackedCall& call, PathView path) const {
  const Result<WriteResult> created = write(call, path, "", 0, WriteFlag::create_new, WriteOptions());
  if (created || created.error().code != ErrorCode::already_exists) return drop_value(created);
  // Rewrite the object, because some stores keep the modification time when an object is copied onto itself.
  const Result<WriteResult> written =
      rewrite(call, path, [](std::string_view old) -> Result<std::string> { return std::string(old); });
  return drop_value(written);
}

Result<bool> ObjectWriter::compare_and_write(TrackedCall& call, PathView path, std::string_view expected,
                                             std::string_view replacement) const {
  Result<Bucket::Content> old = reader_.read(call.ctx, path, {});
  if (!old && old.error().code == ErrorCode::not_found) return false;
  RAGFS_RETURN_IF_ERROR(old);
  if (old->data.view() != expected) return false;
  drop_content_encoding(old->meta);
  const Bucket::PutResult written = put_if_unchanged(call, path, replacement, old->meta);
  if (!written && written.error().code == ErrorCode::not_found) return false;
  RAGFS_RETURN_IF_ERROR(written);
  return written->is_stored();
}

Result<Bucket::MarkerPut> ObjectWriter::try_mkdir_without_probe(TrackedCall& call, PathView path,
                                                                CreationHints hints) const {
  using enum Bucket::MarkerPut;
  if (!hints.is_absent || path.is_root() || keys_.may_get_plain_key(path)) return needs_probe;
  if (!hints.has_parent && !path.parent().is_root()) return needs_probe;  // an ancestor may be a file
  const StoreFeatures& features = bucket_.endpoint().features;
  if (features.key_namespace != Namespace::flat || !writes_markers(bucket_.config())) return needs_probe;
  if (features.keeps_markers != Answer::yes || features.lacks(StoreFeature::create_condition)) return needs_probe;
  const Result<std::string> key = codec_.file_key(path);
  if (!key) return needs_probe;  // the probe reports the error

  RAGFS_RETURN_IF_ERROR(check_store_names(bucket_.endpoint(), call.ctx, *key + "/"));
  return bucket_.put_marker_unless_file(call, *key, marker_content(bucket_.config()));
}

Result<void> ObjectWriter::mkdir(TrackedCall& call, PathView path, CreationHints hints) const {
  RAGFS_ASSIGN_OR_RETURN(const Bucket::MarkerPut quick, try_mkdir_without_probe(call, path, hints));
  if (quick == Bucket::MarkerPut::created) return {};
  if (quick == Bucket::MarkerPut::name_taken) return fail_at(ErrorCode::already_exists, path);

  // Of several processes that pass the probe, only one may succeed. A hierarchical store also finds markers that were
  // removed, so it needs a lock instead of a condition. So does a marker that other processes spell differently.
  const bool is_hierarchical = bucket_.is_known_hierarchical();
  const bool lacks_condition = is_hierarchical || keys_.may_get_plain_key(path) ||
                               bucket_.endpoint().features.lacks(StoreFeature::create_condition);
  const bool needs_lock = lacks_condition && writes_markers(bucket_.config()) && call.ctx.locks.intent != nullptr;
  if (needs_lock) RAGFS_RETURN_IF_ERROR(call.ctx.locks.intent->make_exclusive(call.ctx.deadline));

  RAGFS_ASSIGN_OR_RETURN(const PathState state, prober_.probe(call.ctx, path));
  if (!state.is_absent()) return fail_at(ErrorCode::already_exists, path);
  RAGFS_RETURN_IF_ERROR(keys_.check_new(call.ctx, path, KeyLookup::NewEntry::directory, hints));
  if (!writes_markers(bucket_.config())) return {};
  // The kind of the store was learned just now, so the lock is missing.
  if (!is_hierarchical && bucket_.is_known_hierarchical()) return mkdir(call, path, hints);

  RAGFS_ASSIGN_OR_RETURN(const std::string directory, keys_.new_directory_key(call.ctx, path));
  const PutOptions options{.only_new = !is_hierarchical, .may_drop_condition = true, .confirm = false};
  RAGFS_ASSIGN_OR_RETURN(const PutOutcome marker, put_marker_or_placeholder(bucket_, call, directory, options));
  if (!marker.is_stored()) return fail_at(ErrorCode::already_exists, path);
  return {};
}

}  // namespace ragfs::s3
