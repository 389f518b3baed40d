#include "ragfs/backends/s3/features/condition_probe.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cerrno>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/intent_lock.h"

namespace ragfs::s3 {
namespace {

constexpr std::string_view kCommonLockAdvice =
    "Give all writers the same working cache.coordination.redis, or the same pathlock.provider (filesystem or cache). "
    "If only this host writes, use one user and set cache.coordination.single_host: true";

class ConditionProbe {
 public:
  ConditionProbe(Endpoint& endpoint, RequestGroup& group, std::string_view directory)
      : endpoint_(endpoint),
        group_(group),
        key_(fmt::format("{}{}probe-{}", directory, kReservedPrefix, random_uuid())) {}

  // Records the outcomes in the endpoint's StoreFeatures.
  Result<void> run(std::span<const StoreFeature> conditions) {
    Result<void> status;
    for (const StoreFeature condition : conditions) {
      if (status && !endpoint_.features.is_known(condition)) status = test(condition);
    }
    if (was_created_) group_.run_cleanup({.method = "DELETE", .key = key_});  // if this fails, a hidden object remains
    return status;
  }

 private:
  Result<void> test(StoreFeature condition) {
    // One success proves nothing, because another client may have deleted the object just before.
    for (int round = 0; round < 2; ++round) {
      RAGFS_RETURN_IF_ERROR(set_exists(condition != StoreFeature::existence_condition));
      RAGFS_ASSIGN_OR_RETURN(const bool refused, is_refused(condition));
      if (refused) {
        endpoint_.features.set_enforced(condition);
        return {};
      }
      exists_.reset();
    }
    endpoint_.features.set_missing(condition);
    return {};
  }

  Result<S3Response> checked(Result<S3Response> response) const {
    if (!response || response->ok()) return response;
    return std::unexpected(error_of(*response, "testing conditions with " + key_, endpoint_.config));
  }

  Result<S3Response> put(Pairs headers, Pairs query = {}) {
    headers.emplace_back("content-type", "application/octet-stream");
    Result<S3Response> response = group_.run(
        {.method = "PUT", .key = key_, .query = std::move(query), .headers = std::move(headers), .body = "probe"});
    was_created_ = was_created_ || (response && response->ok());
    return response;
  }

  Result<void> set_exists(bool exists) {
    if (std::exchange(exists_, exists) == exists) return {};
    return drop_value(checked(exists ? put({}) : group_.run({.method = "DELETE", .key = key_})));
  }

  Result<S3Response> upload(Pairs condition) {
    const Result<S3Response> begun = group_.run({.method = "POST", .key = key_, .query = {{"uploads", ""}}});
    if (!begun || !begun->ok()) return begun;
    RAGFS_ASSIGN_OR_RETURN(const std::string id, parse_upload_id(begun->http.body));
    const Pairs query = {{"uploadId", id}};
    Result<S3Response> response = checked(put({}, {{"partNumber", "1"}, {"uploadId", id}}));
    if (response) {
      const std::string body = make_complete_body({std::string(without_quotes(response->http.header("etag")))});
      response =
          group_.run({.method = "POST", .key = key_, .query = query, .headers = std::move(condition), .body = body});
    }
    (void)group_.run({.method = "DELETE", .key = key_, .query = query});
    return response;
  }

  Result<S3Response> send_false(StoreFeature condition) {
    const ListedObject other{.key = key_, .etag = md5_hex("other content")};
    const Pairs if_match = {{"if-match", fmt::format("\"{}\"", other.etag)}};
    const Pairs if_absent = {{"if-none-match", "*"}};
    switch (condition) {
      case StoreFeature::create_condition: return put(if_absent);
      case StoreFeature::delete_condition: return group_.run({.method = "DELETE", .key = key_, .headers = if_match});
      case StoreFeature::upload_condition: {
        const Result<S3Response> first = upload(if_absent);
        return first && first->status == 412 ? upload(if_match) : first;
      }
      case StoreFeature::batch_delete_condition: {
        const std::string body = make_delete_body({&other, 1}, /*only_unchanged=*/true);
        return group_.run({.method = "POST",
                           .query = {{"delete", ""}},
                           .headers = {{"content-md5", md5_base64(body)}},
                           .body = body});
      }
      default: return put(if_match);
    }
  }

  // Whether the store refuses a request because its condition is false.
  Result<bool> is_refused(StoreFeature condition) {
    const Result<S3Response> response = send_false(condition);
    RAGFS_RETURN_IF_ERROR(response);
    if (response->status == 412) return true;
    if (response->status == 404) return condition == StoreFeature::existence_condition;
    // A PUT without the condition has succeeded, so a 400 is taken as a rejection of the header.
    if (response->is_not_implemented() || response->status == 400) return false;
    if (!response->ok()) return std::unexpected(checked(response).error());
    return response->http.body.contains("<Code>PreconditionFailed</Code>");
  }

