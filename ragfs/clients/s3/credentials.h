// CredentialSource: holds the credentials that sign S3 requests, and renews them before they expire.
//
// There is no background thread. The first caller that finds a renewal due performs it. Other callers continue with
// the old credentials, and wait only if those have expired. After a renewal has timed out, the next one ignores its
// caller's deadline and may take up to a minute.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/base/sync.h"
#include "ragfs/clients/s3/credential_fetch.h"
#include "ragfs/error.h"

namespace ragfs::s3 {

class CredentialSource {
 public:
  // Credentials that never change.
  explicit CredentialSource(Credentials given);
  // If `secret_key` follows a file, refresh() reads it again.
  CredentialSource(const std::string& key_id, const Secret& secret_key, const std::string& session_token);
  // Obtains the first credentials from `profile.origin`, such as static keys, STS or the instance metadata service.
  // `profile` is the result of reading `profile_name`. `region` selects the STS endpoint if the profile has none.
  // Errors: config, saying how to provide credentials.
  static Result<std::unique_ptr<CredentialSource>> open(const std::string& profile_name, const AwsProfile& profile,
                                                        const std::string& region, const HttpLimits& limits);

  // Returns the credentials for the next request. Errors: io or permission_denied if they have expired and cannot be
  // renewed; would_block if the deadline passes while another thread renews them.
  Result<std::shared_ptr<const Credentials>> current(Deadline deadline);
  // Renews the credentials after the store has rejected `rejected`. Returns true if the current ones are different.
  // `is_certain` is false if the response gave no reason, so the request may only have lacked a permission.
  // Unless they only read a secret file, these renewals are rate-limited, more strictly if `is_certain` is false.
  bool refresh(const Credentials& rejected, bool is_certain, Deadline deadline);

 private:
  // Times are wall-clock times, because the monotonic clock stops while a machine is suspended.
  struct State {
    std::shared_ptr<const Credentials> credentials;
    int64_t expires_ns = 0;      // 0 = never
    int64_t renew_ns = 0;        // time of the next regular renewal; 0 = never
    std::optional<Error> error;  // of the last renewal
  };

  // Fetches credentials and stores the outcome. The caller has set renewing_.
  void renew(Deadline deadline);
  static void update(State& state, Result<ExpiringCredentials> fetched);

  std::function<Result<ExpiringCredentials>(Deadline)> fetch_;  // empty for fixed credentials; set only once
  bool reads_secret_file_ = false;
  Mutex mutex_;
  CondVar renewed_;
  bool renewing_ RAGFS_GUARDED_BY(mutex_) = false;
  int64_t refreshed_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // last renewal by refresh(), for its rate limit
  State state_ RAGFS_GUARDED_BY(mutex_);               // changed under DeferFork, so a child sees no partial update
  const ForkGuard fork_guard_;
};

}  // namespace ragfs::s3
