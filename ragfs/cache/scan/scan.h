// Scan: sends the listing requests that a ScanPlan has chosen, and records the versions in the replies as confirmations
// (confirmations.h).
//
// Thread-safety: not thread-safe.
#pragma once

#include <optional>
#include <string>

#include "ragfs/cache/scan/page_confirmer.h"
#include "ragfs/cache/scan/scan_plan.h"

namespace ragfs {

class Scan {
 public:
  // The arguments must outlive this object.
  Scan(MountCacheState& mount, KeyLister& lister, ScanPlan& plan)
      : mount_(mount), lister_(lister), plan_(plan), confirmer_(mount) {}

  // Errors: cancelled if the invalidation log is unavailable; those of the backend.
  Result<void> send(const Context& ctx, const ScanPlan::Request& request);
  // The number of requests that the object store has got so far. One read_dir() can need several.
  size_t requests() const { return requests_; }
  // The key after which the page that follows the last listed one starts, or nullopt if the tree has no further keys.
  const std::optional<std::string>& next_after() const { return next_after_; }

 private:
  void count_requests(size_t count);
  Result<void> list_page(const Context& ctx, const std::string& after, ReadStart start);
  Result<void> list_directory(const Context& ctx, const Path& directory, const ReadStart& start);

  MountCacheState& mount_;
  KeyLister& lister_;
  ScanPlan& plan_;
  PageConfirmer confirmer_;
  size_t requests_ = 0;
  std::optional<std::string> next_after_;
  // True if the object store's recursive listings may omit keys. In such a store, read_dir() sends a further request
  // for each subdirectory.
  bool probes_subdirectories_ = false;
};

}  // namespace ragfs
