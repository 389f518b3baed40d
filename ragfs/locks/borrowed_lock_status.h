// BorrowedLockStatus: the figures and the health of path locks that OpenViking's bundled module manages.
//
// Only Python code can call that module. The threads of the health monitor, the control socket and the metrics endpoint
// must not wait for Python's global lock without a bound, so they do not call it. Instead, they ask a question here and
// wait for a limited time, and a thread of the Python package answers. Nothing runs while nobody asks.
// Thread-safety: all methods may be called from any thread. In a child of fork(), the object is closed.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/locks/manager/lock_manager.h"

namespace ragfs {

struct BorrowedLockFigures {
  uint64_t active = 0;   // lock sets that this process holds
  uint64_t refused = 0;  // requests that failed because another owner held a path
  uint64_t stale_removed = 0;
  LockWaitTotals waits = {};
  std::vector<LockConflict> conflicts = {};  // the most recent ones, oldest first
};

class BorrowedLockStatus {
 public:
  // Each question has its own answering thread, so that a server that hangs does not delay the figures.
  enum class Question : uint8_t { figures, health };

  // `provider` is the setting pathlock.provider.
  explicit BorrowedLockStatus(std::string provider);

  const std::string& provider() const { return provider_; }
  // False for lock files, whose health is that of their mount, and for locks in memory.
  bool has_server() const { return provider_ != "filesystem" && provider_ != "memory"; }
  // Returns a name such as "Redis at 10.0.0.5:6379". It contains no credentials.
  std::string server() const;
  // Returns the current figures, or the previous ones if no answer arrives within half a second.
  BorrowedLockFigures figures();
  // Sends a request to the server. Succeeds after close(). Errors, which name the server: unavailable; timeout.
  Result<void> check(Deadline deadline);

  // --- For the Python package ---

  void set_server(std::string name);
  // Waits until `question` is asked. The caller must then answer it. Returns false after close().
  bool wait_for(Question question);
  void answer_figures(BorrowedLockFigures figures);
  // `failure` is the text of the server's error, if there was one.
  void answer_health(std::optional<std::string> failure);

  // Ends all waits. Final and idempotent.
  void close();

 private:
  // Questions are numbered. An answer applies to all questions that were asked before the work on it began.
  struct Progress {
    uint64_t asked = 0;
    uint64_t begun = 0;
    uint64_t answered = 0;
  };
  struct State {
    std::array<Progress, 2> progress = {};  // by Question
    std::string server = "the server";
    BorrowedLockFigures figures;
    std::optional<std::string> failure;
    bool is_closed = false;
  };

  Progress& progress_of(Question question) RAGFS_REQUIRES(mutex_);
  // Returns whether the answer has arrived.
  bool ask(Question question, Deadline deadline) RAGFS_REQUIRES(mutex_);
  void finish(Question question) RAGFS_REQUIRES(mutex_);

  const std::string provider_;
  mutable Mutex mutex_;
  CondVar changed_;
  State state_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_;
};

}  // namespace ragfs
