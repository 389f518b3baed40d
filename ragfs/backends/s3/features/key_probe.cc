#include "ragfs/backends/s3/features/key_probe.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

Result<S3Response> run_key_probe(const Endpoint& endpoint, RequestGroup& group, S3Request request) {
  request.is_probe = true;
  Result<S3Response> response = group.run(std::move(request));
  if (response && !response->ok()) return std::unexpected(error_of(*response, "test of a name", endpoint.config));
  return response;
}

Result<S3Response> put_probe(const Endpoint& endpoint, RequestGroup& group, const std::string& key,
                             std::string_view content = "probe") {
  const Pairs headers = {{"content-type", "application/octet-stream"}};
  return run_key_probe(endpoint, group, {.method = "PUT", .key = key, .headers = headers, .body = content});
}

// Returns the first page of the listing that has entries.
Result<ListingPage> first_entries(const Endpoint& endpoint, RequestGroup& group, const S3Request& listing) {
  constexpr int kMaxEmptyPages = 100;
  S3Request request = listing;
  for (int i = 0; i < kMaxEmptyPages; ++i) {
    RAGFS_ASSIGN_OR_RETURN(const S3Response response, run_key_probe(endpoint, group, request));
    RAGFS_ASSIGN_OR_RETURN(ListingPage page, parse_listing(response.http.body));
    if (!page.objects.empty() || !page.prefixes.empty() || page.next.empty()) return page;
    request = listing;
    Bucket::continue_after(page, request);
  }
  return fail(ErrorCode::invalid_data, "s3 listing: the store returns only empty pages");
}

// Whether one of the first entries of the listing of `prefix` starts with `wanted`.
Result<bool> lists_entry(const Endpoint& endpoint, RequestGroup& group, const std::string& prefix, bool by_directory,
                         const std::string& wanted) {
  RAGFS_ASSIGN_OR_RETURN(const ListingPage page,
                         first_entries(endpoint, group, Bucket::list_request(prefix, by_directory)));
  const auto is_wanted = [&](const std::string& key) { return key.starts_with(wanted); };
  return std::ranges::any_of(page.prefixes, is_wanted) ||
         std::ranges::any_of(page.objects, is_wanted, &ListedObject::key);
}

// Whether the store lists a new key in `directory` that ends with `suffix`. Remembers the answer in `known`.
Result<bool> keeps_key(const Endpoint& endpoint, RequestGroup& group, std::atomic<Answer>& known,
                       const std::string& directory, std::string_view suffix, std::string_view content = "probe") {
  if (known != Answer::unknown) return known == Answer::yes;
  RAGFS_ASSIGN_OR_RETURN(const ProbeKey probe, choose_probe_key(group, directory, suffix));
  const std::string& stem = probe.stem;
  const std::string key = stem + std::string(suffix);
  RAGFS_RETURN_IF_ERROR(put_probe(endpoint, group, key, content));
  Result<bool> listed = lists_entry(endpoint, group, stem, /*by_directory=*/false, key);
  // If the DELETE fails, a hidden object remains.
  if (!probe.is_permanent) (void)run_key_probe(endpoint, group, {.method = "DELETE", .key = key});
  if (listed) known = *listed ? Answer::yes : Answer::no;
  return listed;
}

Result<void> check_listable(Endpoint& endpoint, const Context& ctx, std::atomic<Answer>& known,
                            const std::string& directory, std::string_view suffix, std::string refusal) {
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(endpoint, ctx));
  const Result<bool> kept = keeps_key(endpoint, group, known, directory, suffix);
  if (!kept && !is_denied(kept)) return std::unexpected(kept.error());
  return kept.value_or(true) ? Result<void>() : fail_client_safe(ErrorCode::invalid_path, std::move(refusal));
}

// Whether `request` lists the first of `keys`. A store may choose the length of the page.
Result<bool> lists_in_order(const Endpoint& endpoint, RequestGroup& group, const S3Request& request,
                            std::span<const std::string> keys) {
  RAGFS_ASSIGN_OR_RETURN(const ListingPage page, first_entries(endpoint, group, request));
  if (page.objects.size() < 2 || page.objects.size() > keys.size()) return false;
  return std::ranges::equal(page.objects, keys.first(page.objects.size()), {}, &ListedObject::key);
}

