// BackgroundReleases: removes the lock files of released locks on other threads, so that the callers need not wait.
//
// Until its removal has ended, such a file still looks like a held lock. FileLockStore therefore waits for it before
// every step that could find the file.
// Bounds: kMaxReleases removals are unfinished at a time, and each ends when its token would expire.
// Thread-safety: all methods may be called from any thread. No mutex is held during a removal.
#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <string>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {

class BackgroundReleases {
 public:
  static constexpr size_t kMaxReleases = 64;

  // Interrupts the unfinished removals. Their tokens then expire.
  ~BackgroundReleases();

  // Starts `remove`, which removes the file of an exact lock of `path`. Returns false if the caller must run it itself,
  // because too many removals are unfinished or no thread is available. The caller may hold its own mutex.
  bool try_start(std::string_view path, std::function<void()> remove);
  // Waits for the removals that were started for `path`, and with `tree` also for those below it. An interrupt ends the
  // wait.
  void wait_for(std::string_view path, bool tree);

 private:
  struct Release {
    uint64_t number = 0;
    std::string path;
    std::function<void()> remove;  // empty once a thread has taken it
  };

  void work();

  Cancellation stop_;
  Mutex mutex_;
  CondVar ended_;
  uint64_t started_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::list<Release> unfinished_ RAGFS_GUARDED_BY(mutex_);
  ThreadPool pool_{{.name = "ragfs-release", .max_threads = kMaxReleases}, [this] { work(); }};
};

}  // namespace ragfs
