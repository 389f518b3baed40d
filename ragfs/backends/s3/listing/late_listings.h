// Listings that must include objects which were just written. On some stores, such as Tencent COS, a listing can lack a
// new object for a moment, although a HEAD already finds it.
//
// On other stores, these functions send only the listing, unless one of the keys is really missing.
// Thread-safety: may be called from any thread.
#pragma once

#include <string>
#include <vector>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

struct CompletedListing {
  std::vector<ListedObject> objects;  // in key order
  bool was_late = false;              // the store's first listing lacked one of `objects`
};

// Lists the objects below `prefix`, and adds each of `keys` that the listing lacks but a HEAD finds.
Result<CompletedListing> list_with_keys(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                        const std::vector<std::string>& keys);

// Like list_with_keys(), but repeats the listing until it shows all those objects itself.
// Errors: also io, if that takes longer than S3Config::stall_timeout_ms.
Result<CompletedListing> wait_until_listed(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                           const std::vector<std::string>& keys);

}  // namespace ragfs::s3
