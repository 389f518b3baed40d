// Bucket methods that list keys.
//
// A hierarchical store (hierarchy.h) may end a listing without a delimiter early and still report it as complete. Such
// a store is therefore listed one directory at a time. The kind of store may be unknown until a first page arrives.
#include <algorithm>

#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// Turns `request`, a new result of list_request(), into the request for the page after `page`. A store that supports
// only version 1 of ListObjects continues after a key. That parameter, "marker", is unrelated to directory markers.
void continue_after(const ListingPage& page, S3Request& request) {
  if (page.next_is_marker) std::erase_if(request.query, [](const auto& pair) { return pair.first == "list-type"; });
  request.query.emplace_back(page.next_is_marker ? "marker" : "continuation-token", page.next);
}

}  // namespace

S3Request Bucket::list_request(std::string prefix, bool by_directory, size_t max_keys) {
  S3Request request{.method = "GET"};
  request.query = {{"list-type", "2"}, {"encoding-type", "url"}, {"prefix", std::move(prefix)}};
  if (by_directory) request.query.emplace_back("delimiter", "/");
  if (max_keys != 1000) request.query.emplace_back("max-keys", std::to_string(max_keys));  // S3's default is 1000
  return request;
}

S3Request Bucket::find_request(const Endpoint& endpoint, std::string key) {
  return list_request(std::move(key), /*by_directory=*/true, endpoint.features.sorts_keys == Answer::yes ? 2 : 1000);
}

Result<ListingPage> Bucket::parse_list(Result<S3Response> response) const {
  RAGFS_RETURN_IF_ERROR(response);
  // An empty listing has status 200, so 404 means that the bucket does not exist.
  if (!response->ok()) {
    Error error = error_of(*response, "listing", config());
    if (error.code == ErrorCode::not_found) error.code = ErrorCode::config;
    return std::unexpected(std::move(error));
  }
  RAGFS_ASSIGN_OR_RETURN(ListingPage page, parse_listing(response->http.body));
  std::erase_if(page.objects, is_removed_marker);
  if (!std::ranges::is_sorted(page.objects, {}, &ListedObject::key)) {
    endpoint_->features.sorts_keys = Answer::no;
    std::ranges::sort(page.objects, {}, &ListedObject::key);
  }
  return page;
}

Result<void> Bucket::list(const Context& ctx, const std::string& prefix, bool by_directory, const PageSink& on_page,
                          const std::string& after, std::optional<Result<S3Response>> first) const {
  // These two ignore `after`. That is allowed, because skipping keys is optional.
  if (!by_directory && is_known_hierarchical()) return list_each_directory(*this, ctx, prefix, on_page);
  if (by_directory && is_versioned_hierarchy(*this, ctx)) return list_versioned_directory(*this, ctx, prefix, on_page);

  if (!first) {
    S3Request request = list_request(prefix, by_directory);
    if (!after.empty() && is_known_sorted()) request.query.emplace_back("start-after", after);
    first = send(ctx, std::move(request));
  }
  RAGFS_ASSIGN_OR_RETURN(ListingPage page, parse_list(*std::move(first)));
  // is_hierarchical() detects the kind of store and remembers it. `on_page` has not been called yet, so the listing can
  // still start again.
  if (is_hierarchical(*this, ctx, prefix, page)) {
    if (!by_directory) return list_each_directory(*this, ctx, prefix, on_page);
    if (is_versioned_hierarchy(*this, ctx)) return list_versioned_directory(*this, ctx, prefix, on_page);
  }
  return list_from(ctx, prefix, by_directory, on_page, std::move(page));
}

