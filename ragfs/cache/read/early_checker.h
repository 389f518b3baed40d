// EarlyChecker: makes the checks of one request overlap, in one mount.
//
// When a request first has to ask the backend, this class also checks the files that such requests have read next
// (ReadPatterns). These early checks are ordinary checks on other threads, and store their results where all checks do.
// ContentChecker then finds them, and ClientRequest decides whether they count. For that decision, every result that a
// request gets from the mount must pass through as_new() or an on_*() method.
//
// The methods apply to the request of the calling thread (RequestScope), and do nothing if there is none.
// Bounds: 48 threads, which start on demand, and 256 queued checks. A reader never waits for a check in the queue.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <deque>
#include <memory>
#include <span>

#include "ragfs/base/random.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/cache/read/client_request.h"
#include "ragfs/cache/read/content_checker.h"
#include "ragfs/cache/read/known_results.h"

namespace ragfs {

class EarlyChecker {
 public:
  // The arguments must outlive this object.
  EarlyChecker(MountCacheState& mount, CacheReader& reader, ContentChecker& checks);
  ~EarlyChecker() { stop(); }
  EarlyChecker(const EarlyChecker&) = delete;
  EarlyChecker& operator=(const EarlyChecker&) = delete;

  // Waits until the early check for this call has ended, if one is running. Returns true if it has waited.
  bool await(const Context& ctx, PathView path, CheckedCall::Kind kind);
  // Call this before a call sends a check of its own. It may wait for the provider.
  void before_check(const Context& ctx, PathView path, CheckedCall::Kind kind);

  // `is_checked` says whether the call needs a check, so that the next requests should send it early.
  void on_file(PathView path, const FileMeta& meta, bool is_checked);
  void on_stat(PathView path, const FileInfo& info);
  void on_error(PathView path, ErrorCode code, CheckedCall::Kind kind, bool is_checked);
  void on_listing(PathView path, std::span<const FileInfo> entries);
  void on_listing_error(PathView path, ErrorCode code);
  // Returns any other result, such as that of a search or a batch, and counts it as new.
  template <typename T>
  T as_new(T result) {
    if (ClientRequest* const request = active_request()) request->on_result(Clock::system().monotonic_ns());
    return result;
  }

  // Interrupts the running checks and waits for their end. No check is sent afterwards.
  void stop();

 private:
  // Returns the calling thread's request if it still uses early checks, and otherwise nullptr.
  ClientRequest* active_request() const;
  ReadPlan::Mount as_mount_of(const ClientRequest& request) {
    return {.id = id_, .patterns = &patterns_, .label_hash = request.label_hash()};
  }
  void after_call(ClientRequest& request, const CheckedCall& call, bool is_missing);
  void add_cached_versions(const Context& ctx, PathView first, const ReadPlan::Checks& checks);
  std::shared_ptr<EarlyCheck> next_check();
  void run();
  void send(EarlyCheck& check);

  MountCacheState& mount_;
  CacheReader& reader_;
  ContentChecker& checks_;
  const uint64_t id_ = random_u64() | 1U;
  ReadPatterns patterns_;
  KnownResults results_;
  Cancellation stop_;
  Mutex mutex_;
  std::deque<std::shared_ptr<EarlyCheck>> queue_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_;
};

}  // namespace ragfs