// Appends the keys that the caller must delete to `written`.
Result<bool> lists_new_keys_in_order(const Endpoint& endpoint, RequestGroup& group, std::vector<std::string>& written) {
  RAGFS_ASSIGN_OR_RETURN(const ProbeKey probe, choose_probe_key(group, endpoint.key_base, "order"));
  const std::string& stem = probe.stem;
  // Sorting these by time, by directory or without case gives another order.
  const std::vector<std::string> keys = {stem + "-a", stem + "/a", stem + "B", stem + "a"};
  for (const size_t i : {2U, 0U, 3U, 1U}) {
    RAGFS_RETURN_IF_ERROR(put_probe(endpoint, group, keys[i]));
    if (!probe.is_permanent) written.push_back(keys[i]);
  }
  const S3Request first_half = Bucket::list_request(stem, /*by_directory=*/false, 2);
  RAGFS_ASSIGN_OR_RETURN(const bool starts_in_order, lists_in_order(endpoint, group, first_half, keys));
  if (!starts_in_order) return false;
  S3Request after_missing_key = Bucket::list_request(stem, /*by_directory=*/false);
  after_missing_key.query.emplace_back("start-after", stem + "-b");
  return lists_in_order(endpoint, group, after_missing_key, std::span(keys).subspan(1));
}

// Without a pause, each listing would wait for a store that cannot be written.
void postpone_order_probe(StoreFeatures& features, bool was_denied) {
  constexpr int64_t kFirstPauseMs = 1'000;
  constexpr int64_t kMaxPauseMs = 3'600'000;
  if (!Deadline::at_ns(features.order_probe_due_ns).expired()) return;  // concurrent failures count once
  const int64_t pause_ms =
      was_denied ? kMaxPauseMs : std::clamp(features.order_probe_pause_ms * 2, kFirstPauseMs, kMaxPauseMs);
  features.order_probe_pause_ms = pause_ms;
  features.order_probe_due_ns = Deadline::in_ms(pause_ms).at_monotonic_ns();
}

}  // namespace

Result<ProbeKey> choose_probe_key(RequestGroup& group, std::string_view directory, std::string_view test) {
  const std::string prefix = fmt::format("{}{}probe-", directory, kReservedPrefix);
  // The probe gets another key, because a delete marker can hide the keys below it.
  RAGFS_ASSIGN_OR_RETURN(const S3Response deleted,
                         group.run({.method = "DELETE", .key = prefix + random_uuid(), .is_probe = true}));
  const bool is_refused = deleted.status == 403 || deleted.is_not_implemented() || deleted.is_unproven_absence();
  if (!is_refused) return ProbeKey{prefix + random_uuid()};
  return ProbeKey{.stem = fmt::format("{}00000000-0000-0000-0000-{:012x}", prefix, hash64(test) >> 16),
                  .is_permanent = true};
}

Result<bool> keeps_markers(const Bucket& bucket, const Context& ctx, std::string_view content) {
  if (bucket.is_known_hierarchical()) return true;
  Endpoint& endpoint = bucket.endpoint();
  std::atomic<Answer>& known = endpoint.features.keeps_markers;
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(endpoint, ctx));
  const Result<bool> kept = keeps_key(endpoint, group, known, endpoint.key_base, "/", content);
  if (!is_denied(kept)) return kept;
  known = Answer::yes;  // other programs expect markers, and the test would be denied again
  return true;
}

