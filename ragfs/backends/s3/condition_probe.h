// Tests whether a store enforces the conditions of a PUT.
//
// A store or proxy that ignores If-None-Match and If-Match gives no sign of it. The probe therefore creates a hidden
// object, sends writes whose conditions are false, and deletes the object.
// Thread-safety: may be called from any thread.
#pragma once

#include <string_view>

#include "ragfs/backends/s3/bucket.h"

namespace ragfs::s3 {

// Returns whether both conditions work. Sends no request if the endpoint's StoreFeatures already have the answer. The
// probe runs in the root of the mount or, if it may not write there, beside `key`.
// Errors: those of a PUT, such as permission_denied; the answer is then still unknown.
Result<bool> supports_put_conditions(const Bucket& bucket, const Context& ctx, std::string_view key = "");

}  // namespace ragfs::s3
