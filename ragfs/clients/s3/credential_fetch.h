// Fetches temporary credentials from STS (web identity), a container endpoint, IMDSv2 or a credential_process.
//
// Error messages never contain a token or a key.
// Thread-safety: no shared state.
#pragma once

#include <cstdint>

#include "ragfs/clients/s3/aws_profile.h"
#include "ragfs/clients/s3/http_message.h"
#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

struct ExpiringCredentials {
  Credentials credentials;
  int64_t expires_ns = 0;  // since 1970-01-01 UTC; 0 if they do not expire
};

// `origin.kind` must be web_identity, container, instance_metadata or process. The first three need `origin.url`, so
// the caller must fill in the default STS endpoint. `limits` supplies the trusted CAs.
// Gives up at the deadline or after one minute, whichever comes first.
// Errors: config (the source is misconfigured or refuses the request); io and timeout (it is unavailable).
Result<ExpiringCredentials> fetch_credentials(const CredentialOrigin& origin, HttpLimits limits, Deadline deadline);

}  // namespace ragfs::s3
