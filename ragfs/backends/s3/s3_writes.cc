// S3FileSystem: writes, mkdir and removal.
//
// A mutation first locks its path in this process. Writers in other processes are detected with a condition on the
// request: If-None-Match to create a file, If-Match to replace or delete the version that was read. A Bucket::PutResult
// holds nullopt if the condition was false. Some stores reject or silently ignore conditions (condition_probe.h).
//
// track_flags() collects the flags of all requests of a call, such as an unknown outcome, and adds them to the result
// (fs/tracked_call.h). A key from `codec_` is dereferenced without a check only after an earlier step, such as fetch()
// or probe(), has validated the path.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "ragfs/backends/s3/condition_probe.h"
#include "ragfs/backends/s3/content_types.h"
#include "ragfs/backends/s3/key_probe.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

// Limits appends and partial writes, which hold the whole object in memory.
constexpr uint64_t kMaxRewriteBytes = uint64_t{1} << 30;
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

std::unexpected<Error> unexpected_version(PathView path) {
  return fail(ErrorCode::stale_handle, fmt::format("{}: another process has changed the file", path.text()));
}

// Sends `put` unless its object has changed since it had the metadata `old`. Errors: also stale_handle.
Bucket::PutResult replace_object(const Bucket& bucket, TrackedCall& call, PathView path, Bucket::Put put,
                                 const ObjectMeta& old) {
  const Context& ctx = call.ctx;
  if (!ctx.expected_version.empty() && ctx.expected_version != old.file_meta().version) return unexpected_version(path);
  if (old.etag.empty()) {  // the write would have no condition
    return fail(ErrorCode::io,
                fmt::format("{} was not changed: S3 sent no ETag; check that no proxy removes it", path.text()));
  }
  if (put.options.may_drop_condition && ctx.intent_lock != nullptr) {
    const Result<bool> needs_test = protect_conditional_write(bucket, ctx, put.key, put.size());
    if (!needs_test) return std::unexpected(needs_test.error());
    if (*needs_test) {
      const Bucket::PutResult current = bucket.head(ctx, put.key);
      if (!current) return current;
      if (!*current || (*current)->etag != old.etag || (*current)->write_ids != old.write_ids) return std::nullopt;
    }
    // Some stores ignore If-Match if the key is missing, so the file must not be removed meanwhile.
    if (ctx.lock_expiry == nullptr) ctx.intent_lock->require();
  }
  put.options.only_if_etag = old.etag;
  put.options.write_ids = old.write_ids;  // an earlier writer whose response was lost searches them for its own ID
  return std::move(bucket.put_many(call, {std::move(put)}).front());
}

// Removes `file` if it has Context::expected_version. Errors: also stale_handle.
Result<void> remove_expected_version(const Bucket& bucket, TrackedCall& call, PathView path, const ObjectMeta& file) {
  if (call.ctx.expected_version != file.file_meta().version) return unexpected_version(path);
  if (Result<void> safe = protect_conditional_removal(bucket, call.ctx, file.key); !safe) return safe;
  const Result<bool> removed = bucket.remove(call, file.key, file.etag);
  return removed && !*removed ? unexpected_version(path) : drop_value(removed);
}

}  // namespace

PutOptions S3FileSystem::put_options(PathView path) const {
  // If the store lacks conditions, an ordinary file is written unconditionally, and lock() orders only the writers in
  // this process. A lock file must exclude other processes too, so its conditional write fails on such a store.
  // A lock file is never cached, so its modification time is not needed.
  const bool is_lock = is_lock_file_name(path.name());
  PutOptions options{.may_drop_condition = !is_lock, .confirm = !is_lock};
  if (bucket_.config().detect_content_type) options.content_type = content_type_of(path.name());
  return options;
}

