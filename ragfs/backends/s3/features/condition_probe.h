// Tests which conditions a store enforces, and replaces those that it does not by a lock.
//
// A store that ignores If-None-Match or If-Match gives no sign of it, and one that misreads the ETag seems to report a
// concurrent write. A probe therefore sends true and false conditions for a hidden object, and then deletes it.
// Thread-safety: may be called from any thread.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

// Returns whether both conditions of a PUT work. Sends no request if the endpoint's StoreFeatures already have the
// answer. The probe runs in the root of the mount or, if it may not write there, beside `key`.
// Errors: those of a PUT, such as permission_denied; the answer is then still unknown.
Result<bool> supports_put_conditions(const Bucket& bucket, const Context& ctx, std::string_view key = "");

// Finds out whether If-Match on DELETE is enforced, unless that is known or another thread is finding it out. After a
// failure it stays unknown, and a denied probe is not repeated.
void probe_delete_condition(const Bucket& bucket, const Context& ctx, std::string_view key);

// Returns how the store treats `condition`, after a probe if that is not known. It stays unknown if the probe is
// denied.
Result<Support> support_of(Endpoint& endpoint, RequestGroup& group, StoreFeature condition, std::string_view key);

// Whether `response` refuses a condition that the store may also refuse when it is true. The first refusal of each kind
// causes a probe. If that fails, the refusal stands, unless a HEAD shows that the condition is true.
// Errors: those of support_of(), only in that last case.
Result<bool> is_wrong_refusal(Endpoint& endpoint, RequestGroup& group, const S3Request& request,
                              const S3Response& response);

// Tests every condition, and returns the results and their consequence for `ragfs doctor`.
// Errors: as above; read_only if a proxy serves stored replies (proxy_probe.h).
Result<std::string> describe_conditions(const Bucket& bucket, const Context& ctx);

// The next three take the lock that an operation needs. They do nothing without a Context::locks.intent.
// Errors: those of IntentLock::make_exclusive(). The last two also return those of a probe, and invalid_operation if
// the store ignores the condition and the writers have no common lock.

// For a removal without a condition. Some stores would let a concurrent append restore the file.
Result<void> protect_removal(const Context& ctx);
// For an operation that reads objects at or below `key`, and then deletes them unless they have changed.
Result<void> protect_conditional_removal(const Bucket& bucket, const Context& ctx, std::string_view key);
// For a conditional write of `bytes` to `key`. The result says which side tests the condition.
enum class TestedBy : uint8_t { store, caller };
Result<TestedBy> protect_conditional_write(const Bucket& bucket, const Context& ctx, std::string_view key,
                                           uint64_t bytes);

// For a removal that needs the ETag of `key` as its condition, if the store gave none. Only the lock can then protect
// it, as at a store without conditions. Errors: those of IntentLock::make_exclusive(); missing_etag().
Result<void> protect_removal_without_etag(const Context& ctx, std::string_view key);

// The error for a change of `name` that would have no condition.
std::unexpected<Error> missing_etag(std::string_view name);

// The error for a file that does not match a VersionCondition.
inline std::unexpected<Error> unexpected_version(PathView path) {
  return fail(ErrorCode::stale_handle, std::string(path.text()) + ": another process has changed the file");
}

}  // namespace ragfs::s3
