// Finds the AWS credentials that sign S3 requests.
//
// The sources are, in order: explicit credentials; AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN; a
// profile in ~/.aws/credentials and ~/.aws/config. AWS_SHARED_CREDENTIALS_FILE and AWS_CONFIG_FILE override these
// paths. EC2 instance roles are not supported; an external program can write temporary credentials to the profile
// instead.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

// Settings from the environment and the AWS files. A missing value is "".
struct AwsProfile {
  Credentials credentials;
  std::string region;
  std::string endpoint;
  std::string source;  // origin of the credentials, for messages
};

using Environment = std::function<const char*(const char*)>;

// An empty `profile` selects $AWS_PROFILE, or else "default". Errors: config if a named profile does not exist.
Result<AwsProfile> read_aws_profile(const std::string& profile, const Environment& environment);

class CredentialSource {
 public:
  explicit CredentialSource(Credentials given);
  // Starts with `initial`. refresh() reloads `profile` from the environment and the files.
  CredentialSource(std::string profile, Credentials initial);

  std::shared_ptr<const Credentials> current() const;
  // Reloads the credentials after the server has rejected `rejected`. Returns true if the current ones are different.
  bool refresh(const Credentials& rejected);

 private:
  const bool fixed_;
  const std::string profile_;
  mutable Mutex mutex_;
  std::shared_ptr<const Credentials> current_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::s3
