#include "ragfs/backends/s3/features/condition_probe.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cerrno>

#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/backends/s3/features/proxy_probe.h"
#include "ragfs/backends/s3/features/request_adapter.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/coordination/intent_lock.h"

namespace ragfs::s3 {
namespace {

constexpr std::string_view kCommonLockAdvice =
    "Give all writers the same working cache.coordination.redis, or the same pathlock.provider (filesystem or cache). "
    "If only this host writes, use one user and set cache.coordination.single_host: true";

// One surprise proves nothing: another client may have deleted the object, or a retry may have met its first attempt.
constexpr int kProbeRounds = 2;
constexpr std::string_view kProbeContent = "probe";

class ConditionProbe {
 public:
  ConditionProbe(Endpoint& endpoint, RequestGroup& group, ProbeKey key)
      : endpoint_(endpoint), group_(group), key_(std::move(key.stem)), is_permanent_(key.is_permanent) {}
  ConditionProbe(const ConditionProbe&) = delete;
  ConditionProbe& operator=(const ConditionProbe&) = delete;
  ~ConditionProbe() { remove_object(); }

  // Records the outcomes in the endpoint's StoreFeatures.
  Result<void> run(std::span<const StoreFeature> conditions) {
    StoreFeatures& features = endpoint_.features;
    const bool tests_replies = features.serves_stored_replies == Answer::unknown && !is_permanent_;
    // A proxy that stores the status 404 will then hide the object from the probe's read.
    if (tests_replies && features.suspects_proxy) RAGFS_RETURN_IF_ERROR(send({.method = "GET"}));
    for (const StoreFeature condition : conditions) {
      if (features.is_known(condition)) continue;
      RAGFS_ASSIGN_OR_RETURN(const Support found, test(condition));
      features.set_support(condition, found);
    }
    if (tests_replies && was_read_) read_after_removal();
    return {};
  }

 private:
  enum class Object : uint8_t { absent, present, unknown };
  enum class Quotes : uint8_t { with, without };
  enum class Reply : uint8_t { accepted, condition_failed, key_missing, unsupported };

  // If the DELETE fails, a hidden object remains.
  void remove_object() {
    if (!std::exchange(was_created_, false) || is_permanent_) return;
    group_.run_cleanup({.method = "DELETE", .key = key_, .is_probe = true});
  }

  // One further read usually shows that no proxy serves stored replies. Otherwise proxy_probe.h decides.
  void read_after_removal() {
    remove_object();
    const Result<S3Response> read = send({.method = "GET"});
    if (read && read->proves_absence()) {
      set_if_unknown(endpoint_.features.serves_stored_replies, Answer::no);
    } else {
      endpoint_.features.suspects_proxy = true;
    }
  }

  Result<Support> test(StoreFeature condition) {
    for (int round = 0; round < kProbeRounds; ++round) {
      for (const Quotes quotes : {Quotes::with, Quotes::without}) {
        if (quotes == Quotes::without && !uses_if_match(condition)) continue;
        RAGFS_ASSIGN_OR_RETURN(const Reply reply, send_true(condition, quotes));
        if (reply == Reply::accepted) return test_false(condition, quotes);
        if (reply != Reply::unsupported) object_ = Object::unknown;
      }
    }
    RAGFS_RETURN_IF_ERROR(make(Object::present));  // the condition is at fault only if a plain PUT works
    return Support::rejected;
  }

  Result<Support> test_false(StoreFeature condition, Quotes quotes) {
    const Object needed = condition == StoreFeature::existence_condition ? Object::absent : Object::present;
    for (int round = 0; round < kProbeRounds; ++round) {
      RAGFS_RETURN_IF_ERROR(make(needed));
      RAGFS_ASSIGN_OR_RETURN(const Reply reply, send_false(condition, quotes));
      const bool is_refused =
          reply == Reply::condition_failed || (reply == Reply::key_missing && needed == Object::absent);
      if (is_refused) return quotes == Quotes::with ? Support::enforced : Support::enforced_unquoted;
      object_ = Object::unknown;
    }
    return Support::ignored;
  }

