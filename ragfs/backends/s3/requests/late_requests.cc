#include "ragfs/backends/s3/requests/late_requests.h"

#include <algorithm>

#include "ragfs/backends/s3/features/request_adapter.h"
#include "ragfs/base/hash.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/coordination/intent_lock.h"

namespace ragfs::s3 {
namespace {

// The states of the store that IntentLock::forbid() names: a key has this ETag, or one that the writer cannot predict.
// The second is forbidden together with the first, so it also tells a writer whether it must compute its ETag.
uint64_t state_with_etag(std::string_view key, std::string_view etag) { return hash64(etag, hash64(key)); }
uint64_t state_with_any_etag(std::string_view key) { return state_with_etag(key, ""); }

// Parts and markers replace no content.
bool puts_file(const S3Request& request) {
  return request.method == "PUT" && request.query.empty() && !request.key.ends_with('/');
}

}  // namespace

void keep_lock_for_late_request(const S3Request& request, const StoreFeatures& features, IntentLock& lock) {
  using enum IntentLock::Kept;
  const bool puts_marker = request.method == "PUT" && request.key.ends_with('/');
  lock.keep_until_expiry(puts_marker ? shared : as_held);
  if (!features.enforces(StoreFeature::replace_condition)) lock.refuse_deferred_wait();
  if (!puts_file(request) || has_name(request.headers, "if-none-match")) return;

  const auto if_match = std::ranges::find(request.headers, "if-match", &Pairs::value_type::first);
  if (if_match == request.headers.end()) return lock.keep_until_expiry(exclusive);
  if (!request.conditions_are_optional) return;  // with an IntentLock, only a lock file; tokens never repeat
  if (features.etag_kind == EtagKind::unknown) return lock.keep_until_expiry(exclusive);

  const std::string etag = lower_case_etag(without_quotes(if_match->second));
  if (etag == md5_hex(request.body)) return;  // it replaces only its own content
  lock.forbid(state_with_etag(request.key, etag));
  lock.forbid(state_with_any_etag(request.key));
}

Result<void> wait_for_late_replacement(const Context& ctx, std::string_view key,
                                       std::optional<std::string_view> content) {
  IntentLock* const lock = ctx.locks.intent;
  if (lock == nullptr || !lock->is_forbidden(state_with_any_etag(key))) return {};
  const std::string etag = content ? md5_hex(*content) : "";  // also empty in FIPS mode
  return lock->wait_until_allowed(state_with_etag(key, etag), ctx.deadline);
}

}  // namespace ragfs::s3
