#include "ragfs/backends/s3/hierarchy.h"

#include <algorithm>
#include <map>

namespace ragfs::s3 {
namespace {

constexpr size_t kObjectsPerPage = 1000;

// Returns all pages of a listing with a delimiter as one page.
Result<ListingPage> whole_directory(const Bucket& bucket, const Context& ctx, const std::string& prefix) {
  ListingPage all;
  const Result<void> listed = bucket.list(ctx, prefix, /*by_directory=*/true, [&](ListingPage&& page) {
    std::ranges::move(page.objects, std::back_inserter(all.objects));
    std::ranges::move(page.prefixes, std::back_inserter(all.prefixes));
    return true;
  });
  if (!listed) return std::unexpected(listed.error());
  return all;
}

// Returns why a file cannot take the name of the stored directory `prefix`. Deleting a leftover directory would not
// help: the store's pending cleanup goes by name, and would delete the new file instead.
Result<void> refuse_directory_name(const Bucket& bucket, const Context& ctx, const std::string& prefix) {
  const Bucket::FirstObjects found = std::move(bucket.first_objects(ctx, {prefix}, 1).front());
  if (!found) return std::unexpected(found.error());
  if (!found->empty()) return fail(ErrorCode::is_a_directory, prefix);
  return fail(ErrorCode::would_block,
              prefix +
                  ": SeaweedFS has yet to clean up this removed directory, and would delete a file of the same "
                  "name; retry in a few minutes or use another name");
}

// The keys whose existence prevents a write of `key`: its ancestors as files and, for a file, itself as a directory.
std::vector<std::string> conflicting_keys(const std::string& key, size_t base_bytes) {
  std::vector<std::string> keys;
  for (size_t slash = key.find('/', base_bytes); slash != std::string::npos; slash = key.find('/', slash + 1)) {
    keys.push_back(key.substr(0, slash));
  }
  if (!key.ends_with('/')) keys.push_back(key + "/");
  return keys;
}

}  // namespace

bool is_hierarchical(const Bucket& bucket, const Context& ctx, const std::string& prefix, const ListingPage& page) {
  std::atomic<Namespace>& known = bucket.endpoint().features.key_namespace;
  if (known != Namespace::unknown) return known == Namespace::hierarchical;
  // Choose a directory to test: a listed subdirectory, else the parent of a listed object, else the directory of
  // `prefix`. The first two are known to exist. The bucket's root has no name and cannot be tested.
  const bool has_entries = !page.prefixes.empty() || !page.objects.empty();
  const std::string& inner = !page.prefixes.empty() ? page.prefixes[0] : has_entries ? page.objects.back().key : prefix;
  const size_t slash = inner.rfind('/');
  if (slash == std::string::npos || slash == 0) return false;
  const Result<S3Response> response = bucket.send(ctx, Bucket::get_request(inner.substr(0, slash), 0, 0));
  if (!response) return false;
  // A denied GET proves nothing, even if a listing has turned its status into 404.
  if (response->status != response->http.status) return false;
  if (!response->ok() && error_of(*response, "GET", bucket.config()).code == ErrorCode::permission_denied) return false;
  // A flat store has no object under a directory's name. SeaweedFS returns an empty object without an ETag or, if the
  // directory has a marker, an object with this content type.
  const bool is_stored = response->is_stored_directory() ||
                         (response->ok() && response->http.header("content-type") == "httpd/unix-directory");
  // After an empty page, the directory may not exist at all, so a missing object does not prove that the store is flat.
  if (is_stored || has_entries) known = is_stored ? Namespace::hierarchical : Namespace::flat;
  return is_stored;
}

Result<void> list_each_directory(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                 const Bucket::PageSink& on_page) {
  // The objects to return and the directories (nullopt) to list. Listing a directory replaces it with its entries,
  // which sort after it. Taking the smallest key each time therefore returns the objects in key order.
  std::map<std::string, std::optional<ListedObject>> pending = {{prefix, std::nullopt}};
  ListingPage page;
  while (!pending.empty()) {
    auto next = pending.extract(pending.begin());
    if (next.mapped()) {
      page.objects.push_back(*std::move(next.mapped()));
      if (page.objects.size() < kObjectsPerPage || pending.empty()) continue;
      page.next = next.key();  // not a real continuation token; callers only test it to detect the last page
      if (!on_page(std::exchange(page, {}))) return {};
      continue;
    }
    if (ctx.should_stop()) return fail(ErrorCode::timeout, "s3 listing: " + prefix);
    Result<ListingPage> listing = whole_directory(bucket, ctx, next.key());
    if (!listing) return std::unexpected(std::move(listing.error()));
    for (const ListedObject& object : listing->objects) pending.emplace(object.key, object);
    for (const std::string& child : listing->prefixes) {
      // Avoids an endless loop if the store lists a directory as its own child.
      if (child != next.key()) pending.emplace(child, std::nullopt);
    }
  }
  on_page(std::move(page));
  return {};
}

Result<void> drop_leftover_directories(const Bucket& bucket, const Context& ctx, std::vector<std::string>& prefixes) {
  std::vector<std::string> kept;
  const std::vector<Bucket::FirstObjects> found = bucket.first_objects(ctx, prefixes, 1);
  for (size_t i = 0; i < prefixes.size(); ++i) {
    // A directory that may not be listed is still an entry of its parent.
    if (!found[i] && !is_denied(found[i])) return std::unexpected(found[i].error());
    if (!found[i] || !found[i]->empty()) kept.push_back(prefixes[i]);
  }
  prefixes = std::move(kept);
  return {};
}

std::vector<Result<void>> prepare_keys(const Bucket& bucket, TrackedCall& call, const std::vector<std::string>& keys) {
  std::vector<Result<void>> results(keys.size());
  StoreFeatures& features = bucket.endpoint().features;
  const std::string& base = bucket.endpoint().key_base;
  // The Server header of any response usually identifies the kind of store (namespace_of_server() in request_group.cc).
  // If a response has arrived and the kind is still unknown, as behind a proxy, probe once per mount with a listing.
  // Before the first response there is no probe, which saves requests on stores that identify themselves. A write that
  // is the mount's first request is therefore not checked.
  const bool has_responded = bucket.endpoint().has_responded;
  if (has_responded && features.key_namespace == Namespace::unknown && !features.namespace_probed.exchange(true)) {
    const auto page = bucket.parse_list(bucket.send(call.ctx, Bucket::list_request(base, /*by_directory=*/true)));
    if (page) (void)is_hierarchical(bucket, call.ctx, base, *page);
  }
  if (features.key_namespace != Namespace::hierarchical) return results;

  // Send one HEAD per distinct conflicting key. If a HEAD is denied, the write proceeds without that check.
  std::map<std::string, Result<std::optional<ObjectMeta>>> existing;
  std::vector<std::string> distinct;
  for (const std::string& key : keys) {
    for (const std::string& other : conflicting_keys(key, base.size())) {
      if (existing.try_emplace(other).second) distinct.push_back(other);
    }
  }
  bucket.send_all(
      call.ctx, distinct.size(), [&](size_t i) { return Bucket::head_request(distinct[i]); },
      [&](size_t i, Result<S3Response> response) { existing[distinct[i]] = bucket.parse_head(std::move(response)); });
  for (size_t i = 0; i < keys.size(); ++i) {
    for (const std::string& other : conflicting_keys(keys[i], base.size())) {
      const Result<std::optional<ObjectMeta>>& found = existing[other];
      if (!found && !is_denied(found)) {
        results[i] = std::unexpected(found.error());
      } else if (found && *found) {
        results[i] = other.ends_with('/') ? refuse_directory_name(bucket, call.ctx, other)
                                          : fail(ErrorCode::not_a_directory, keys[i]);
      }
      if (!results[i]) break;
    }
  }
  return results;
}

}  // namespace ragfs::s3
