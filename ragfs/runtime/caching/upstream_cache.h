// UpstreamCache: invalidates the entries that OpenViking's own module ("upstream") keeps in its cache provider.
//
// Upstream may run at the same time as this process, or later. It does not read the invalidation log, so our mutations
// would leave stale entries in its cache. OpenViking writes back what it has read, so a stale entry could even undo a
// mutation.
// Up to OpenViking 0.5.3, upstream serves an entry only while one key, the "generation" of the root directory, still
// has the value that it had when the entry was stored. Later releases instead name all entries in an index, also those
// that they are still filling. Each of our mutations sets the generation to a random value and deletes the indexed
// entries, because a command cannot know the release. The creation of a lock file does so too, because upstream could
// otherwise miss our lock and lock a tree that contains it.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/log.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/config.h"
#include "ragfs/file_system.h"

namespace ragfs::dynamic {
class ProviderLibrary;
}
namespace ragfs::redis {
class RedisClient;
}

namespace ragfs {

class UpstreamCache {
 public:
  // `provider` holds the settings of OpenViking's cache provider, which is `redis` or `dynamic`. Its namespace must be
  // OpenViking's `service_name`. This function does not connect yet. Errors: config.
  static Result<std::shared_ptr<UpstreamCache>> create(const CacheConfig& provider, std::shared_ptr<Log> log);

  // Invalidates all entries of upstream's cache. Errors: those of the provider. After an error, the failure is logged
  // and the invalidation is retried in the background.
  Result<void> invalidate();
  // Like invalidate(), but waits only briefly for the provider. One second after the last call, the invalidation is
  // repeated in the background.
  void invalidate_after_mutation();
  // Call before the process exits. Does the pending background work now, and logs an error if that fails.
  void finish();

 private:
  enum class State : uint8_t {
    healthy,
    failing,   // the last invalidation failed, so mutations wait only very briefly for the provider
    reported,  // like `failing`, and finish() has logged the failure
  };

  UpstreamCache(CacheConfig provider, std::shared_ptr<redis::RedisClient> redis, std::shared_ptr<Log> log);
  State state() const;
  std::shared_ptr<dynamic::ProviderLibrary> library() const;
  // Does nothing for Redis, or if the library is open.
  Result<void> open_library();
  Result<void> invalidate_entries(Deadline deadline);
  // Invalidates the entries within `timeout_ms`, and updates state_ with the result. Ignores interrupts of the calling
  // thread.
  Result<void> invalidate_within(int64_t timeout_ms);
  void record_result(const Result<void>& result);
  Deadline run_in_background();

  const CacheConfig provider_;
  const std::string key_;  // of the generation
  const std::vector<std::string> indexes_;
  const std::shared_ptr<redis::RedisClient> redis_;  // nullptr if the provider is a dynamic library
  const std::shared_ptr<Log> log_;
  mutable Mutex mutex_;
  std::shared_ptr<dynamic::ProviderLibrary> library_ RAGFS_GUARDED_BY(mutex_);
  State state_ RAGFS_GUARDED_BY(mutex_) = State::healthy;
  // When the background task repeats the last mutation's invalidation. It is never() if no repetition is pending.
  Deadline repeat_at_ RAGFS_GUARDED_BY(mutex_);
  const ForkGuard fork_guard_;
  PeriodicTask task_{"ragfs-upstream", [this] { return run_in_background(); }};
};

// Returns a file system that forwards to `files`, and invalidates `upstream` before each mutation returns, even if the
// mutation has failed.
std::shared_ptr<FileSystem> with_upstream_invalidation(std::shared_ptr<FileSystem> files,
                                                       std::shared_ptr<UpstreamCache> upstream);

}  // namespace ragfs
