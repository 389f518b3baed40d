#include "ragfs/backends/s3/features/hierarchy.h"

#include <algorithm>
#include <map>
#include <set>

#include "ragfs/backends/s3/requests/object_headers.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

constexpr size_t kObjectsPerPage = 1000;
constexpr size_t kNamesPerWindow = 65'000;   // SeaweedFS accepts a max-keys of up to 16 bits
constexpr size_t kPrefixesPerFlatPage = 16;  // one full page costs about as much as probing this many prefixes
constexpr std::string_view kRemovedMarker = "ragfs: removed directory\n";
constexpr std::string_view kRemovedMarkerEtag = "d0e4b5c04c741168162075ea2be39872";  // its MD5

// Asks the store and remembers the answer. If it does not tell, versioning is assumed.
bool may_be_versioned(const Bucket& bucket, const Context& ctx) {
  StoreFeatures& features = bucket.endpoint().features;
  if (!features.is_versioned && features.reveals_versioning == Answer::unknown) {
    const Result<S3Response> response = bucket.send(ctx, {.query = {{"versioning", ""}}});
    if (!response) return true;
    if (response->is_unproven_absence()) return true;
    const bool lacks_feature = response->status == 404 || response->status == 405 || response->status == 501;
    if (!response->ok() && !lacks_feature && response->status != 403) return true;  // the next call asks again
    const std::string& body = response->http.body;
    if (body.contains(">Enabled</Status>") || body.contains(">Suspended</Status>")) features.is_versioned = true;
    features.reveals_versioning = response->status == 403 ? Answer::no : Answer::yes;
  }
  return features.is_versioned || features.reveals_versioning == Answer::no;
}

// Returns all pages of a listing with a delimiter as one page.
Result<ListingPage> whole_directory(const Bucket& bucket, const Context& ctx, const std::string& prefix) {
  ListingPage all;
  const Result<void> listed = bucket.list(ctx, prefix, /*by_directory=*/true, [&](ListingPage&& page) {
    std::ranges::move(page.objects, std::back_inserter(all.objects));
    std::ranges::move(page.prefixes, std::back_inserter(all.prefixes));
    return true;
  });
  RAGFS_RETURN_IF_ERROR(listed);
  return all;
}

std::string without_final_slash(std::string key) {
  if (key.ends_with('/')) key.pop_back();
  return key;
}

// Skips less than a window of the names after `cursor` in the directory `prefix`, including those of deleted files.
// Returns the last skipped name, or "" at the end of the directory.
Result<std::string> skip_names(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                               std::string cursor) {
  for (size_t skipped = kObjectsPerPage; skipped < kNamesPerWindow; skipped += kObjectsPerPage) {
    S3Request request{.query = {{"versions", ""}, {"prefix", prefix}, {"delimiter", "/"}}};
    if (cursor != prefix) request.query.emplace_back("key-marker", cursor);
    RAGFS_ASSIGN_OR_RETURN(const S3Response response, bucket.send(ctx, std::move(request)));
    // A bucket that shows no sign of versions must work without the permission to list them.
    if (response.status == 403 && !bucket.endpoint().features.is_versioned) return "";
    if (!response.ok()) return std::unexpected(error_of(response, "listing of versions", bucket.config()));
    Result<std::string> next = parse_next_key_marker(response.http.body);
    if (!next || next->empty()) return next;
    if (*next <= cursor) return fail(ErrorCode::invalid_data, "s3 listing: the store repeated the key " + *next);
    cursor = *std::move(next);
  }
  return without_final_slash(std::move(cursor));
}