Result<void> S3FileSystem::check_absent(const Context& ctx, PathView path, const Bucket::Put& put) const {
  const std::string& key = put.key;
  const Result<bool> needs_test = protect_conditional_write(bucket_, ctx, key, put.size());
  if (!needs_test) return std::unexpected(needs_test.error());
  const bool in_parts = put.size() > bucket_.config().part_bytes;  // the HEAD may save a whole upload
  if (!in_parts && bucket_.endpoint().features.enforces(StoreFeature::create_condition)) return {};
  const Result<std::optional<ObjectMeta>> existing = bucket_.head(ctx, key);
  if (existing) return *existing ? fail_at(ErrorCode::already_exists, path) : Result<void>();
  if (!is_denied(existing)) return std::unexpected(existing.error());
  // The HEAD was denied, so the file may exist. The write is safe only if the store enforces If-None-Match.
  const Result<bool> supported = supports_put_conditions(bucket_, ctx, key);
  if (!supported) return std::unexpected(supported.error());
  return *supported && !*needs_test ? Result<void>() : std::unexpected(existing.error());
}

Bucket::PutResult S3FileSystem::put_if_unchanged(TrackedCall& call, PathView path, std::string_view data,
                                                 const ObjectMeta& old) const {
  PutOptions options = put_options(path);
  options.kept_headers = old.kept_headers.value_or(Pairs());
  return replace_object(bucket_, call, path, {old.key, data, std::move(options)}, old);
}

Result<PathLockTable::Held> S3FileSystem::lock(const Context& ctx, const std::vector<PathLockRequest>& requests) {
  return locks_.acquire(requests, ctx.deadline);
}

FlaggedResult<void> S3FileSystem::create(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    return drop_value(call.merge(write(call.ctx, path, "", 0, WriteFlag::create_new)));
  });
}

Result<WriteResult> S3FileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                        WriteFlag flag) {
  return track_flags(ctx, [&](TrackedCall& call) -> Result<WriteResult> {
    if (flag != WriteFlag::none && flag != WriteFlag::append) {
      if (offset == 0 || path.is_root()) return write_whole(call, path, {.data = data}, flag);
      return fail(ErrorCode::invalid_operation, fmt::format("{}: a whole-file write requires offset 0", path.text()));
    }
    if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
    if (const Result<std::string> key = codec_.file_key(path); !key) return std::unexpected(key.error());
    const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    Result<WriteResult> written = rewrite(call, path, [&](std::string_view old) {
      return patched(path, old, data, flag == WriteFlag::append ? old.size() : offset);
    });
    if (written) written->bytes = data.size();
    return written;
  });
}

Result<WriteResult> S3FileSystem::write_from(const Context& ctx, PathView path, const DataSource& source,
                                             WriteFlag flag) {
  if (Result<void> whole = check_whole_file(path, flag); !whole) return std::unexpected(std::move(whole.error()));
  const auto lacks_parts = [&] { return bucket_.endpoint().features.lacks(StoreFeature::multipart_upload); };
  if (source.size > bucket_.config().part_bytes && !lacks_parts()) {
    Result<WriteResult> written =
        track_flags(ctx, [&](TrackedCall& call) { return write_whole(call, path, {.source = &source}, flag); });
    // The attempt may have shown that the store has no multipart uploads.
    if (written || !lacks_parts()) return written;
  }
  if (source.size > std::max(kMaxRewriteBytes, bucket_.config().part_bytes)) {
    return fail(ErrorCode::too_large,
                fmt::format("{} exceeds 1 GiB, the s3fs limit for a store without multipart uploads", path.text()));
  }
  return FileSystem::write_from(ctx, path, source, flag);
}

