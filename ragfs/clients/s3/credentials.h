// CredentialSource: the keys that requests are signed with, and where they come from.
//
// In this order: given ones; AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN; the profile in the files
// that AWS_SHARED_CREDENTIALS_FILE and AWS_CONFIG_FILE name, or ~/.aws/credentials and ~/.aws/config. Not for: what a
// machine of AWS gets over the network (instance roles): let a program that can write the profile file.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/clients/s3/signature.h"
#include "ragfs/error.h"
#include "ragfs/base/sync.h"

namespace ragfs::s3 {

// What the environment and the files say; each "" where they say nothing.
struct AwsProfile {
  Credentials credentials;
  std::string region;
  std::string endpoint;
  std::string source;  // for messages: "AWS_ACCESS_KEY_ID", "profile default of /root/.aws/credentials"
};

using Environment = std::function<const char*(const char*)>;

// `profile`: "" = $AWS_PROFILE or "default". Errors: config when a named profile is nowhere.
Result<AwsProfile> read_aws_profile(const std::string& profile, const Environment& environment);

class CredentialSource {
 public:
  // Credentials that do not change.
  explicit CredentialSource(Credentials given);
  // Those of the environment and the files, read again by refresh().
  CredentialSource(std::string profile, Credentials first);

  std::shared_ptr<const Credentials> current() const;
  // After a store refused `refused` (expired, unknown): looks whether there are others by now. True when there are.
  bool refresh(const Credentials& refused);

 private:
  const bool fixed_;
  const std::string profile_;
  mutable Mutex mutex_;
  std::shared_ptr<const Credentials> current_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::s3
