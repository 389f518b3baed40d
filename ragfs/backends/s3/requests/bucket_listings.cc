// Bucket methods that list keys.
//
// A hierarchical store (hierarchy.h) may end a listing without a delimiter early and still report it as complete. Such
// a store is therefore listed one directory at a time. The kind of store may be unknown until a first page arrives.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// Pages may be in any order, and may overlap.
void sort_distinct(std::vector<ListedObject>& objects) {
  std::ranges::stable_sort(objects, {}, &ListedObject::key);
  objects.erase(std::ranges::unique(objects, {}, &ListedObject::key).begin(), objects.end());
}

// A recursive removal would delete such a key. Skipping it could hide a file whose key the store has changed.
Result<void> check_listed_prefix(const std::string& prefix, const ListingPage& page) {
  if (prefix.starts_with('/')) return {};  // keeps_leading_slash() needs to see the changed keys
  for (const ListedObject& object : page.objects) {
    if (object.key.starts_with(prefix)) continue;
    return fail(ErrorCode::invalid_data,
                fmt::format("s3 listing of {}: the store returned a key without this prefix; check that no proxy "
                            "drops the query or caches listings",
                            prefix));
  }
  return {};
}

// Replaces the keys in subdirectories by their common prefixes, unless the store has done that.
void apply_delimiter(const std::string& prefix, ListingPage& page) {
  std::set<std::string> directories;
  std::erase_if(page.objects, [&](const ListedObject& object) {
    const size_t slash = object.key.find('/', prefix.size());
    if (slash == std::string::npos) return false;
    directories.insert(object.key.substr(0, slash + 1));
    return true;
  });
  page.prefixes.insert(page.prefixes.end(), directories.begin(), directories.end());
}

}  // namespace

S3Request Bucket::list_request(std::string prefix, bool by_directory, size_t max_keys) {
  S3Request request{.method = "GET"};
  request.query = {{"list-type", "2"}, {"encoding-type", "url"}, {"prefix", std::move(prefix)}};
  if (by_directory) request.query.emplace_back("delimiter", "/");
  if (max_keys != 1000) request.query.emplace_back("max-keys", std::to_string(max_keys));  // S3's default is 1000
  return request;
}

// Version 1 of ListObjects continues after a key. That parameter, "marker", is unrelated to directory markers.
void Bucket::continue_after(const ListingPage& page, S3Request& request) {
  if (page.next_is_marker) std::erase_if(request.query, [](const auto& pair) { return pair.first == "list-type"; });
  request.query.emplace_back(page.next_is_marker ? "marker" : "continuation-token", page.next);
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
  std::set<std::string> tokens;
  std::string last_key;
  bool sends_delimiter = by_directory;
  while (true) {
    RAGFS_RETURN_IF_ERROR(check_listed_prefix(prefix, page));
    if (!by_directory && !page.objects.empty()) {
      if (page.objects.front().key < last_key) endpoint_->features.sorts_keys = Answer::no;
      last_key = page.objects.back().key;
    }
    if (by_directory) apply_delimiter(prefix, page);
    const std::string token = page.next;
    S3Request next = list_request(prefix, sends_delimiter);
    continue_after(page, next);
    const bool wants_more = on_page(std::exchange(page, {}));
    if (!wants_more || token.empty()) return {};
    // The cache shares a single-directory listing among concurrent callers (single-flight). One caller's cancellation
    // must not fail the others, so only the deadline stops such a listing.
    const bool must_stop = by_directory ? ctx.deadline.expired() : ctx.should_stop();
    if (must_stop) return fail(ErrorCode::timeout, "s3 listing: " + prefix);

    if (!tokens.insert(token).second) {
      if (!sends_delimiter) return fail(ErrorCode::invalid_data, "s3 listing: the store repeated a continuation token");
      // rclone repeats the subdirectories after each page of files, and never ends if they fill a page.
      sends_delimiter = false;
      tokens.clear();
      next = list_request(prefix, sends_delimiter);
    }
    RAGFS_ASSIGN_OR_RETURN(page, parse_list(send(ctx, std::move(next))));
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
  sort_distinct(objects);
  return objects;
}

S3Request Bucket::first_objects_request(std::string prefix, size_t count) const {
  return list_request(std::move(prefix), /*by_directory=*/is_known_hierarchical(), count);
}

Bucket::FirstObjects Bucket::parse_first_objects(const Context& ctx, const std::string& prefix, size_t count,
                                                 Result<S3Response> response) const {
  RAGFS_ASSIGN_OR_RETURN(ListingPage first, parse_list(std::move(response)));
  RAGFS_RETURN_IF_ERROR(check_listed_prefix(prefix, first));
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
    sort_distinct(objects);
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