  Endpoint& endpoint_;
  RequestGroup& group_;
  const std::string key_;
  std::optional<bool> exists_ = false;  // unknown after an ignored condition
  bool was_created_ = false;
};

// Returns whether all `conditions` are enforced, after testing those that are not known yet.
Result<bool> enforces(const Bucket& bucket, const Context& ctx, std::initializer_list<StoreFeature> conditions,
                      std::string_view key) {
  Endpoint& endpoint = bucket.endpoint();
  const auto is_enforced = [&](StoreFeature condition) { return endpoint.features.enforces(condition); };
  const auto is_missing = [&](StoreFeature condition) { return endpoint.features.lacks(condition); };
  if (std::ranges::any_of(conditions, is_missing)) return false;
  if (std::ranges::all_of(conditions, is_enforced)) return true;
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(endpoint, ctx));
  Result<void> probed = ConditionProbe(endpoint, group, endpoint.key_base).run(conditions);
  // The credentials may allow writes only below some prefixes. In that case, probe in the directory of `key`.
  const std::string_view directory = key.substr(0, key.rfind('/') + 1);
  if (!probed && probed.error().code == ErrorCode::permission_denied && directory.size() > endpoint.key_base.size()) {
    probed = ConditionProbe(endpoint, group, directory).run(conditions);
  }
  RAGFS_RETURN_IF_ERROR(probed);
  return std::ranges::all_of(conditions, is_enforced);
}

// Returns whether a lock excludes the other writers: the path lock, or else the intent, which the call then requires.
Result<bool> exclude_writers(const Context& ctx) {
  const Result<bool> exclusive = ctx.locks.intent->make_exclusive(ctx.deadline);
  if (!exclusive) return exclusive;
  if (ctx.locks.path_expiry != nullptr) return true;
  if (*exclusive) ctx.locks.intent->require();
  return exclusive;
}

// The code is not `not_supported`, after which callers repeat an operation without its condition.
std::unexpected<Error> refuse_unsafe(std::string_view request) {
  return fail_client_safe(ErrorCode::invalid_operation,
                          fmt::format("nothing was changed, because a concurrent write could be lost: the S3 store "
                                      "ignores the conditions of {}, and its writers have no common lock. {}",
                                      request, kCommonLockAdvice),
                          ENOLCK);
}

}  // namespace

Result<bool> supports_put_conditions(const Bucket& bucket, const Context& ctx, std::string_view key) {
  return enforces(bucket, ctx, {StoreFeature::create_condition, StoreFeature::replace_condition}, key);
}

Result<std::string> describe_conditions(const Bucket& bucket, const Context& ctx) {
  constexpr std::pair<StoreFeature, std::string_view> kNames[] = {
      {StoreFeature::create_condition, "If-None-Match on PUT"},
      {StoreFeature::replace_condition, "If-Match on PUT"},
      {StoreFeature::existence_condition, "If-Match on PUT of a missing key"},
      {StoreFeature::upload_condition, "conditions on multipart uploads"},
      {StoreFeature::delete_condition, "If-Match on DELETE"},
      {StoreFeature::batch_delete_condition, "ETags in DeleteObjects"}};
  std::vector<std::string_view> enforced;
  std::vector<std::string_view> ignored;
  for (const auto& [condition, name] : kNames) {
    RAGFS_ASSIGN_OR_RETURN(const bool works, enforces(bucket, ctx, {condition}, ""));
    (works ? enforced : ignored).push_back(name);
  }
  if (enforced.empty()) enforced.emplace_back("none");
  std::string text = fmt::format("enforced: {}", fmt::join(enforced, ", "));
  if (ignored.empty()) return text;
  return fmt::format(
      "{}; ignored: {}. RAGFS locks instead; several hosts need the same cache.coordination.redis for that, or else a "
      "rename fails (in a mount, with \"No locks available\")",
      text, fmt::join(ignored, ", "));
}

Result<void> protect_removal(const Context& ctx) {
  return ctx.locks.intent == nullptr ? Result<void>() : drop_value(ctx.locks.intent->make_exclusive(ctx.deadline));
}

Result<void> protect_conditional_removal(const Bucket& bucket, const Context& ctx, std::string_view key) {
  if (ctx.locks.intent == nullptr) return {};
  // The lock comes first, because it is cheaper than the probe, and also keeps two moves of one file apart.
  if (const Result<bool> excluded = exclude_writers(ctx); !excluded || *excluded) return drop_value(excluded);
  RAGFS_ASSIGN_OR_RETURN(const bool enforced, enforces(bucket, ctx, {StoreFeature::delete_condition}, key));
  if (!enforced) return refuse_unsafe("a DELETE");
  return drop_value(enforces(bucket, ctx, {StoreFeature::batch_delete_condition}, key));  // for Bucket::remove_many()
}

Result<bool> protect_conditional_write(const Bucket& bucket, const Context& ctx, std::string_view key, uint64_t bytes) {
  if (ctx.locks.intent == nullptr) return false;
  const bool in_parts = bytes > bucket.config().part_bytes;
  Result<bool> enforced = supports_put_conditions(bucket, ctx, key);
  if (enforced && *enforced && in_parts) enforced = enforces(bucket, ctx, {StoreFeature::upload_condition}, key);
  if (enforced && *enforced) return false;
  if (!enforced && !is_denied(enforced)) return enforced;
  const Result<bool> excluded = exclude_writers(ctx);
  if (!excluded || *excluded) return excluded;
  if (!enforced) return enforced;
  return refuse_unsafe(in_parts ? "a multipart upload" : "a PUT");
}

}  // namespace ragfs::s3
