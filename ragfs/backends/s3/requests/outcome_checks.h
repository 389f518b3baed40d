// Outcome checks: find out from the stored objects whether a request that got no proof of success was applied.
//
// Each function returns the S3Request::check_outcome for one kind of request. docs/internals/locks.md has the
// rules. `bucket` and the viewed arguments must outlive the request.
// Thread-safety: may be called from any thread.
#pragma once

#include <functional>
#include <span>
#include <string>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

// Returns the value of kWriteIdHeader for a new write.
std::string new_write_ids(const PutOptions& options);

// For a PUT, or the completion of an upload. `expected_etag` returns the usual ETag of the written content.
OutcomeCheck write_check(const Bucket& bucket, std::string key, const PutOptions& options, std::string_view write_ids,
                         std::function<std::string()> expected_etag);
OutcomeCheck copy_check(const Bucket& bucket, const Bucket::Copy& copy);
// For a DELETE, or a batch of them. The ETag of an object may be empty.
OutcomeCheck delete_check(const Bucket& bucket, std::span<const ListedObject> objects);

}  // namespace ragfs::s3
