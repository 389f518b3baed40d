// Scan: one pass over the keys of a mount. It sends the listing requests, up to a limit, and confirms the results.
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

  // Each of these stops at an error, or when requests() has reached `max_requests`.
  // Lists the pending ranges. If the requests do not suffice, the most used ranges get them.
  void cover_ranges(size_t max_requests);
  // Lists the pending directories one by one. Their subtrees are too large, or too sparsely cached, for cover_ranges().
  void cover_listings(size_t max_requests);
  // Lists the tree around `path`, the nearest ancestors first, unless `path` has been covered.
  void explore(PathView path, size_t max_requests);
  // Lists all keys (ParallelListing), with the stamp of `start`. Discards the confirmations of the previous such call.
  void cover_tree(const ReadStart& start, size_t max_requests, std::function<size_t()> allowed_workers);

  size_t requests() const { return requests_; }
  // The part of requests() that was for pages without any known entry.
  size_t speculative_requests() const { return speculative_requests_; }
  const std::optional<Error>& error() const { return error_; }

 private:
  struct PageEnd {
    std::string key;
    bool is_dense = false;  // the cached keys reach the end of the page
  };

  // Counts a request and takes its stamp. Empty if the scan must end.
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
  bool probes_subdirectories_ = false;  // read_dir() needs a request for each, in a store whose pages may omit keys
  std::optional<Error> error_;
};

}  // namespace ragfs
