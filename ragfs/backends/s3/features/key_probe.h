// Tests whether the store keeps an unusual key as it is given. Some stores accept such a key, but then store it under
// another name or never list it.
//
// Each test writes a hidden object and looks for it in a listing, once per mount, when the first such key is used. A
// backslash is refused unless its test succeeds, so no security check depends on recognizing the store. The other tests
// are omitted if they are denied.
// Thread-safety: may be called from any thread.
#pragma once

#include <string>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

// The key for the objects of one probe. Listings hide it, also with a suffix.
struct ProbeKey {
  std::string stem;
  bool is_permanent = false;  // the objects cannot be deleted, so other probes use them too
};

// Returns an unused key in `directory`. If a DELETE is refused there, returns a fixed key for each `test`, so that the
// objects do not accumulate. Errors: those of a request without a response.
Result<ProbeKey> choose_probe_key(RequestGroup& group, std::string_view directory, std::string_view test);

// These fail with invalid_path if the store has the defect, and with the errors of their requests.

// SeaweedFS reads a backslash as a slash, so `request` would reach another path, possibly of another tenant.
Result<void> check_backslashes(Endpoint& endpoint, RequestGroup& group, const S3Request& request);
// SeaweedFS hides the directories ".uploads" and "*.versions". MinIO turns the file "x__XLDIR__" into the directory x.
Result<void> check_store_names(Endpoint& endpoint, const Context& ctx, const std::string& key);
// With versioning, MinIO lists no keys below the deleted file `key`, as long as it has old versions.
Result<void> check_below_deleted_file(Endpoint& endpoint, const Context& ctx, const std::string& key);

// Whether the store lists a directory marker with this content. rclone stores "dir/" as the file "dir", which then
// blocks every key below it. Errors: those of the requests.
Result<bool> keeps_markers(const Bucket& bucket, const Context& ctx, std::string_view content);

// Whether listings are in byte order across pages, and can start after any key. Only then does a part of a listing
// prove that a key is absent. A sorted page is no evidence: rclone sorts by time, which often gives the same order.
// Returns false if the test fails, as with read-only credentials. A call after a growing pause tests again.
bool sorts_keys(const Bucket& bucket, const Context& ctx);

// Whether a mount whose prefix starts with a slash must keep it in its keys, as upstream does. It must not if the store
// removes or rejects the slash, or if only the prefix without it has objects. A mount whose probe was denied
// writes those.
// Errors: those of the requests. A guess could hide the mount's files.
Result<bool> keeps_leading_slash(const Bucket& bucket, const Context& ctx);

}  // namespace ragfs::s3
