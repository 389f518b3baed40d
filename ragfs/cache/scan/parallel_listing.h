// ParallelListing: lists all keys of a mount once, with several requests at a time, and adds bulk confirmations.
//
// A request for a page starts after the last key of the previous page, so each worker needs its own range of keys. The
// distribution of the keys is not known in advance. An idle worker therefore splits the range of a busy worker, at the
// shortest key that the busy worker has not reached yet. For example, if the busy worker has reached "user/17/a.md",
// successive splits try "v", "ut", and so on, until the split at "user/2" finds keys. A split that finds no keys costs
// one request. If the keys of a directory lie on both sides of a split, its listing is not confirmed.
// Bounds: kMaxWorkers workers and kMaxRequests requests. A small tree is listed by one worker, without splits.
// Thread-safety: run() is called once. It starts and joins its workers.
#pragma once

#include <functional>
#include <list>
#include <optional>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/cache/scan/page_confirmer.h"

namespace ragfs {

class ParallelListing {
 public:
  static constexpr size_t kMaxWorkers = 8;
  static constexpr size_t kMaxRequests = 5'000;

  // The references must outlive this object. `start` must be the value that was passed to Confirmations::reset_bulk().
  // `allowed_workers` returns how many workers may send requests at present; it is called from any thread.
  ParallelListing(const Context& ctx, MountCacheState& mount, KeyLister& lister, const ReadStart& start,
                  std::function<size_t()> allowed_workers);

  // Lists all keys of the mount with at most `max_requests` requests, which must not exceed kMaxRequests.
  // Errors: too_large if there are too many keys for those requests, or for the table that records their versions;
  // cancelled if the recorded versions could no longer revalidate any entry; timeout; the errors of
  // KeyLister::list_keys().
  Result<void> run(size_t max_requests);
  size_t requests() const;
  // True if the error is unlikely to go away soon, so that an early retry would be useless.
  static bool is_lasting(ErrorCode code) {
    return code == ErrorCode::permission_denied || code == ErrorCode::not_supported;
  }

 private:
  // A range of object keys that one worker lists: the keys above `after`, up to and including `last`.
  struct Range {
    std::string after;
    std::string last;
    PageConfirmer confirmer;  // used only by the worker that has taken the range
    size_t shared_bytes = 0;  // the length of the prefix that all keys of the range's previous page had in common
    bool is_taken = false;
  };
  using RangeRef = std::list<Range>::iterator;

  // Lists pages until all workers together have sent `max_requests` requests, or until the listing has ended.
  void work(size_t worker, size_t max_requests);
  Result<void> check_wanted() const;
  // Waits until this worker may list the next page of some range, and takes that range. Returns nullopt if the worker
  // should end.
  std::optional<RangeRef> take_range(size_t worker, size_t max_requests);
  // Returns a range that no worker has taken, splitting a taken range if necessary. Returns ranges_.end() if it cannot.
  RangeRef find_or_split_range() RAGFS_REQUIRES(mutex_);
  Result<void> list_page(RangeRef range);
  void end_with(Error error);

  const Context& ctx_;
  MountCacheState& mount_;
  KeyLister& lister_;
  const ReadStart start_;
  const std::function<size_t()> allowed_workers_;

  mutable Mutex mutex_;
  CondVar changed_;
  std::list<Range> ranges_ RAGFS_GUARDED_BY(mutex_);  // together, they cover the keys that are not listed yet
  size_t requests_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t splits_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t failures_ RAGFS_GUARDED_BY(mutex_) = 0;
  Deadline paused_until_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Result<void> result_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
