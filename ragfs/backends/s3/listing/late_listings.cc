#include "ragfs/backends/s3/listing/late_listings.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/backoff.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs::s3 {
namespace {

constexpr int64_t kFirstRelistMs = 100;
constexpr int64_t kMaxRelistMs = 1'000;

// `objects` must be in key order.
std::vector<std::string> unlisted_keys(const std::vector<ListedObject>& objects, std::vector<std::string> keys) {
  std::erase_if(keys,
                [&](const auto& key) { return std::ranges::binary_search(objects, key, {}, &ListedObject::key); });
  return keys;
}

}  // namespace

Result<CompletedListing> list_with_keys(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                        const std::vector<std::string>& keys) {
  CompletedListing listing;
  RAGFS_ASSIGN_OR_RETURN(listing.objects, bucket.objects_below(ctx, prefix));
  // A hierarchical store also answers the HEAD of a marker that was never written, or was removed.
  if (bucket.is_known_hierarchical()) return listing;
  const std::vector<std::string> unlisted = unlisted_keys(listing.objects, keys);
  Result<void> status;
  const auto on_head = [&](size_t i, Result<S3Response> response) {
    const Result<std::optional<ObjectMeta>> found = bucket.parse_head(std::move(response));
    if (!found) status = std::unexpected(found.error());
    if (!found || !*found) return;
    listing.objects.push_back({unlisted[i], (*found)->size, (*found)->mtime_ns, (*found)->etag});
    listing.was_late = true;
  };
  bucket.send_all(ctx, unlisted.size(), [&](size_t i) { return Bucket::lookup_request(unlisted[i]); }, on_head);
  RAGFS_RETURN_IF_ERROR(status);
  if (listing.was_late) std::ranges::sort(listing.objects, {}, &ListedObject::key);
  return listing;
}

Result<CompletedListing> wait_until_listed(const Bucket& bucket, const Context& ctx, const std::string& prefix,
                                           const std::vector<std::string>& keys) {
  RAGFS_ASSIGN_OR_RETURN(CompletedListing listing, list_with_keys(bucket, ctx, prefix, keys));
  // If a key is really missing, waiting would only delay the caller's error.
  if (!listing.was_late || !unlisted_keys(listing.objects, keys).empty()) return listing;
  const Deadline limit = Deadline::earlier(ctx.deadline, Deadline::in_ms(bucket.config().stall_timeout_ms));
  for (Backoff backoff(kFirstRelistMs, kMaxRelistMs);;) {
    RAGFS_ASSIGN_OR_RETURN(listing.objects, bucket.objects_below(ctx, prefix));
    const std::vector<std::string> unlisted = unlisted_keys(listing.objects, keys);
    if (unlisted.empty()) return listing;
    sleep_interruptibly(Deadline::earlier(limit, Deadline::in_ns(backoff.next_ns())));
    if (limit.expired() || ctx.should_stop()) {
      return fail(ErrorCode::io, fmt::format("{} exists, but the store's listings do not show it", unlisted.front()));
    }
  }
}

}  // namespace ragfs::s3
