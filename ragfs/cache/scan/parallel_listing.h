// ParallelListing: lists all keys of a mount once, with several requests at a time, and adds bulk confirmations.
//
// Each page starts after the previous one, so a worker needs a range of keys of its own. Their distribution is unknown.
// An idle worker therefore splits the range of another, at the shortest key that lies ahead of it. For example, if
// that one has reached "user/17/a.md", it tries "v", "ut", and so on, and finds keys after "user/2". A wrong guess
// costs one request. The listings of directories that span a split are not confirmed.
// Bounds: kMaxWorkers and kMaxRequests. A small tree is not split.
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

  using PageVisitor = std::function<void(const KeyPage&)>;

  // The references must outlive this object. `start` was passed to Confirmations::reset_bulk().
  // `allowed_workers` says how many workers may send requests at present; it is called from any thread.
  // If `visitor` is set, it gets the pages, from several threads at once, and nothing is confirmed.
  ParallelListing(const Context& ctx, MountCacheState& mount, KeyLister& lister, const ReadStart& start,
                  std::function<size_t()> allowed_workers, PageVisitor visitor = {});

  // Sends at most `max_requests`, which must not exceed kMaxRequests.
  // Errors: too_large; cancelled if the confirmations are no longer of use; timeout; the lister's.
  Result<void> run(size_t max_requests);
  size_t requests() const;
  // True if repeating a request soon would not help.
  static bool is_lasting(ErrorCode code) {
    return code == ErrorCode::permission_denied || code == ErrorCode::not_supported;
  }

 private:
  // The keys above `after`, up to and including `last`.
  struct Range {
    std::string after;
    std::string last;
    PageConfirmer confirmer;  // belongs to the worker that has taken the range
    size_t shared_bytes = 0;  // the length of the prefix that all keys of its previous page had
    bool is_taken = false;
  };
  using RangeRef = std::list<Range>::iterator;

  // Lists pages until `max_requests` have been sent by all workers, or until the listing has ended.
  void work(size_t worker, size_t max_requests);
  Result<void> check_wanted() const;
  // Waits for a range that needs a request. Empty if the worker should end.
  std::optional<RangeRef> take_range(size_t worker, size_t max_requests);
  // Returns a range that no worker has, or ranges_.end().
  RangeRef find_or_split_range() RAGFS_REQUIRES(mutex_);
  Result<void> list_page(RangeRef range);
  void end_with(Error error);

  const Context& ctx_;
  MountCacheState& mount_;
  KeyLister& lister_;
  const ReadStart start_;
  const std::function<size_t()> allowed_workers_;
  const PageVisitor visitor_;

  mutable Mutex mutex_;
  CondVar changed_;
  std::list<Range> ranges_ RAGFS_GUARDED_BY(mutex_);  // together, all keys that remain
  size_t requests_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t splits_ RAGFS_GUARDED_BY(mutex_) = 0;
  size_t failures_ RAGFS_GUARDED_BY(mutex_) = 0;
  Deadline paused_until_ RAGFS_GUARDED_BY(mutex_) = Deadline::at_ns(0);
  Result<void> result_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