  static bool uses_if_none_match(StoreFeature condition) {
    return condition == StoreFeature::create_condition || condition == StoreFeature::upload_condition;
  }
  static bool uses_if_match(StoreFeature condition) {
    return condition != StoreFeature::create_condition && condition != StoreFeature::batch_delete_condition;
  }

  Result<Reply> send_true(StoreFeature condition, Quotes quotes) {
    if (uses_if_none_match(condition)) {
      RAGFS_ASSIGN_OR_RETURN(const Reply reply, is_permanent_ ? create_once(condition) : create(condition));
      if (reply != Reply::accepted || !uses_if_match(condition)) return reply;
    }
    RAGFS_RETURN_IF_ERROR(make(Object::present));
    // Real conditions use the ETag of a read, which a proxy may have changed. Some credentials may only write.
    RAGFS_ASSIGN_OR_RETURN(const S3Response read, send({.method = "GET"}));
    was_read_ = was_read_ || read.ok();
    return send_if_etag(condition, read.ok() ? without_quotes(read.http.header("etag")) : written_etag_, quotes);
  }

  Result<Reply> create(StoreFeature condition) {
    RAGFS_RETURN_IF_ERROR(make(Object::absent));
    return send_if_absent(condition);
  }

  // Uses a key that is never written without `condition`. If it exists, the store has accepted an earlier probe.
  Result<Reply> create_once(StoreFeature condition) {
    const char* const suffix = condition == StoreFeature::upload_condition ? "-uploaded" : "-created";
    ConditionProbe once(endpoint_, group_, {.stem = key_ + suffix, .is_permanent = true});
    RAGFS_ASSIGN_OR_RETURN(const Reply reply, once.send_if_absent(condition));
    if (reply != Reply::condition_failed) return reply;
    RAGFS_ASSIGN_OR_RETURN(const S3Response found, once.send({.method = "HEAD"}));
    if (found.status == 404) return reply;
    if (found.status != 403) RAGFS_RETURN_IF_ERROR(checked(found));  // some credentials may only write
    return Reply::accepted;
  }

  Result<Reply> send_false(StoreFeature condition, Quotes quotes) {
    if (uses_if_none_match(condition)) {
      RAGFS_ASSIGN_OR_RETURN(const Reply reply, send_if_absent(condition));
      if (reply != Reply::condition_failed || !uses_if_match(condition)) return reply;
    }
    return send_if_etag(condition, "0123456789abcdef0123456789abcdef", quotes);
  }

  Result<Reply> send_if_absent(StoreFeature condition) {
    const Pairs headers = {{"if-none-match", "*"}};
    return classify(condition == StoreFeature::upload_condition ? upload(headers) : put(headers), Object::present);
  }

  Result<Reply> send_if_etag(StoreFeature condition, std::string_view etag, Quotes quotes) {
    if (etag.empty()) return Reply::unsupported;
    const Pairs headers = {{"if-match", quotes == Quotes::with ? fmt::format("\"{}\"", etag) : std::string(etag)}};
    switch (condition) {
      case StoreFeature::upload_condition: return classify(upload(headers), Object::present);
      case StoreFeature::delete_condition:
        return classify(send({.method = "DELETE", .headers = headers}), Object::absent);
      case StoreFeature::batch_delete_condition: return classify(delete_in_batch(etag), Object::absent);
      default: return classify(put(headers), Object::present);
    }
  }

  Result<Reply> classify(const Result<S3Response>& response, Object if_accepted) {
    RAGFS_RETURN_IF_ERROR(response);
    const std::string& body = response->http.body;  // uploads and batches report errors with the status 200
    if (response->status == 412 || body.contains("<Code>PreconditionFailed</Code>")) return Reply::condition_failed;
    if (response->proves_absence()) return Reply::key_missing;
    if (response->is_not_implemented() || response->is_bad_request() || response->status == 404)
      return Reply::unsupported;
    RAGFS_RETURN_IF_ERROR(checked(response));
    if (body.contains("<Error>")) return Reply::unsupported;
    object_ = if_accepted;
    return Reply::accepted;
  }

