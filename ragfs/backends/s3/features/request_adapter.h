// Adapts a request to what is known about the store, so that callers can build every request as AWS expects it.
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <string_view>

#include "ragfs/backends/s3/requests/request_group.h"

namespace ragfs::s3 {

bool has_name(const Pairs& pairs, std::string_view name);

// Returns the condition in the headers of a mutation.
std::optional<StoreFeature> condition_of(const S3Request& request);

// Removes the optional parts that the store lacks, and writes an ETag as the store needs it.
// Returns whether the request has changed.
bool adapt_request(const StoreFeatures& features, S3Request& request);

// Records an optional part of `request` as missing, if `response` shows that. Returns whether it does.
bool detect_missing_part(StoreFeatures& features, const S3Request& request, const S3Response& response);

}  // namespace ragfs::s3