bool sorts_keys(const Bucket& bucket, const Context& ctx) {
  Endpoint& endpoint = bucket.endpoint();
  std::atomic<Answer>& known = endpoint.features.sorts_keys;
  if (known != Answer::unknown) return known == Answer::yes;
  if (!Deadline::at_ns(endpoint.features.order_probe_due_ns).expired()) return false;
  Result<RequestGroup> group = RequestGroup::begin(endpoint, ctx);
  if (!group) return false;
  group->fail_fast();
  std::vector<std::string> written;
  const Result<bool> sorted = lists_new_keys_in_order(endpoint, *group, written);
  for (const std::string& key : written) group->run_cleanup({.method = "DELETE", .key = key, .is_probe = true});
  if (sorted) {
    set_if_unknown(known, *sorted ? Answer::yes : Answer::no);
  } else if (!ctx.should_stop()) {
    postpone_order_probe(endpoint.features, is_denied(sorted));
  }
  return known == Answer::yes;
}

Result<void> check_backslashes(Endpoint& endpoint, RequestGroup& group, const S3Request& request) {
  const auto prefix = std::ranges::find(request.query, "prefix", &Pairs::value_type::first);
  const std::string& key = prefix == request.query.end() ? request.key : prefix->second;
  const size_t at = key.find('\\');
  if (at == std::string::npos || request.is_probe) return {};
  std::atomic<Answer>& known = endpoint.features.keeps_backslashes;
  Result<bool> kept = keeps_key(endpoint, group, known, endpoint.key_base, "\\x");
  if (is_denied(kept)) {  // without the permission to write, an existing key is the proof
    kept = lists_entry(endpoint, group, key.substr(0, at), /*by_directory=*/true, key.substr(0, at + 1));
    if (kept && *kept) known = Answer::yes;
  }
  if (!kept && !is_denied(kept)) return std::unexpected(kept.error());
  if (kept && *kept) return {};
  return fail_client_safe(ErrorCode::invalid_path,
                          "the S3 store may read a backslash in a name as a slash; add it to normalize_encoding_chars");
}

Result<void> check_store_names(Endpoint& endpoint, const Context& ctx, const std::string& key) {
  const std::string path = "/" + key.substr(endpoint.key_base.size());
  if (path.ends_with("__XLDIR__") || path.contains("__XLDIR__/")) {
    return fail_client_safe(ErrorCode::invalid_path, "S3 stores reserve the suffix __XLDIR__; use another name");
  }
  if (!path.contains(".versions/") && !path.contains("/.uploads/")) return {};
  return check_listable(endpoint, ctx, endpoint.features.lists_all_directories, endpoint.key_base, ".versions/x",
                        "the S3 store hides directories named .uploads or *.versions; use another name");
}

Result<void> check_below_deleted_file(Endpoint& endpoint, const Context& ctx, const std::string& key) {
  return check_listable(endpoint, ctx, endpoint.features.lists_below_deleted_files, key + "/", "",
                        fmt::format("the S3 store would hide the directory {}, because it keeps versions of a deleted "
                                    "file of that name; delete those versions, or use another name",
                                    key.substr(key.rfind('/') + 1)));
}

Result<bool> keeps_leading_slash(const Bucket& bucket, const Context& ctx) {
  Endpoint& endpoint = bucket.endpoint();
  const std::string& base = endpoint.key_base;
  const auto is_rejected = [](const auto& result) { return !result && result.error().code == ErrorCode::invalid_path; };
  // Release 0.2 removed the leading slash from a prefix, so the search without the slash finds the data that it stored.
  // That search must stay, or such a mount would look empty.
  for (const std::string& prefix : {base, base.substr(std::min(base.find_first_not_of('/'), base.size()))}) {
    const Bucket::FirstObjects found = std::move(bucket.first_objects(ctx, {prefix}, 1).front());
    if (found && !found->empty()) return found->front().key.starts_with(base);
    if (prefix == base && (is_denied(found) || is_rejected(found))) return false;
    if (!found && !is_denied(found)) return std::unexpected(found.error());
  }
  if (endpoint.features.is_aws) return true;
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(endpoint, ctx));
  std::atomic<Answer> known{Answer::unknown};
  const Result<bool> kept = keeps_key(endpoint, group, known, base, "");
  return is_denied(kept) || is_rejected(kept) ? Result<bool>(false) : kept;
}

}  // namespace ragfs::s3