  Result<void> make(Object wanted) {
    if (std::exchange(object_, wanted) == wanted) return {};
    if (wanted == Object::present) return drop_value(checked(put({})));
    const Result<S3Response> response = send({.method = "DELETE"});
    if (response && response->proves_absence()) return {};
    return drop_value(checked(response));
  }

  Result<S3Response> checked(Result<S3Response> response) const {
    if (!response || response->ok()) return response;
    return std::unexpected(error_of(*response, "testing conditions with " + key_, endpoint_.config));
  }

  Result<S3Response> send(S3Request request) {
    request.key = key_;
    request.is_probe = true;
    return group_.run(std::move(request));
  }

  Result<S3Response> put(Pairs headers, Pairs query = {}) {
    headers.emplace_back("content-type", "application/octet-stream");
    const bool is_part = !query.empty();
    Result<S3Response> response =
        send({.method = "PUT", .query = std::move(query), .headers = std::move(headers), .body = kProbeContent});
    if (!response || !response->ok()) return response;
    was_created_ = true;
    written_etag_ = without_quotes(response->http.header("etag"));
    if (!is_part && !written_etag_.empty()) classify_etag();
    return response;
  }

  // Each PUT of a probe has the same content.
  void classify_etag() {
    if (first_etag_.empty()) first_etag_ = written_etag_;
    if (written_etag_ == md5_hex(kProbeContent)) {
      endpoint_.features.etag_kind = EtagKind::md5;
    } else if (lower_case_etag(written_etag_) == md5_hex(kProbeContent)) {
      endpoint_.features.etag_kind = EtagKind::upper_case_md5;
    } else if (written_etag_ != first_etag_) {
      endpoint_.features.etag_kind = EtagKind::unique;
    }
  }

  Result<S3Response> upload(const Pairs& condition) {
    const Result<S3Response> begun = send({.method = "POST", .query = {{"uploads", ""}}});
    if (!begun || !begun->ok()) return begun;
    RAGFS_ASSIGN_OR_RETURN(const std::string id, parse_upload_id(begun->http.body));
    const Pairs query = {{"uploadId", id}};
    Result<S3Response> response = checked(put({}, {{"partNumber", "1"}, {"uploadId", id}}));
    if (response) {
      const std::string body = make_complete_body({written_etag_});
      response = send({.method = "POST", .query = query, .headers = condition, .body = body});
    }
    if (response) written_etag_ = parse_stored(response->http.body).value_or(StoredObject()).etag;
    (void)send({.method = "DELETE", .query = query});
    return response;
  }

  Result<S3Response> delete_in_batch(std::string_view etag) {
    const ListedObject object{.key = key_, .etag = std::string(etag)};
    const std::string body = make_delete_body({&object, 1}, /*only_unchanged=*/true);
    return group_.run({.method = "POST", .query = {{"delete", ""}}, .body = body, .is_probe = true});
  }

  Endpoint& endpoint_;
  RequestGroup& group_;
  const std::string key_;
  const bool is_permanent_;
  Object object_ = is_permanent_ ? Object::unknown : Object::absent;
  std::string written_etag_;
  std::string first_etag_;
  bool was_created_ = false;
  bool was_read_ = false;
};

Result<void> probe_conditions(Endpoint& endpoint, RequestGroup& group, std::initializer_list<StoreFeature> conditions,
                              std::string_view key) {
  const auto probe_in = [&](std::string_view directory) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(ProbeKey probe, choose_probe_key(group, directory, "conditions"));
    return ConditionProbe(endpoint, group, std::move(probe)).run(conditions);
  };
  const Result<void> probed = probe_in(endpoint.key_base);
  if (probed || probed.error().code != ErrorCode::permission_denied) return probed;
  // The credentials may allow writes only below some prefixes. In that case, probe in the directory of `key`.
  const std::string_view directory = key.substr(0, key.rfind('/') + 1);
  if (directory.size() <= endpoint.key_base.size()) return probed;
  return probe_in(directory);
}

// Whether a HEAD shows that the condition of `request` is true.
bool is_condition_true(RequestGroup& group, const S3Request& request) {
  const Result<S3Response> found = group.run({.method = "HEAD", .key = request.key});
  if (!found) return false;
  const auto if_match = std::ranges::find(request.headers, "if-match", &Pairs::value_type::first);
  if (if_match == request.headers.end()) return found->status == 404;
  return found->ok() && without_quotes(found->http.header("etag")) == without_quotes(if_match->second);
}

// Returns whether all `conditions` are enforced, after testing those that are not known yet.
Result<bool> enforces(const Bucket& bucket, const Context& ctx, std::initializer_list<StoreFeature> conditions,
                      std::string_view key) {
  Endpoint& endpoint = bucket.endpoint();
  const auto is_enforced = [&](StoreFeature condition) { return endpoint.features.enforces(condition); };
  const auto is_missing = [&](StoreFeature condition) { return endpoint.features.lacks(condition); };
  if (std::ranges::any_of(conditions, is_missing)) return false;
  if (std::ranges::all_of(conditions, is_enforced)) return true;
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(endpoint, ctx));
  RAGFS_RETURN_IF_ERROR(probe_conditions(endpoint, group, conditions, key));
  return std::ranges::all_of(conditions, is_enforced);
}

