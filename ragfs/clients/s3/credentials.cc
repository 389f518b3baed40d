#include "ragfs/clients/s3/credentials.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/s3/bucket_address.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kRenewAheadNs = 15 * 60 * kNsPerSec;  // as in botocore
// These intervals protect the origin of the credentials, such as STS, from one fetch per S3 request.
constexpr int64_t kMinRenewIntervalNs = kNsPerSec;
constexpr int64_t kRenewRetryNs = 10 * kNsPerSec;
constexpr int64_t kUncertainRefreshIntervalNs = 30 * kNsPerSec;

Result<ExpiringCredentials> complete_keys(const Result<AwsProfile>& profile) {
  RAGFS_RETURN_IF_ERROR(profile);
  if (profile->credentials.access_key_id.empty()) return fail(ErrorCode::config, "it has no keys");
  if (profile->credentials.secret_access_key.empty()) return fail(ErrorCode::config, "the secret key is missing");
  return ExpiringCredentials{profile->credentials};
}

}  // namespace

CredentialSource::CredentialSource(Credentials given)
    : state_{std::make_shared<const Credentials>(std::move(given))},
      fork_guard_([this] { abandon(&mutex_, &renewed_, &renewing_); }) {}

CredentialSource::CredentialSource(const std::string& key_id, const Secret& secret_key,
                                   const std::string& session_token)
    : CredentialSource(Credentials{key_id, secret_key.value(), session_token}) {
  if (!secret_key.follows_file()) return;
  reads_secret_file_ = true;
  fetch_ = [=](Deadline) -> Result<ExpiringCredentials> {
    return ExpiringCredentials{Credentials{key_id, secret_key.value(), session_token}};
  };
}

Result<std::unique_ptr<CredentialSource>> CredentialSource::open(const std::string& profile_name,
                                                                 const AwsProfile& profile, const std::string& region,
                                                                 const HttpLimits& limits) {
  using Kind = CredentialOrigin::Kind;
  CredentialOrigin origin = profile.origin;
  if (origin.kind == Kind::unsupported) {
    return fail(ErrorCode::config,
                fmt::format("{} needs SSO or a role chain; use another profile with credential_process = aws configure "
                            "export-credentials --profile NAME --format process",
                            origin.description));
  }
  if (origin.kind == Kind::web_identity && origin.url.empty()) {
    const std::string& sts_region = profile.region.empty() ? region : profile.region;
    origin.url = fmt::format("https://sts.{}.{}/", sts_region, aws_domain(sts_region));
  }
  auto source = std::make_unique<CredentialSource>(Credentials());
  source->reads_secret_file_ = origin.kind == Kind::keys;
  // The origin is chosen once, so that a failure never switches to another identity.
  source->fetch_ = [=](Deadline deadline) {
    Result<ExpiringCredentials> fetched =
        origin.kind == Kind::keys
            ? complete_keys(read_aws_profile(profile_name, [](const char* name) { return std::getenv(name); }))
            : fetch_credentials(origin, limits, deadline);
    if (!fetched) fetched.error().message = fmt::format("{}: {}", origin.description, fetched.error().message);
    return fetched;
  };
  Result<ExpiringCredentials> first = source->fetch_(Deadline::never());
  if (!first) {
    const bool is_unconfigured = origin.kind == Kind::keys || origin.kind == Kind::instance_metadata;
    return fail(ErrorCode::config,
                first.error().message + (is_unconfigured ? "; set access_key_id and secret_access_key, or "
                                                           "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a "
                                                           "profile or a role"
                                                         : ""));
  }
  {
    const MutexLock lock(source->mutex_);
    update(source->state_, std::move(first));
  }
  return source;
}

void CredentialSource::update(State& state, Result<ExpiringCredentials> fetched) {
  state.error.reset();
  if (fetched) {
    state.credentials = std::make_shared<const Credentials>(std::move(fetched->credentials));
    state.expires_ns = fetched->expires_ns;
  } else {
    state.error = std::move(fetched.error());
  }
  const int64_t now_ns = Clock::system().wall_ns();
  const int64_t left_ns = state.expires_ns - now_ns;
  // Renew kRenewAheadNs before the expiry, or after half of the remaining time if that is later.
  int64_t delay_ns = std::max(left_ns - kRenewAheadNs, left_ns / 2);
  if (state.error) delay_ns = std::min(delay_ns, kRenewRetryNs);
  // New credentials that seem expired are still used: the local clock may be wrong, and AWS extends the validity of
  // instance roles during its own outages.
  if (!state.error && left_ns <= 0) delay_ns = kRenewRetryNs;
  state.renew_ns = state.expires_ns == 0 ? 0 : now_ns + std::max(delay_ns, kMinRenewIntervalNs);
}

void CredentialSource::renew(Deadline deadline) {
  {
    // The origin may be slower than every caller's deadline. A fetch has its own time limit, and can be interrupted.
    const MutexLock lock(mutex_);
    if (state_.error && state_.error->code == ErrorCode::timeout) deadline = Deadline::never();
  }
  Result<ExpiringCredentials> fetched = fetch_(deadline);
  const DeferFork defer_fork;
  const MutexLock lock(mutex_);
  update(state_, std::move(fetched));
  renewing_ = false;
  renewed_.notify_all();
}

Result<std::shared_ptr<const Credentials>> CredentialSource::current(Deadline deadline) {
  for (bool has_renewed = false;; has_renewed = true) {
    bool is_valid = true;
    {
      const MutexLock lock(mutex_);
      if (state_.renew_ns == 0) return state_.credentials;
      const int64_t now_ns = Clock::system().wall_ns();
      while (renewing_ && now_ns >= state_.expires_ns) {
        if (!wait_interruptibly(renewed_, mutex_, deadline)) {
          return fail(ErrorCode::would_block, "s3: timed out waiting for new credentials");
        }
      }
      is_valid = state_.expires_ns == 0 || now_ns < state_.expires_ns;
      if (has_renewed || renewing_ || now_ns < state_.renew_ns) {
        if (is_valid || !state_.error) return state_.credentials;
        return fail(state_.error->code == ErrorCode::config ? ErrorCode::permission_denied : ErrorCode::io,
                    "s3: the credentials have expired and cannot be renewed: " + state_.error->message);
      }
      renewing_ = true;
    }
    // While the old credentials are valid, leave half of the time for the request itself.
    renew(is_valid && !deadline.is_never() ? Deadline::in_ns(deadline.remaining_ns() / 2) : deadline);
  }
}

bool CredentialSource::refresh(const Credentials& rejected, bool is_certain, Deadline deadline) {
  if (!fetch_) return false;
  const int64_t now_ns = Clock::system().wall_ns();
  {
    const MutexLock lock(mutex_);
    while (renewing_) {
      if (!wait_interruptibly(renewed_, mutex_, deadline)) return false;
    }
    if (*state_.credentials != rejected) return true;
    const int64_t interval_ns = is_certain ? kMinRenewIntervalNs : kUncertainRefreshIntervalNs;
    // The wall clock may have been set back.
    if (!reads_secret_file_ && std::abs(now_ns - refreshed_ns_) < interval_ns) return false;
    refreshed_ns_ = now_ns;
    renewing_ = true;
  }
  renew(deadline);
  const MutexLock lock(mutex_);
  return *state_.credentials != rejected;
}

}  // namespace ragfs::s3
