// Reads the standard AWS settings from the environment, ~/.aws/credentials and ~/.aws/config.
//
// The source of the credentials is chosen in botocore's order, which docs/guides/s3.md lists. Nothing is fetched here;
// see credential_fetch.h.
// Thread-safety: no shared state.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/clients/s3/signature.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

// Where credentials come from. The comments on `url` and the later fields name the kinds that use the field.
struct CredentialOrigin {
  enum class Kind : uint8_t {
    keys,               // AwsProfile::credentials, which are empty if nothing is configured
    unsupported,        // SSO or a role chain
    web_identity,       // STS exchanges a token file for credentials (EKS)
    process,            // credential_process prints them
    container,          // ECS task role, EKS Pod Identity
    instance_metadata,  // EC2 instance role, through IMDSv2
  };
  Kind kind = Kind::keys;
  std::string description;   // for messages
  std::string url;           // web_identity (empty for AWS's regional STS endpoint), container, instance_metadata
  std::string token_file;    // web_identity, container; read for every request, because the token is rotated
  std::string token;         // container, if there is no token_file
  std::string role_arn;      // web_identity
  std::string session_name;  // web_identity
  std::string command;       // process
};

// A missing value is "".
struct AwsProfile {
  Credentials credentials;
  CredentialOrigin origin;
  std::string region;
  std::string endpoint;              // of S3
  bool wants_virtual_hosts = false;  // the s3 section has `addressing_style = virtual`
  std::string ca_file;
  std::string ca_dir;
  std::string http_proxy;  // HTTP_PROXY, the only proxy variable that botocore reads and libcurl does not
};

// Looks up an environment variable like getenv(): returns its value, or nullptr if it is not set.
using Environment = std::function<const char*(const char*)>;

// Checks a credential, or another value that becomes a part of each request. `name` is its variable or setting.
// Errors: config, without the value, if it has a line break. A file that was read into a variable often leaves one.
Result<void> check_no_line_break(std::string_view name, std::string_view value);

// An empty `profile` selects $AWS_PROFILE, or else "default". Errors: config if a named profile does not exist, unless
// the environment has keys or `has_keys` says that the caller has its own; also config if a key that is
// taken from the environment has a line break.
Result<AwsProfile> read_aws_profile(const std::string& profile, const Environment& environment, bool has_keys = false);

// The files that hold or select the credentials of `profile`, whether or not they exist.
std::vector<std::string> aws_secret_files(const std::string& profile, const Environment& environment);

}  // namespace ragfs::s3