Result<WriteResult> S3FileSystem::write_whole(TrackedCall& call, PathView path, Bucket::Put put, WriteFlag flag) {
  const bool only_new = flag == WriteFlag::create_new;
  if (path.is_root()) return fail_at(only_new ? ErrorCode::already_exists : ErrorCode::is_a_directory, path);
  const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
  if (!held) return std::unexpected(held.error());
  const Result<std::string> key = keys_.key_to_write(call.ctx, path);
  if (!key) return std::unexpected(key.error());
  if (flag == WriteFlag::truncate) {  // requires an existing file, but a PUT would create one
    const Result<std::string> exists = version(call.ctx, path);
    if (!exists) return std::unexpected(exists.error());
  } else if (const Result<void> free = keys_.check_new(call.ctx, path, KeyLookup::NewEntry::file); !free) {
    const bool occupied = only_new && free.error().code == ErrorCode::is_a_directory;
    return occupied ? fail_at(ErrorCode::already_exists, path) : std::unexpected(free.error());
  }
  put.key = *key;
  put.options = put_options(path);
  put.options.only_new = only_new;
  // If the store may ignore If-None-Match for this write, check first that the file does not exist.
  // A lock file skips this check: Bucket::put() tests the store's conditions, and fails if they are not enforced.
  if (only_new && put.options.may_drop_condition) {
    if (Result<void> absent = check_absent(call.ctx, path, put); !absent) return std::unexpected(absent.error());
  }
  if (!only_new && !call.ctx.expected_version.empty()) {
    const Bucket::PutResult old = bucket_.head(call.ctx, put.key);
    const Bucket::PutResult replaced = old && *old ? replace_object(bucket_, call, path, put, **old) : old;
    if (!replaced) return std::unexpected(replaced.error());
    if (!*replaced) return unexpected_version(path);
    return result_of(put.size(), **replaced);
  }
  const Bucket::PutResult written = std::move(bucket_.put_many(call, {put}).front());
  if (!written) {
    // A store that is backed by a file system rejects a PUT to the name of a directory.
    const bool occupied = only_new && written.error().code == ErrorCode::is_a_directory;
    return occupied ? fail_at(ErrorCode::already_exists, path) : std::unexpected(written.error());
  }
  if (!*written) return fail_at(ErrorCode::already_exists, path);
  return result_of(put.size(), **written);
}

std::vector<Result<WriteResult>> S3FileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  return track_flags(ctx, [&](TrackedCall& call) -> std::vector<Result<WriteResult>> {
    if (auto distinct = check_distinct(items); !distinct) {
      return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
    }
    std::vector<PathLockRequest> requests;
    std::vector<PathView> paths;
    for (const WriteItem& item : items) {
      if (!codec_.file_key(item.path) || item.path.is_root())
        return FileSystem::write_many(call.ctx, items);  // one at a time, so that only the invalid paths fail
      requests.push_back({item.path, PathLockKind::exact});
      paths.push_back(item.path);
    }
    const auto held = lock(call.ctx, requests);
    if (!held) return {items.size(), Result<WriteResult>(std::unexpected(held.error()))};
    const std::vector<Result<void>> free = keys_.check_new(call.ctx, paths, KeyLookup::NewEntry::file);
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
      results[i] = put ? Result<WriteResult>(result_of(items[i].data.size(), **put)) : std::unexpected(put.error());
    }
    return results;
  });
}

Result<WriteResult> S3FileSystem::rewrite(TrackedCall& call, PathView path, const Change& change) {
  for (int attempt = 0; attempt < kRewriteAttempts; ++attempt) {
    const Result<Bucket::Content> old = fetch(call.ctx, path, 0, 0);
    if (!old) return std::unexpected(old.error());
    Result<std::string> text = change(old->data.view());
    if (!text) return std::unexpected(std::move(text.error()));
    const Bucket::PutResult written = put_if_unchanged(call, path, *text, old->meta);
    if (!written) return std::unexpected(written.error());
    if (*written) return result_of(text->size(), **written);
  }
  return fail(ErrorCode::would_block,
              fmt::format("{}: too many conflicts with concurrent writers; retry later", path.text()));
}

FlaggedResult<void> S3FileSystem::truncate(const Context& ctx, PathView path, uint64_t size) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
    const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    const Result<WriteResult> written = rewrite(call, path, [&](std::string_view old) -> Result<std::string> {
      if (size <= old.size()) return std::string(old.substr(0, size));
      return patched(path, old, std::string_view("\0", 1), size - 1);
    });
    return drop_value(written);
  });
}

