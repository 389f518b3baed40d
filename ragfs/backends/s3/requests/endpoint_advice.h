// Names the mistake in a mount's endpoint that can explain a failed request.
//
// The endpoint is not refused in advance, because a gateway may really have such an address. Each function returns the
// advice for the operator, or "" if the endpoint does not explain the failure.
// Thread-safety: pure functions.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/clients/s3/http_message.h"
#include "ragfs/config.h"

namespace ragfs::s3 {

// For a request without a response. Call it only if the store has never responded to the mount.
std::string connection_advice(const HttpResponse& failure, const S3Section& section);

// For an error response. `code` is its S3 error code, or "". `is_listing` is true if the request has listed the bucket.
std::string address_advice(const HttpResponse& response, std::string_view code, bool is_listing,
                           const S3Section& section);

}  // namespace ragfs::s3