// Relies on the path lock, or else on the intent, which the call then requires.
Result<Excluded> exclude_writers(const Context& ctx) {
  RAGFS_ASSIGN_OR_RETURN(const Excluded excluded, ctx.locks.intent->make_exclusive(ctx.deadline));
  if (ctx.locks.path_expiry != nullptr) return Excluded::all_writers;
  if (excluded == Excluded::all_writers) ctx.locks.intent->require();
  return excluded;
}

// The code is not `not_supported`, after which callers repeat an operation without its condition.
std::unexpected<Error> refuse_unsafe(std::string_view request) {
  return fail_client_safe(ErrorCode::invalid_operation,
                          fmt::format("nothing was changed, because a concurrent write could be lost: the S3 store "
                                      "does not enforce the conditions of {}, and its writers have no common lock. {}",
                                      request, kCommonLockAdvice),
                          ENOLCK);
}

}  // namespace

Result<bool> supports_put_conditions(const Bucket& bucket, const Context& ctx, std::string_view key) {
  return enforces(bucket, ctx, {StoreFeature::create_condition, StoreFeature::replace_condition}, key);
}

void probe_delete_condition(const Bucket& bucket, const Context& ctx, std::string_view key) {
  std::atomic<bool>& probed = bucket.endpoint().features.delete_condition_probed;
  if (probed.exchange(true)) return;
  const Result<bool> enforced = enforces(bucket, ctx, {StoreFeature::delete_condition}, key);
  if (!enforced && !is_denied(enforced)) probed = false;
}

Result<Support> support_of(Endpoint& endpoint, RequestGroup& group, StoreFeature condition, std::string_view key) {
  if (endpoint.features.is_known(condition)) return endpoint.features.support(condition);
  const Result<void> probed = probe_conditions(endpoint, group, {condition}, key);
  if (!is_denied(probed)) RAGFS_RETURN_IF_ERROR(probed);
  return endpoint.features.support(condition);
}

Result<bool> is_wrong_refusal(Endpoint& endpoint, RequestGroup& group, const S3Request& request,
                              const S3Response& response) {
  if (response.http.status != 412 && response.http.status != 400) return false;
  const std::optional<StoreFeature> condition = condition_of(request);
  if (!condition || request.is_probe) return false;
  const Result<Support> support = support_of(endpoint, group, *condition, request.key);
  if (support) return *support == Support::rejected || *support == Support::enforced_unquoted;
  if (is_condition_true(group, request)) return std::unexpected(support.error());
  return false;
}

