// Scan: one pass over the keys of a mount. It sends a limited number of listing requests, and records the versions in
// the replies as confirmations (confirmations.h). ScanPlan says which ranges of keys and which listings are *pending*,
// that is, still to be listed in this pass.
//
// Thread-safety: not thread-safe.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "ragfs/cache/scan/page_confirmer.h"
#include "ragfs/cache/scan/scan_plan.h"

namespace ragfs {

class Scan {
 public:
  // The arguments must outlive this object. The scan ends when ctx.should_stop() holds.
  Scan(const Context& ctx, MountCacheState& mount, KeyLister& lister, const CacheClock& clock, ScanPlan& plan)
      : ctx_(ctx), mount_(mount), lister_(lister), clock_(clock), plan_(plan), confirmer_(mount) {}

  // Each of the next four methods stops at an error, or when it has reached the limit `max_requests`.
  //
  // Lists the planned ranges of object keys that this scan has not listed yet. If the requests do not suffice for all
  // of them, the most frequently read ranges are preferred.
  void cover_ranges(size_t max_requests);
  // Sends a separate read_dir() for each planned directory whose listing cover_ranges() has not revalidated. That
  // happens, for example, if the directory's subtree is too large, or if only a few of its keys are cached.
  void cover_listings(size_t max_requests);
  // Lists the object keys around `path`, to revalidate other entries that may be cached there. It starts with the first
  // page of the tree, if `max_requests` is above 1. Then it lists the keys at and below `path`, those below its parent,
  // and so on up to the root. Does nothing if this scan has already listed `path`.
  void explore(PathView path, size_t max_requests);
  // Lists all object keys of the mount (ParallelListing), and records their versions with the stamp of `start`. First
  // discards the versions that the previous cover_tree() has recorded.
  void cover_tree(const ReadStart& start, size_t max_requests, std::function<size_t()> allowed_workers);

  size_t requests() const { return requests_; }
  // The number of requests, among requests(), whose pages contained no key that is known to be cached.
  size_t speculative_requests() const { return speculative_requests_; }
  const std::optional<Error>& error() const { return error_; }

 private:
  struct PageEnd {
    std::string key;
    // True if the ScanPlan has a range that reaches the end of this page. The keys right after the page are then
    // probably cached too.
    bool is_dense = false;
  };

  // Counts a request, and returns the stamp and time at which it starts. Returns nullopt if the scan must end.
  std::optional<ReadStart> begin_request(size_t max_requests);
  void count_requests(size_t count);
  std::optional<PageEnd> cover_page(const std::string& after, bool explores, size_t max_requests);
  void record_listings(const PageConfirmer::Outcome& outcome);

  const Context& ctx_;
  MountCacheState& mount_;
  KeyLister& lister_;
  const CacheClock& clock_;
  ScanPlan& plan_;
  PageConfirmer confirmer_;
  size_t requests_ = 0;
  size_t speculative_requests_ = 0;
  // True if the object store's recursive listings may omit keys. In such a store, read_dir() sends a further request
  // for each subdirectory, and cover_listings() must count those requests against its limit.
  bool probes_subdirectories_ = false;
  std::optional<Error> error_;
};

}  // namespace ragfs
