// Reads a range of an object. A store or its proxy may send the whole object or another range, and may not say so.
//
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <string>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

// Returns exactly the bytes of `range` that the object has, or nullopt if it does not exist. The offset and the size
// must not exceed 2^62. Errors: io if no response holds the range; stale_handle; those of Bucket::parse_get().
Result<std::optional<Bucket::Content>> get_range(const Bucket& bucket, const Context& ctx, const std::string& key,
                                                 const ReadRange& range);

}  // namespace ragfs::s3