// Returns why a file cannot take the name of the stored directory `prefix`. Deleting a leftover directory would not
// help: the store's pending cleanup goes by name, and would delete the new file instead.
Result<void> refuse_directory_name(const Bucket& bucket, const Context& ctx, const std::string& prefix) {
  const Bucket::FirstObjects found = std::move(bucket.first_objects(ctx, {prefix}, 1).front());
  RAGFS_RETURN_IF_ERROR(found);
  if (!found->empty()) return fail(ErrorCode::is_a_directory, prefix);
  if (bucket.endpoint().features.is_versioned) return {};  // the store keeps versions under another name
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

using HeadsByKey = std::map<std::string, Result<std::optional<ObjectMeta>>>;

// Sends one lookup for each distinct key among the conflicting_keys() of `keys`.
HeadsByKey head_conflicting_keys(const Bucket& bucket, const Context& ctx, const std::vector<std::string>& keys) {
  HeadsByKey heads;
  std::vector<std::string> distinct;
  for (const std::string& key : keys) {
    for (const std::string& other : conflicting_keys(key, bucket.endpoint().key_base.size())) {
      if (heads.try_emplace(other).second) distinct.push_back(other);
    }
  }
  bucket.send_all(
      ctx, distinct.size(), [&](size_t i) { return Bucket::lookup_request(distinct[i]); },
      [&](size_t i, Result<S3Response> response) { heads[distinct[i]] = bucket.parse_head(std::move(response)); });
  return heads;
}

Result<void> check_key_is_free(const Bucket& bucket, const Context& ctx, const std::string& key,
                               const HeadsByKey& heads) {
  for (const std::string& other : conflicting_keys(key, bucket.endpoint().key_base.size())) {
    const Result<std::optional<ObjectMeta>>& found = heads.at(other);
    if (is_denied(found)) continue;  // a policy may allow the write, but not this check
    RAGFS_RETURN_IF_ERROR(found);
    if (!found->has_value()) continue;
    if (!other.ends_with('/')) return fail(ErrorCode::not_a_directory, key);
    RAGFS_RETURN_IF_ERROR(refuse_directory_name(bucket, ctx, other));
  }
  return {};
}

// Determines the kind of store with a listing, if no Server header has identified it, as behind a proxy.
void probe_namespace_once(const Bucket& bucket, const Context& ctx) {
  Endpoint& endpoint = bucket.endpoint();
  // Waiting for a first response saves the probe on stores that identify themselves. KeyLookup checks such a write.
  if (!endpoint.has_responded) return;
  if (endpoint.features.key_namespace != Namespace::unknown) return;
  if (endpoint.features.namespace_probed.exchange(true)) return;
  const std::string& base = endpoint.key_base;
  const auto page = bucket.parse_list(bucket.send(ctx, Bucket::list_request(base, /*by_directory=*/true)));
  if (page) (void)is_hierarchical(bucket, ctx, base, *page);
}

// Prefers an entry of `page`, a listing of `prefix`, because its directory is known to exist.
std::string key_in_directory_to_test(const std::string& prefix, const ListingPage& page) {
  if (!page.prefixes.empty()) return page.prefixes.front();
  if (!page.objects.empty()) return page.objects.back().key;
  return prefix;
}

bool is_aws_s3_host(std::string_view host) {
  if (!host.ends_with(".amazonaws.com") && !host.ends_with(".amazonaws.com.cn")) return false;
  if (host.contains(".elb.")) return false;  // a load balancer's owner chooses its name
  return host.starts_with("s3.") || host.starts_with("s3-") || host.contains(".s3.") || host.contains(".s3-");
}

// Records what is known about a store with this Server header, which saves the probes.
void identify_store(Endpoint& endpoint, std::string_view server) {
  StoreFeatures& features = endpoint.features;
  // rclone's server also calls itself AmazonS3.
  if (server == "AmazonS3" && is_aws_s3_host(endpoint.address.host)) features.is_aws = true;
  if (features.is_aws || server.starts_with("MinIO")) {
    set_if_unknown(features.key_namespace, Namespace::flat);
    set_if_unknown(features.sorts_keys, Answer::yes);
    set_if_unknown(features.keeps_markers, Answer::yes);
  } else if (server.starts_with("SeaweedFS")) {
    set_if_unknown(features.key_namespace, Namespace::hierarchical);
  }
}

}  // namespace

