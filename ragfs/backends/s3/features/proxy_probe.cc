#include "ragfs/backends/s3/features/proxy_probe.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// Reads `key` before and after each of two writes, because a proxy may store only the status 404, or only the status
// 200. Returns whether a read has repeated the one before it. The contents are unique, so another process that writes
// the same key cannot cause that.
Result<bool> repeats_a_reply(const Endpoint& endpoint, RequestGroup& group, const std::string& key) {
  const auto send = [&](S3Request request) -> Result<S3Response> {
    request.key = key;
    request.is_probe = true;
    const bool is_read = request.method == "GET";
    Result<S3Response> response = group.run(std::move(request));
    if (!response || response->ok()) return response;
    // Credentials that may only write pass the test, because they never build on a read.
    const bool is_refused = response->error && response->error->code == "AccessDenied";
    if (is_read && (is_refused || response->proves_absence())) return response;
    return std::unexpected(error_of(*response, "testing the proxy with " + key, endpoint.config));
  };
  RAGFS_ASSIGN_OR_RETURN(S3Response before, send({.method = "GET"}));
  for (int write = 0; write < 2; ++write) {
    const std::string content = random_uuid();
    RAGFS_RETURN_IF_ERROR(
        send({.method = "PUT", .headers = {{"content-type", "application/octet-stream"}}, .body = content}));
    RAGFS_ASSIGN_OR_RETURN(S3Response after, send({.method = "GET"}));
    // A status that a listing has supplied, after a denial, says nothing about the replies to reads.
    const bool is_still_missing = before.http.status == 404 && after.http.status == 404;
    if (is_still_missing || (before.ok() && after.ok() && before.http.body == after.http.body)) return true;
    before = std::move(after);
  }
  return false;
}

Result<bool> serves_stored_replies(const Endpoint& endpoint, RequestGroup& group, std::string_view directory) {
  RAGFS_ASSIGN_OR_RETURN(const ProbeKey probe, choose_probe_key(group, directory, "replies"));
  Result<bool> repeats = repeats_a_reply(endpoint, group, probe.stem);
  // One repetition proves nothing, because another client may have deleted the object.
  if (repeats.value_or(false)) repeats = repeats_a_reply(endpoint, group, probe.stem);
  if (!probe.is_permanent) group.run_cleanup({.method = "DELETE", .key = probe.stem, .is_probe = true});
  return repeats;
}

std::unexpected<Error> refuse_stored_replies() {
  return fail_client_safe(ErrorCode::read_only,
                          "changes are refused, because a proxy in front of the S3 store answers reads with stored "
                          "replies, so that writes could be lost. Turn off its cache for this bucket (nginx: "
                          "proxy_cache off) or use the store's own endpoint, and then restart this process",
                          EROFS);
}

}  // namespace

bool names_caching_proxy(const HttpResponse& response) {
  constexpr std::array kHeaders = {"via", "age", "x-cache", "x-cache-status", "cf-cache-status"};
  const std::string_view server = response.header("server");
  return server.starts_with("nginx") || server.starts_with("openresty") ||
         std::ranges::any_of(kHeaders, [&](std::string_view name) { return !response.header(name).empty(); });
}

Result<void> test_current_replies(Endpoint& endpoint, RequestGroup& group, std::string_view key) {
  std::atomic<Answer>& known = endpoint.features.serves_stored_replies;
  if (known == Answer::yes) return refuse_stored_replies();
  Result<bool> is_stored = serves_stored_replies(endpoint, group, endpoint.key_base);
  const std::string_view directory = key.substr(0, key.rfind('/') + 1);
  if (is_denied(is_stored) && directory.size() > endpoint.key_base.size()) {
    is_stored = serves_stored_replies(endpoint, group, directory);
  }
  RAGFS_RETURN_IF_ERROR(is_stored);
  if (*is_stored) known = Answer::yes;
  set_if_unknown(known, Answer::no);
  if (known == Answer::yes) return refuse_stored_replies();
  return {};
}

Result<void> check_current_replies(Endpoint& endpoint, RequestGroup& group, std::string_view key) {
  const StoreFeatures& features = endpoint.features;
  const Answer known = features.serves_stored_replies;
  if (known == Answer::no || (known == Answer::unknown && !features.suspects_proxy)) return {};
  const Result<void> tested = test_current_replies(endpoint, group, key);
  return is_denied(tested) ? Result<void>() : tested;  // the store's own refusal of the change is clearer
}

}  // namespace ragfs::s3