FlaggedResult<void> S3FileSystem::touch(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (path.is_root()) return fail_at(ErrorCode::is_a_directory, path);
    const Result<WriteResult> created = call.merge(write(call.ctx, path, "", 0, WriteFlag::create_new));
    if (created || created.error().code != ErrorCode::already_exists) return drop_value(created);
    const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    // Rewrite the object, because some stores keep the modification time when an object is copied onto itself.
    const Result<WriteResult> written =
        rewrite(call, path, [](std::string_view old) -> Result<std::string> { return std::string(old); });
    return drop_value(written);
  });
}

FlaggedResult<bool> S3FileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                    std::string_view replacement) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<bool> {
    const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    const Result<Bucket::Content> old = fetch(call.ctx, path, 0, 0);
    if (!old && old.error().code == ErrorCode::not_found) return false;
    if (!old) return std::unexpected(old.error());
    if (old->data.view() != expected) return false;
    const Bucket::PutResult written = put_if_unchanged(call, path, replacement, old->meta);
    if (!written && written.error().code == ErrorCode::not_found) return false;
    if (!written) return std::unexpected(written.error());
    return written->has_value();
  });
}

FlaggedResult<bool> S3FileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<bool> {
    const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    if (!is_lock_file_name(path.name())) {  // nobody replaces a lock file while its token is valid
      const Result<void> safe = protect_conditional_removal(bucket_, ctx, codec_.file_key(path).value_or(""));
      if (!safe) return std::unexpected(safe.error());
    }
    const Result<Bucket::Content> old = fetch(call.ctx, path, 0, 0);
    if (!old && old.error().code == ErrorCode::not_found) return false;
    if (!old) return std::unexpected(old.error());
    if (old->data.view() != expected) return false;
    return bucket_.remove(call, old->meta.key, old->meta.etag);
  });
}

FlaggedResult<void> S3FileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    if (auto fixed = check_fixed_mode(traits_, path, mode, kDefaultDirMode); !fixed) return fixed;
    const auto held = lock(call.ctx, {{path, PathLockKind::exact}});
    if (!held) return std::unexpected(held.error());
    const MarkerMode markers = bucket_.config().markers;
    const std::string_view body = markers == MarkerMode::nonempty ? "\n" : "";
    const Result<std::string> key = codec_.file_key(path);
    const bool is_flat = bucket_.endpoint().features.key_namespace == Namespace::flat;
    const bool has_parent = ctx.expects_parent || path.parent().is_root();
    if (ctx.expects_absent && has_parent && key && is_flat && markers != MarkerMode::none && !path.is_root()) {
      if (Result<void> listable = check_store_names(bucket_.endpoint(), ctx, *key + "/"); !listable) return listable;
      const Result<std::optional<bool>> created = bucket_.put_marker_unless_file(call, *key, body);
      if (!created) return std::unexpected(created.error());
      if (*created) return **created ? Result<void>() : fail_at(ErrorCode::already_exists, path);
    }
    const Result<PathState> state = probe(call.ctx, path);
    if (!state) return std::unexpected(state.error());
    if (!state->is_absent()) return fail_at(ErrorCode::already_exists, path);
    if (Result<void> free = keys_.check_new(call.ctx, path, KeyLookup::NewEntry::directory); !free) return free;
    if (markers == MarkerMode::none) return {};
    return drop_value(bucket_.put(call, *codec_.directory_key(path), body, {.confirm = false}));
  });
}

// Only validates `mode`, because an object can be written without its parent directories.
FlaggedResult<void> S3FileSystem::ensure_parent_dirs(const Context& /*ctx*/, PathView path, uint32_t mode) {
  return check_fixed_mode(traits_, path.parent(), mode, kDefaultDirMode);
}

