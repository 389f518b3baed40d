// PathLockTable: in-memory hierarchical locks on paths, with deadlines. It serves the user-visible path locks and the
// cache's mutation lock. It does not exclude other processes.
//
// Conflicts:
// - exact(p) conflicts with exact(p), shared(p), and subtree locks at or above p.
// - shared(p) conflicts with exact(p) and subtree locks at or above p.
// - subtree(p) conflicts with every lock at or below p, and subtree locks above p.
//
// Conflicting requests are granted in arrival order, so no request starves. Requests that do not conflict never wait
// for each other. A batch (the requests of one acquire()) is granted atomically, so callers that hold one batch at a
// time cannot deadlock. Locks are not reentrant, and deadlocks are not detected.
//
// Thread-safety: all methods may be called from any thread. The table's mutex is not held while the caller runs.
// A child of fork() must abandon() an inherited table.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs {

enum class PathLockKind : uint8_t { exact, subtree, shared };

struct PathLockRequest {
  PathView path;
  PathLockKind kind = PathLockKind::exact;
};

// Limits on the numbers of waiting and of held locks. Each request of an acquire() call counts. A call that would
// exceed a limit fails with would_block. `max_held` applies only to calls that need not wait; a call that has waited
// gets its locks even above that limit.
struct PathLockLimits {
  size_t max_waiting = 4096;
  size_t max_held = 65536;
};

struct PathLockCounts {
  uint64_t held = 0;
  uint64_t waiting = 0;
  uint64_t timeouts_total = 0;
  uint64_t rejected_total = 0;  // requests that exceeded a limit
};

class PathLockTable {
  struct State;
  struct Batch;

 public:
  explicit PathLockTable(PathLockLimits limits = {});
  // All Held objects must have been released.
  ~PathLockTable();
  PathLockTable(const PathLockTable&) = delete;
  PathLockTable& operator=(const PathLockTable&) = delete;

  // Owns granted locks and releases them when destroyed. Any thread may release them.
  class Held {
   public:
    Held() noexcept;
    Held(Held&& other) noexcept;
    Held& operator=(Held&& other) noexcept;
    ~Held();
    void release() noexcept;
    explicit operator bool() const noexcept { return batch_ != nullptr; }

   private:
    friend class PathLockTable;
    Held(State* state, std::unique_ptr<Batch> batch) noexcept;
    State* state_;
    std::unique_ptr<Batch> batch_;
  };

  // Waits until all requests can be granted together. The paths are copied. Requests of one batch never conflict with
  // each other.
  // Errors: timeout; would_block if a limit is exceeded, or on a conflict if the deadline has already passed.
  Result<Held> acquire(std::span<const PathLockRequest> requests, Deadline deadline);

  PathLockCounts counts() const;

 private:
  std::unique_ptr<State> state_;
};

}  // namespace ragfs