void learn_from(Endpoint& endpoint, const S3Request& request, const S3Response& response) {
  StoreFeatures& features = endpoint.features;
  endpoint.has_responded = true;
  endpoint.write_times.on_response(parse_http_time(response.http.header("date")), Clock::system().monotonic_ns());
  identify_store(endpoint, response.http.header("server"));
  if (!response.http.header("x-amz-version-id").empty()) features.is_versioned = true;
  const bool stored_file = response.ok() && request.method == "PUT" && request.query.empty() && !request.body.empty() &&
                           !request.key.ends_with('/');
  if (stored_file && !endpoint.config.server_side_encryption.empty()) {
    features.ignores_encryption = response.http.header(kEncryptionHeader).empty();
  }
}

bool is_hierarchical(const Bucket& bucket, const Context& ctx, const std::string& prefix, const ListingPage& page) {
  std::atomic<Namespace>& known = bucket.endpoint().features.key_namespace;
  if (known != Namespace::unknown) return known == Namespace::hierarchical;
  const bool has_entries = !page.prefixes.empty() || !page.objects.empty();
  const std::string inner = key_in_directory_to_test(prefix, page);
  const size_t slash = inner.rfind('/');
  if (slash == std::string::npos || slash == 0) return false;  // the bucket's root has no name to test
  const Result<S3Response> response = bucket.send(ctx, Bucket::get_request(inner.substr(0, slash), 0, 0));
  if (!response || known != Namespace::unknown) return known == Namespace::hierarchical;
  // A denied GET proves nothing, even if a listing has turned its status into 404.
  if (response->status != response->http.status) return false;
  if (!response->ok() && error_of(*response, "GET", bucket.config()).code == ErrorCode::permission_denied) return false;
  // A flat store has no object under a directory's name. SeaweedFS returns an empty object without an ETag or, if the
  // directory has a marker, an object that a HEAD does not find.
  bool is_stored = response->is_stored_directory();
  if (!is_stored && response->ok() && response->http.body.size() <= 1) {
    const Result<std::optional<ObjectMeta>> object = bucket.head(ctx, inner.substr(0, slash));
    if (!object) return false;
    is_stored = !*object;
  }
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
    RAGFS_ASSIGN_OR_RETURN(ListingPage listing, whole_directory(bucket, ctx, next.key()));
    for (const ListedObject& object : listing.objects) pending.emplace(object.key, object);
    for (const std::string& child : listing.prefixes) {
      // Avoids an endless loop if the store lists a directory as its own child.
      if (child != next.key()) pending.emplace(child, std::nullopt);
    }
  }
  on_page(std::move(page));
  return {};
}

bool is_versioned_hierarchy(const Bucket& bucket, const Context& ctx) {
  return bucket.is_known_hierarchical() && may_be_versioned(bucket, ctx);
}

// SeaweedFS 4.18 reads a window of about max-keys names, drops the deleted ones, and takes a short page for the last.
// The next window therefore always starts after the last entry. A window without new entries is either the end or full
// of deleted names. Only ListObjectVersions can tell, but it is too slow for the whole listing.
Result<void> list_versioned_directory(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                      const Bucket::PageSink& on_page) {
  std::set<std::string> seen;  // windows overlap, because the store sorts a file by its name followed by ".versions"
  for (std::string cursor = prefix; !cursor.empty();) {
    S3Request request = Bucket::list_request(prefix, /*by_directory=*/true, kNamesPerWindow);
    if (cursor != prefix) request.query.emplace_back("start-after", cursor);
    RAGFS_ASSIGN_OR_RETURN(ListingPage page, bucket.parse_list(bucket.send(ctx, std::move(request))));
    std::string last = cursor;
    const auto is_repeated = [&](const std::string& key) {
      last = std::max(last, without_final_slash(key));
      return !seen.insert(key).second;
    };
    std::erase_if(page.objects, [&](const ListedObject& object) { return is_repeated(object.key); });
    std::erase_if(page.prefixes, is_repeated);
    RAGFS_ASSIGN_OR_RETURN(const std::string next, last == cursor ? skip_names(bucket, ctx, prefix, cursor) : last);
    page.next = cursor = next;
    if (!on_page(std::move(page))) break;
  }
  return {};
}