Result<void> Bucket::list_from(const Context& ctx, const std::string& prefix, bool by_directory,
                               const PageSink& on_page, ListingPage page) const {
  while (true) {
    const std::string token = page.next;
    S3Request next = list_request(prefix, by_directory);
    continue_after(page, next);
    const bool wants_more = on_page(std::exchange(page, {}));
    if (!wants_more || token.empty()) return {};
    // The cache shares a single-directory listing among concurrent callers (single-flight). One caller's cancellation
    // must not fail the others, so only the deadline stops such a listing.
    const bool must_stop = by_directory ? ctx.deadline.expired() : ctx.should_stop();
    if (must_stop) return fail(ErrorCode::timeout, "s3 listing: " + prefix);

    RAGFS_ASSIGN_OR_RETURN(page, parse_list(send(ctx, std::move(next))));
    if (page.next == token) return fail(ErrorCode::invalid_data, "s3 listing: the store repeated a continuation token");
  }
}

Result<std::vector<ListedObject>> Bucket::objects_below(const Context& ctx, const std::string& prefix,
                                                        std::optional<Result<S3Response>> first) const {
  std::vector<ListedObject> objects;
  const auto collect = [&](ListingPage&& page) {
    std::ranges::move(page.objects, std::back_inserter(objects));
    return true;
  };
  RAGFS_RETURN_IF_ERROR(list(ctx, prefix, /*by_directory=*/false, collect, /*after=*/"", std::move(first)));
  // Pages may be in any order, and may overlap.
  std::ranges::stable_sort(objects, {}, &ListedObject::key);
  objects.erase(std::ranges::unique(objects, {}, &ListedObject::key).begin(), objects.end());
  return objects;
}

S3Request Bucket::first_objects_request(std::string prefix, size_t count) const {
  return list_request(std::move(prefix), /*by_directory=*/is_known_hierarchical(), count);
}

Bucket::FirstObjects Bucket::parse_first_objects(const Context& ctx, const std::string& prefix, size_t count,
                                                 Result<S3Response> response) const {
  RAGFS_ASSIGN_OR_RETURN(ListingPage first, parse_list(std::move(response)));
  const bool hierarchical = is_hierarchical(*this, ctx, prefix, first);
  if (first.objects.size() >= count) return std::move(first.objects);
  // The page has fewer than `count` objects. They are all that exist if there is no further page and no subdirectory,
  // unless the page is a hierarchical store's listing without a delimiter, or that store has versions.
  const bool is_complete = first.next.empty() && first.prefixes.empty() && (first.by_directory || !hierarchical);
  if (is_complete && !is_versioned_hierarchy(*this, ctx)) return std::move(first.objects);
  // Lists again from the start. Any store may return a short page that is not the last one. A hierarchical store is
  // listed with a delimiter, and its subdirectories are searched recursively until there are enough objects.
  std::vector<ListedObject> objects;
  Result<void> status;
  const Result<void> listed = list(ctx, prefix, hierarchical, [&](ListingPage&& page) {
    std::ranges::move(page.objects, std::back_inserter(objects));
    for (const std::string& child : page.prefixes) {
      if (objects.size() >= count) break;
      if (child == prefix) continue;  // avoids endless recursion if the store lists a directory as its own child
      FirstObjects below = std::move(first_objects(ctx, {child}, count - objects.size()).front());
      if (!below) {
        status = std::unexpected(std::move(below.error()));
        return false;
      }
      std::ranges::move(*below, std::back_inserter(objects));
    }
    return objects.size() < count;
  });
  if (!listed || !status) return std::unexpected(listed ? status.error() : listed.error());
  return objects;
}

std::vector<Bucket::FirstObjects> Bucket::first_objects(const Context& ctx, const std::vector<std::string>& prefixes,
                                                        size_t count) const {
  // Parsing may send more requests, so it starts after send_all() has released its session.
  std::vector<Result<S3Response>> responses(prefixes.size());
  send_all(
      ctx, prefixes.size(), [&](size_t i) { return first_objects_request(prefixes[i], count); },
      [&](size_t i, Result<S3Response> response) { responses[i] = std::move(response); });
  std::vector<FirstObjects> found;
  for (size_t i = 0; i < prefixes.size(); ++i) {
    found.push_back(parse_first_objects(ctx, prefixes[i], count, std::move(responses[i])));
  }
  return found;
}

}  // namespace ragfs::s3
