// AbandonedTokens: the tokens of this process that may be in a lock file although they hold no lock.
//
// A failed release leaves such a token, and so does a creation with an unknown outcome. In an object store, a delayed
// PUT can also create a lock file again after its release. Only this process knows that these tokens hold no lock. It
// may remove them at once, whereas other processes must wait until they expire. If the store enforces conditional
// DELETEs, a background task therefore looks for these tokens and removes them, during the 12 s in which a delayed
// request is expected.
// Bounds: each table has at most kMaxEntries entries. A token without an entry expires as usual.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/locks/manager/lock_token.h"

namespace ragfs {

class AbandonedTokens {
 public:
  // The background task calls `remove_if_abandoned` periodically with the path of each watched lock file.
  AbandonedTokens(int64_t expire_ms, std::function<void(const std::string&)> remove_if_abandoned)
      : expire_ms_(expire_ms), remove_if_abandoned_(std::move(remove_if_abandoned)) {}

  // Marks all tokens that `owner` has written to `file` so far as abandoned: they no longer hold a lock.
  void add_owner(const std::string& file, const std::string& owner);
  // Marks one token as abandoned after it has been removed or replaced, in case a delayed PUT writes it again.
  void add(const std::string& file, const LockToken& token);
  bool contains(const std::string& file, const LockToken& token) const;
  // Like contains(), but matches only the tokens that were passed to add(). An entry from add_owner() could also match
  // a new, valid token of that owner if the clock was set back.
  bool contains_exactly(const std::string& file, const LockToken& token) const;

  // Makes the background task check `file` repeatedly for the next 12 s. Call it after a request for `file` whose
  // outcome is unknown.
  void watch(const std::string& file);
  // Permanently ends the background task that removes abandoned tokens, and waits for it.
  void stop() { task_.stop(); }

 private:
  static constexpr size_t kMaxEntries = 4'096;

  Deadline check_watched();

  const int64_t expire_ms_;
  const std::function<void(const std::string&)> remove_if_abandoned_;
  mutable Mutex mutex_;
  // For each pair of a lock file and an owner, the wall clock time at which add_owner() was called.
  std::map<std::pair<std::string, std::string>, int64_t> owners_ RAGFS_GUARDED_BY(mutex_);
  std::deque<std::pair<std::string, LockToken>> tokens_ RAGFS_GUARDED_BY(mutex_);  // the oldest first
  std::map<std::string, Deadline> watched_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask task_{"ragfs-locks", [this] { return check_watched(); }};
};

}  // namespace ragfs