Result<void> drop_leftover_directories(const Bucket& bucket, const Context& ctx, const std::string& parent,
                                       std::vector<std::string>& prefixes) {
  if (prefixes.empty() || bucket.endpoint().features.is_aws) return {};
  if (!bucket.is_known_hierarchical() && !may_be_versioned(bucket, ctx)) return {};
  std::set<std::string> unproven(prefixes.begin(), prefixes.end());
  bool is_complete = false;
  if (size_t pages = prefixes.size() / kPrefixesPerFlatPage; pages > 0 && !bucket.is_known_hierarchical()) {
    // After an error, the remaining prefixes are probed.
    (void)bucket.list(ctx, parent, /*by_directory=*/false, [&](ListingPage&& page) {
      for (const ListedObject& object : page.objects) {
        unproven.erase(object.key.substr(0, object.key.find('/', parent.size()) + 1));
      }
      is_complete = page.next.empty();
      return --pages > 0 && !unproven.empty();
    });
  }
  const std::vector<std::string> probed(is_complete ? unproven.end() : unproven.begin(), unproven.end());
  const std::vector<Bucket::FirstObjects> found = bucket.first_objects(ctx, probed, 1);
  for (size_t i = 0; i < probed.size(); ++i) {
    // A directory that may not be listed is still an entry of its parent.
    const bool is_unlistable = is_denied(found[i]) || probed[i].ends_with("//") || probed[i].ends_with("./");
    if (!found[i] && !is_unlistable) return std::unexpected(found[i].error());
    if (!found[i] || !found[i]->empty()) unproven.erase(probed[i]);
  }
  std::erase_if(prefixes, [&](const std::string& prefix) { return unproven.contains(prefix); });
  return {};
}

bool is_removed_marker(const ListedObject& object) {
  return object.key.ends_with('/') && object.etag == kRemovedMarkerEtag;
}

Result<void> overwrite_undeletable_markers(const Bucket& bucket, TrackedCall& call,
                                           std::span<const ListedObject> markers) {
  if (markers.empty() || !is_versioned_hierarchy(bucket, call.ctx)) return {};
  if (!bucket.endpoint().features.is_versioned) return {};
  std::vector<Bucket::Put> puts;
  for (const ListedObject& marker : markers) puts.push_back({marker.key, kRemovedMarker, {.confirm = false}});
  for (const Bucket::PutResult& written : bucket.put_many(call, puts)) {
    RAGFS_RETURN_IF_ERROR(written);
  }
  return {};
}

void hide_stored_directory(Endpoint& endpoint, RequestGroup& group, const std::string& key,
                           Result<S3Response>& response) {
  if (!response || response->status != 200 || key.ends_with('/')) return;
  if (endpoint.features.key_namespace == Namespace::flat) return;
  const std::string_view length = response->http.header("content-length");
  // A GET returns the marker of a directory. Usually a HEAD corrects that, but not if it is sent as a GET too.
  const bool may_be_marker = endpoint.features.breaks_heads == Answer::yes && (length == "0" || length == "1");
  if (!may_be_marker && (response->http.header("x-amz-version-id") != "null" || length != "0")) return;
  if (!response->is_stored_directory()) {  // it has a marker, or is an empty file from before versioning
    const Result<S3Response> listed =
        group.run(Bucket::list_request(key, /*by_directory=*/true, may_be_marker ? 1000 : 2));
    if (!listed) response = listed;
    if (!listed || !listed->ok()) return;
    const Result<ListingPage> page = parse_listing(listed->http.body);
    if (!page || std::ranges::count(page->objects, key, &ListedObject::key) > 0) return;
    if (std::ranges::count(page->prefixes, key + "/") == 0) return;
  }
  endpoint.features.key_namespace = Namespace::hierarchical;
  response = S3Response{.status = 404};
}

std::vector<Result<void>> prepare_keys(const Bucket& bucket, TrackedCall& call, const std::vector<std::string>& keys) {
  std::vector<Result<void>> results(keys.size());
  probe_namespace_once(bucket, call.ctx);
  if (!bucket.is_known_hierarchical()) return results;

  const HeadsByKey heads = head_conflicting_keys(bucket, call.ctx, keys);
  for (size_t i = 0; i < keys.size(); ++i) results[i] = check_key_is_free(bucket, call.ctx, keys[i], heads);
  return results;
}

}  // namespace ragfs::s3
