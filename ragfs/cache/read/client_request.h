// ClientRequest: the state that the file system calls of one request of a client, or of one background job, share.
// RequestScope: says to which of them the calls of the current thread belong.
//
// Without a request, each read needs a check that was sent after that read began. Within one, three rules save checks:
// - Any check of this process counts if it was sent after the request's first call, and after the newest result that
//   the request has used became known. The request thus sees every write that ended before it began, and every write
//   that preceded one that it has seen. This rule ends after two seconds, or when the request locks or changes
//   anything.
// - The holder of a lock may reuse a check of a locked file for two seconds (ContentChecker).
// - An abstract needs no check in a job, or if the request has listed a directory above the abstract's own.
//
// The scope belongs to a thread instead of the Context, so a worker thread has none, and checks each of its reads. All
// paths are absolute, and all times are those of Clock::system().monotonic_ns().
// Thread-safety: a ClientRequest may be used from any thread. A RequestScope stays on its thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/cache/read/read_plan.h"
#include "ragfs/context.h"
#include "ragfs/path.h"

namespace ragfs {

class ClientRequest {
 public:
  enum class Kind : uint8_t { request, job };
  struct LockedPath {
    Path path;
    bool is_tree = false;
  };

  // Requests with an equal `label`, such as a URL's path, are expected to read the same files. It is only a hint.
  explicit ClientRequest(Kind kind, std::string_view label = {});

  // --- Early checks ---

  bool uses_early_checks() const { return !has_ended_.load() && !early_checks_end_.expired(); }
  Deadline early_checks_end() const { return early_checks_end_; }
  void end_early_checks() { has_ended_.store(true); }
  // A check counts if it is younger than this. Call this method before you compute the check's age, so that a pause of
  // the thread between the two cannot make an older check count.
  int64_t max_check_age_ns() const;
  // Call this before a result is returned. The storage had that result at `known_since_ns` or earlier.
  void on_result(int64_t known_since_ns);
  bool has_result_since(int64_t time_ns) const { return newest_result_ns_.load() >= time_ns; }
  uint64_t label_hash() const { return label_hash_; }
  ReadPlan& plan() { return plan_; }

  // --- Locks ---

  void on_lock(std::string_view lock_set, std::vector<LockedPath> paths);
  void on_unlock(std::string_view lock_set);
  // The lock of the parent counts too, because OpenViking guards a session's files with a lock of their directory.
  bool holds_lock_of(PathView path) const;

  // --- Abstracts ---

  void on_listing(PathView directory);
  bool exempts_abstract_of(PathView directory) const;

#ifdef RAGFS_TEST_HOOKS
  // Disables the rule that a new result ends the earlier checks, so that a test can show that a stale read follows.
  void ignore_results() { ignores_results_.store(true); }
#endif

 private:
  const Kind kind_;
  const uint64_t label_hash_;
  const Deadline early_checks_end_;
  std::atomic<bool> has_ended_;
  std::atomic<int64_t> newest_result_ns_;  // at first, the time of the first call
#ifdef RAGFS_TEST_HOOKS
  std::atomic<bool> ignores_results_{false};
#endif
  ReadPlan plan_;
  mutable Mutex mutex_;
  std::vector<std::pair<std::string, LockedPath>> locks_ RAGFS_GUARDED_BY(mutex_);  // each with its lock set
  std::vector<Path> listed_ RAGFS_GUARDED_BY(mutex_);
};

class RequestScope {
 public:
  // `request` must outlive the scope.
  explicit RequestScope(ClientRequest& request) : outer_(std::exchange(current_, &request)) {}
  ~RequestScope() { current_ = outer_; }
  RequestScope(const RequestScope&) = delete;
  RequestScope& operator=(const RequestScope&) = delete;

  // Returns nullptr outside a scope.
  static ClientRequest* current() noexcept { return current_; }

 private:
  static inline thread_local ClientRequest* current_ = nullptr;
  ClientRequest* const outer_;
};

}  // namespace ragfs