FlaggedResult<void> S3FileSystem::remove(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    const auto held = lock(call.ctx, {{path, PathLockKind::subtree}});
    if (!held) return std::unexpected(held.error());
    if (Result<void> safe = protect_removal(ctx); !safe) return safe;
    const Result<PathState> state = probe(call.ctx, path);
    if (!state) return std::unexpected(state.error());
    if (state->is_absent()) return fail_at(ErrorCode::not_found, path);
    if (state->is_file() && !ctx.expected_version.empty()) {
      return remove_expected_version(bucket_, call, path, *state->object);
    }
    std::vector<ListedObject> keys;
    if (state->is_dir() && state->has_children) {
      if (!state->has_reserved) return fail_at(ErrorCode::directory_not_empty, path);
      // Internal objects (kReservedPrefix), such as those left by an interrupted move, are hidden from listings. A
      // directory that has no other children counts as empty, and they are deleted with it.
      const std::string directory = *codec_.directory_key(path);
      const Result<std::vector<ListedObject>> below = bucket_.objects_below(call.ctx, directory);
      if (!below) return std::unexpected(below.error());
      for (const ListedObject& object : *below) {
        if (object.key == directory) continue;
        if (!object.key.starts_with(directory) ||
            !is_own_object(std::string_view(object.key).substr(directory.size()))) {
          return fail_at(ErrorCode::directory_not_empty, path);
        }
        keys.push_back(object);
      }
    }
    if (state->is_dir() && !state->literal_prefixes.empty()) {
      const Result<std::vector<ListedObject>> others = literal_subtree(call.ctx, path);
      if (!others) return std::unexpected(others.error());
      for (const ListedObject& object : *others) {
        const auto is_below = [&](const std::string& dir) { return object.key != dir && object.key.starts_with(dir); };
        if (std::ranges::any_of(state->literal_prefixes, is_below))
          return fail_at(ErrorCode::directory_not_empty, path);
        if (object.key.ends_with('/')) keys.push_back(object);
      }
    }
    if (path.is_root()) return fail(ErrorCode::invalid_operation, "the root cannot be removed");
    // S3 allows a file "a" and a directory "a/" to coexist. If the file is not empty, only the file is removed. An
    // empty one counts as another marker of the directory (PathState::is_dir()), so both keys are removed.
    if (state->object) keys.push_back({state->object->key});
    if (state->marker && state->is_dir()) keys.push_back({*codec_.directory_key(path)});
    return bucket_.remove_objects(call, keys, /*only_unchanged=*/false);
  });
}

FlaggedResult<void> S3FileSystem::remove_all(const Context& ctx, PathView path) {
  return track_flags(ctx, [&](TrackedCall& call) -> FlaggedResult<void> {
    const auto held = lock(call.ctx, {{path, PathLockKind::subtree}});
    if (!held) return std::unexpected(held.error());
    if (Result<void> safe = protect_removal(ctx); !safe) return safe;
    const Result<std::string> key = codec_.directory_key(path);
    if (!key) return std::unexpected(key.error());
    // The HEAD for a file of this name runs together with the first request of the listing.
    std::optional<Result<S3Response>> responses[2];
    if (!path.is_root()) {
      const auto make_request = [&](size_t i) {
        return i == 0 ? Bucket::head_request(*codec_.file_key(path)) : Bucket::list_request(*key, false);
      };
      bucket_.send_all(call.ctx, bucket_.is_known_hierarchical() ? 1 : 2, make_request,
                       [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
    }
    Result<std::vector<ListedObject>> objects = bucket_.objects_below(call.ctx, *key, std::move(responses[1]));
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
      const Result<std::vector<ListedObject>> others = literal_subtree(call.ctx, path);
      if (!others) return std::unexpected(others.error());
      objects->insert(objects->end(), others->begin(), others->end());
      if (objects->empty()) return fail_at(ErrorCode::not_found, path);
    }
    // Other hosts hold leases on the record. That of a nested mount is deleted, or its directory would remain.
    std::erase_if(*objects, [record = epoch_key()](const ListedObject& object) { return object.key == record; });
    return bucket_.remove_objects(call, *objects, /*only_unchanged=*/false);
  });
}

}  // namespace ragfs::s3
