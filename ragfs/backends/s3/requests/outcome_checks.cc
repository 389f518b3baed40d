#include "ragfs/backends/s3/requests/outcome_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

// A write ID is the writer's time in microseconds, a dot and a random number, all in hexadecimal.
constexpr size_t kWriteIdBytes = 14 + 1 + 12;
constexpr size_t kMaxWriteIdsBytes = 32 * (kWriteIdBytes + 1) - 1;  // S3 allows 2 KB of user metadata

std::string_view newest_id(std::string_view ids) { return ids.substr(0, ids.find(',')); }

// The IDs that a conditional write inherits. The ETag stands for the write of another program.
const std::string& inherited_ids(const PutOptions& options) {
  return options.write_ids.empty() ? options.only_if_etag : options.write_ids;
}

std::string_view last_name(std::string_view key) { return key.substr(key.rfind('/') + 1); }

// The response that the store would have sent. `current` is empty if the object has been changed again since.
S3Response applied(const ObjectMeta& current = {}) {
  return {.status = 200, .listed = ListedObject{.mtime_ns = current.mtime_ns, .etag = current.etag}};
}

std::unexpected<Error> changed_since(std::string_view key) {
  return fail(ErrorCode::network, fmt::format("another writer has changed {} since", key));
}

// The present state of one key.
class KeyState {
 public:
  // `asked_ns`: the wall clock before the HEAD was sent.
  KeyState(const Bucket& bucket, std::string key, int64_t asked_ns, const Result<S3Response>& head)
      : object(bucket.parse_head(head)), endpoint_(bucket.endpoint()), key_(std::move(key)) {
    // The Date header has whole seconds. Assume the smallest difference between the clocks that it allows.
    const int64_t date_ns = head ? parse_http_time(head->http.header("date")) : 0;
    if (date_ns == 0) return;
    store_ahead_ns_ =
        std::max(date_ns - Clock::system().wall_ns(), std::min<int64_t>(date_ns + kNsPerSec - asked_ns, 0));
  }
  static KeyState read(const Bucket& bucket, RequestGroup& group, const std::string& key) {
    const int64_t asked_ns = Clock::system().wall_ns();
    return {bucket, key, asked_ns, group.run(Bucket::head_request(key))};
  }

  const std::string& key() const { return key_; }
  // The HEAD must have succeeded.
  bool exists() const { return object->has_value(); }

  // Whether the object, which must exist, was stored before the first attempt. No attempt has then been applied.
  bool precedes(const Attempts& attempts, RequestGroup& group) const {
    const ObjectMeta& meta = **object;
    const int64_t sent_ns = attempts.first_sent_wall_ns + store_ahead_ns_;
    if (meta.mtime_ns > sent_ns) return false;
    if (meta.mtime_ns + kNsPerSec <= sent_ns) return true;
    // Both are in the same second. The write ID has a finer time, and so have the listings of some stores.
    const std::string_view id = newest_id(meta.write_ids);
    int64_t written_us = 0;
    if (id.size() == kWriteIdBytes) std::from_chars(id.data(), id.data() + id.size(), written_us, 16);
    if (written_us > attempts.first_sent_wall_ns / 1000) return false;
    const Result<S3Response> listed = group.run(Bucket::find_request(endpoint_, key_));
    if (!listed) return false;
    const Result<ListingPage> page = parse_listing(listed->http.body);
    if (!page) return true;
    const auto found = std::ranges::find(page->objects, key_, &ListedObject::key);
    return found == page->objects.end() || found->mtime_ns + found->mtime_fraction_ns <= sent_ns;
  }

  const Result<std::optional<ObjectMeta>> object;

 private:
  const Endpoint& endpoint_;
  const std::string key_;
  int64_t store_ahead_ns_ = 0;
};

// Credentials that may only write must take the store's word that it has throttled the request.
CheckedOutcome outcome_without_reading(const KeyState& state, const Attempts& attempts) {
  if (is_denied(state.object) && attempts.were_throttled()) return NotApplied();
  return std::unexpected(state.object.error());
}

// For a write with If-Match whose ID the object does not have.
CheckedOutcome outcome_of_replacement(const std::string& key, const PutOptions& options,
                                      const std::optional<ObjectMeta>& current) {
  // If the object still has the ID of the version that was to be replaced, it has the IDs of all writes since then.
  const bool has_all_ids = current && current->write_ids.contains(newest_id(inherited_ids(options)));
  if (current && current->etag == options.only_if_etag && (has_all_ids || current->write_ids == options.write_ids)) {
    return NotApplied();
  }
  if (has_all_ids || !options.may_drop_condition) return S3Response{.status = 412};
  return changed_since(key);
}

// For a write with If-None-Match whose ID the object does not have.
CheckedOutcome outcome_of_creation(const KeyState& state, const PutOptions& options, RequestGroup& group,
                                   const Attempts& attempts) {
  if (!state.exists()) return NotApplied();
  if (!options.may_drop_condition || state.precedes(attempts, group)) return S3Response{.status = 412};
  return changed_since(state.key());  // the newer object may have replaced ours
}

// For a write that may replace any version, and whose ID the object does not have.
CheckedOutcome outcome_of_overwrite(const KeyState& state, const std::function<std::string()>& expected_etag,
                                    RequestGroup& group, const Attempts& attempts) {
  if (!state.exists() || state.precedes(attempts, group)) return NotApplied();
  const ObjectMeta& current = **state.object;
  if (lower_case_etag(current.etag) == expected_etag()) return applied(current);
  return changed_since(state.key());  // a retry could undo that later write
}

