// UpstreamCache: invalidates the entries that OpenViking's own module ("upstream") keeps in its cache provider.
//
// Upstream may run beside this process, or after it. It does not read the invalidation log, and OpenViking writes back
// what it has read, so a stale entry would undo our mutations. Upstream serves an entry only while one key, the
// generation of the root directory, has the value that the entry was stored with. Each mutation sets a random value.
// So does each new lock file, because upstream would otherwise lock a tree that contains one of our locks.
// Thread-safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <cstdint>
#include <memory>
#include <string>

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
  // `provider` is OpenViking's, `redis` or `dynamic`, with its `service_name` as the namespace. Does not connect yet.
  // Errors: config.
  static Result<std::shared_ptr<UpstreamCache>> create(const CacheConfig& provider, std::shared_ptr<Log> log);

  // Invalidates all entries. Errors: those of the provider. They are logged, and retried in the background.
  Result<void> invalidate();
  // Like invalidate(), but waits only briefly, and repeats it in the background a second after the last call.
  void invalidate_after_mutation();
  // Call before the process exits. Does the pending background work now, and logs an error if that fails.
  void finish();

 private:
  enum class State : uint8_t {
    healthy,
    failing,   // mutations hardly wait for the provider
    reported,  // the same, and finish() has logged it
  };

  UpstreamCache(CacheConfig provider, std::shared_ptr<redis::RedisClient> redis, std::shared_ptr<Log> log);
  State state() const;
  std::shared_ptr<dynamic::ProviderLibrary> library() const;
  // Does nothing for Redis, or if the library is open.
  Result<void> open_library();
  Result<void> set_generation(Deadline deadline);
  // Sets the generation and the state. Ignores the caller's interrupts.
  Result<void> invalidate_within(int64_t timeout_ms);
  void record_result(const Result<void>& result);
  Deadline run_in_background();

  const CacheConfig provider_;
  const std::string key_;
  const std::shared_ptr<redis::RedisClient> redis_;  // nullptr for a library
  const std::shared_ptr<Log> log_;
  mutable Mutex mutex_;
  std::shared_ptr<dynamic::ProviderLibrary> library_ RAGFS_GUARDED_BY(mutex_);
  State state_ RAGFS_GUARDED_BY(mutex_) = State::healthy;
  Deadline repeat_at_ RAGFS_GUARDED_BY(mutex_);  // never() once the last mutation's invalidation has been repeated
  const ForkGuard fork_guard_;
  PeriodicTask task_{"ragfs-upstream", [this] { return run_in_background(); }};
};

// Returns `files` with a layer that invalidates `upstream` before a mutation returns, even a failed one.
std::shared_ptr<FileSystem> with_upstream_invalidation(std::shared_ptr<FileSystem> files,
                                                       std::shared_ptr<UpstreamCache> upstream);

}  // namespace ragfs