Result<std::string> describe_conditions(const Bucket& bucket, const Context& ctx) {
  constexpr std::pair<StoreFeature, std::string_view> kNames[] = {
      {StoreFeature::create_condition, "If-None-Match on PUT"},
      {StoreFeature::replace_condition, "If-Match on PUT"},
      {StoreFeature::existence_condition, "If-Match on PUT of a missing key"},
      {StoreFeature::upload_condition, "conditions on multipart uploads"},
      {StoreFeature::delete_condition, "If-Match on DELETE"},
      {StoreFeature::batch_delete_condition, "ETags in DeleteObjects"}};
  {  // the probes below need a group of their own
    RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(bucket.endpoint(), ctx));
    RAGFS_RETURN_IF_ERROR(test_current_replies(bucket.endpoint(), group, /*key=*/""));
  }
  std::vector<std::string> enforced;
  std::vector<std::string_view> ignored;
  std::vector<std::string_view> rejected;
  for (const auto& [condition, name] : kNames) {
    RAGFS_RETURN_IF_ERROR(enforces(bucket, ctx, {condition}, ""));
    switch (bucket.endpoint().features.support(condition)) {
      case Support::enforced: enforced.emplace_back(name); break;
      case Support::enforced_unquoted: enforced.push_back(fmt::format("{} (ETag without quotes)", name)); break;
      case Support::ignored: ignored.push_back(name); break;
      case Support::rejected: rejected.push_back(name); break;
      case Support::unknown: return fail(ErrorCode::internal, "a probe had no result");
    }
  }
  if (enforced.empty()) enforced.emplace_back("none");
  std::string text = fmt::format("enforced: {}", fmt::join(enforced, ", "));
  if (ignored.empty() && rejected.empty()) return text;
  if (!ignored.empty()) text += fmt::format("; ignored: {}", fmt::join(ignored, ", "));
  if (!rejected.empty()) text += fmt::format("; rejected even if true: {}", fmt::join(rejected, ", "));
  return text +
         ". RAGFS locks instead; several hosts need the same cache.coordination.redis for that, or else a "
         "rename fails (in a mount, with \"No locks available\")";
}

Result<void> protect_removal(const Context& ctx) {
  return ctx.locks.intent == nullptr ? Result<void>() : drop_value(ctx.locks.intent->make_exclusive(ctx.deadline));
}

Result<void> protect_conditional_removal(const Bucket& bucket, const Context& ctx, std::string_view key) {
  if (ctx.locks.intent == nullptr) return {};
  // The lock comes first, because it is cheaper than the probe, and also keeps two moves of one file apart.
  RAGFS_ASSIGN_OR_RETURN(const Excluded excluded, exclude_writers(ctx));
  if (excluded == Excluded::all_writers) return {};
  RAGFS_ASSIGN_OR_RETURN(const bool enforced, enforces(bucket, ctx, {StoreFeature::delete_condition}, key));
  if (!enforced) return refuse_unsafe("a DELETE");
  return drop_value(enforces(bucket, ctx, {StoreFeature::batch_delete_condition}, key));  // for Bucket::remove_many()
}

Result<void> protect_removal_without_etag(const Context& ctx, std::string_view key) {
  if (ctx.locks.intent == nullptr) return {};
  RAGFS_ASSIGN_OR_RETURN(const Excluded excluded, exclude_writers(ctx));
  if (excluded == Excluded::all_writers) return {};
  return missing_etag(key);
}

std::unexpected<Error> missing_etag(std::string_view name) {
  return fail(ErrorCode::io, fmt::format("{} was not changed: S3 sent no ETag; check that no proxy removes it", name));
}

Result<TestedBy> protect_conditional_write(const Bucket& bucket, const Context& ctx, std::string_view key,
                                           uint64_t bytes) {
  if (ctx.locks.intent == nullptr) return TestedBy::store;
  const bool in_parts = bytes > bucket.config().part_bytes;
  Result<bool> enforced = supports_put_conditions(bucket, ctx, key);
  if (enforced && *enforced && in_parts) enforced = enforces(bucket, ctx, {StoreFeature::upload_condition}, key);
  if (enforced && *enforced) return TestedBy::store;
  if (!is_denied(enforced)) RAGFS_RETURN_IF_ERROR(enforced);
  RAGFS_ASSIGN_OR_RETURN(const Excluded excluded, exclude_writers(ctx));
  if (excluded == Excluded::all_writers) return TestedBy::caller;
  RAGFS_RETURN_IF_ERROR(enforced);
  return refuse_unsafe(in_parts ? "a multipart upload" : "a PUT");
}

}  // namespace ragfs::s3