// A directory marker has no write ID, and it does not matter who has written it.
OutcomeCheck marker_check(const Bucket& bucket, std::string key) {
  return [&bucket, key = std::move(key)](RequestGroup& group, const Attempts& attempts) -> CheckedOutcome {
    if (attempts.were_throttled()) return NotApplied();
    // A hierarchical store also answers the HEAD of a marker that was never written, or was removed.
    if (bucket.is_known_hierarchical()) return NotApplied();
    const KeyState state = KeyState::read(bucket, group, key);
    if (!state.object) return outcome_without_reading(state, attempts);
    if (!state.exists()) return NotApplied();
    return applied(**state.object);
  };
}

// For a key that still exists after a DELETE. Fails unless it holds the object that was to be deleted.
Result<void> check_not_rewritten(const KeyState& state, const ListedObject& object, RequestGroup& group,
                                 const Attempts& attempts) {
  if (object.key.ends_with('/')) return {};  // a marker has no content that could be lost
  const bool has_same_etag = object.etag.empty() || object.etag == (*state.object)->etag;
  if (has_same_etag && state.precedes(attempts, group)) return {};
  return changed_since(object.key);
}

// Looks up each object. Returns whether any of them still exists, and can safely be deleted again.
Result<bool> has_undeleted(const Bucket& bucket, std::span<const ListedObject> objects, RequestGroup& group,
                           const Attempts& attempts) {
  bool has_remaining = false;
  const int64_t asked_ns = Clock::system().wall_ns();
  const auto make_request = [&](size_t i) { return Bucket::lookup_request(objects[i].key); };
  const auto on_head = [&](size_t i, const Result<S3Response>& head) -> Result<void> {
    const KeyState state(bucket, objects[i].key, asked_ns, head);
    RAGFS_RETURN_IF_ERROR(state.object);
    if (!state.exists()) return {};
    has_remaining = true;
    return check_not_rewritten(state, objects[i], group, attempts);
  };
  RAGFS_RETURN_IF_ERROR(run_requests(group, objects.size(), make_request, on_head));
  return has_remaining;
}

}  // namespace

std::string new_write_ids(const PutOptions& options) {
  std::string ids = fmt::format("{:014x}.{:012x}", Clock::system().wall_ns() / 1000, random_u64() >> 16);
  if (!options.only_if_etag.empty() && !options.is_overwrite) ids += "," + inherited_ids(options);
  return ids.substr(0, kMaxWriteIdsBytes);
}

// Lock files, the epoch record and snapshot refs do not set may_drop_condition. Their writers read them again after a
// failed condition, so a write that another one has replaced may be reported as such a failure.
OutcomeCheck write_check(const Bucket& bucket, std::string key, const PutOptions& options, std::string_view write_ids,
                         std::function<std::string()> expected_etag) {
  if (key.ends_with('/')) return marker_check(bucket, std::move(key));
  return [&bucket, key = std::move(key), options, id = std::string(newest_id(write_ids)),
          expected_etag = std::move(expected_etag)](RequestGroup& group, const Attempts& attempts) -> CheckedOutcome {
    const KeyState state = KeyState::read(bucket, group, key);
    if (!state.object) return outcome_without_reading(state, attempts);
    const std::optional<ObjectMeta>& current = *state.object;
    if (current && current->write_ids.starts_with(id)) return applied(*current);
    if (current && current->write_ids.contains(id)) return applied();  // a later write has built on ours

    // Without our ID, the write was either not applied or has been overwritten.
    if (attempts.were_rejected()) return NotApplied();
    if (options.is_overwrite || !options.is_conditional()) {
      return outcome_of_overwrite(state, expected_etag, group, attempts);
    }
    if (options.only_new) return outcome_of_creation(state, options, group, attempts);
    return outcome_of_replacement(key, options, current);
  };
}

OutcomeCheck copy_check(const Bucket& bucket, const Bucket::Copy& copy) {
  return [&bucket, &copy](RequestGroup& group, const Attempts& attempts) -> CheckedOutcome {
    if (attempts.were_rejected()) return NotApplied();
    const KeyState target = KeyState::read(bucket, group, copy.to);
    if (!target.object) return outcome_without_reading(target, attempts);
    if (!target.exists() || target.precedes(attempts, group)) return NotApplied();
    const ObjectMeta& current = **target.object;
    if (current.etag == copy.etag) return applied(current);
    // The ETag of a copy differs after a multipart upload and with some kinds of encryption, but its write IDs do not.
    const KeyState source = KeyState::read(bucket, group, copy.from);
    if (source.object && *source.object && !current.write_ids.empty() &&
        (*source.object)->write_ids == current.write_ids) {
      return applied(current);
    }
    return changed_since(copy.to);
  };
}

OutcomeCheck delete_check(const Bucket& bucket, std::span<const ListedObject> objects) {
  return [&bucket, objects](RequestGroup& group, const Attempts& attempts) -> CheckedOutcome {
    if (attempts.were_rejected()) return NotApplied();
    // A store that asks for fewer requests is spared a HEAD per key if no other writer can have intervened.
    if (objects.size() > 1 && attempts.were_throttled() && group.excludes_writers()) return NotApplied();
    RAGFS_ASSIGN_OR_RETURN(const bool has_remaining, has_undeleted(bucket, objects, group, attempts));
    if (!has_remaining) return applied();
    // If a second DELETE released the lock, the first one could arrive later and delete the next holder's file.
    // The lock of a removed tree is followed by its directory markers.
    const auto is_marker = [](const ListedObject& object) { return object.key.ends_with('/'); };
    const bool releases_lock =
        is_lock_file_name(last_name(objects.front().key)) && std::ranges::all_of(objects.subspan(1), is_marker);
    if (releases_lock && attempts.unanswered > 0) return fail(ErrorCode::network, "the lock file is left to expire");
    return NotApplied();
  };
}

}  // namespace ragfs::s3
