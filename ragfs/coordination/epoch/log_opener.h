// LogOpener: opens the log that the epoch record names, and keeps that log open for as long as the record names it.
//
// It knows nothing about leases, and does not change the record.
// Thread safety: not thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "ragfs/coordination/epoch/epoch_record.h"
#include "ragfs/coordination/epoch/record_log_source.h"

namespace ragfs {

class LogOpener {
 public:
  // `options` must outlive the opener.
  explicit LogOpener(const RecordLogOptions& options);

  // Makes StoredEpoch::incarnation a part of the epoch number in each later LogGrant, so that the cache entries of
  // another copy of the database are revalidated. The incarnation does not affect which log is granted.
  void set_incarnation(uint64_t incarnation) { incarnation_ = incarnation; }

  // Opens the log that `record` names, and returns the permission to use it (a grant). The record must not be pending,
  // and the caller fills in the time at which the grant ends. If this node cannot use the log, the grant's `may_write`
  // is false. `failed` is the epoch whose log has just failed, or 0.
  // Errors: timeout (at `deadline`, or after an interrupt), and the errors of the host's LogSource.
  Result<LogGrant> open(const EpochRecord& record, LogNeed need, uint64_t failed, Deadline deadline);
  // Like open(), but always opens this host's log in shared memory (the ring).
  Result<LogGrant> open_ring(uint64_t record_epoch, LogNeed need, uint64_t failed, Deadline deadline);
  // Returns a LogGrant that has no log, so that the process revalidates every hit. If the opener was using this host's
  // log in shared memory, it stops doing so.
  LogGrant without_log(uint64_t record_epoch, bool may_write, std::string reason);
  // Returns the log in which writers take their IntentLocks while there is no invalidation log (LogGrant::lock_log).
  // That is the host's log in shared memory if `single_host` is set or no Redis is configured, and otherwise the log in
  // the configured Redis. Returns nullptr while that log does not work.
  std::shared_ptr<InvalidationLog> open_lock_log(Deadline deadline);

  // Makes `record` name this node's own log, which is the log in the configured Redis, or the host's ring if no Redis
  // is configured. Returns false, and leaves `record` unchanged, if the Redis log does not work.
  bool name_own_log(EpochRecord& record, Deadline deadline);
  // True if the log that `record` names, or proposes for the next epoch, certainly belongs to another host, or to a
  // process with other settings.
  bool is_foreign(const EpochRecord& record) const;
  // The next two methods send no request. They rely on what the last open() of `record` has found.
  //
  // True if this node has used the Redis log that `record` names, and the Redis server no longer has that log.
  bool has_lost_log(const EpochRecord& record) const;
  // True if Redis failed for any reason other than a missing log.
  bool is_redis_down(const EpochRecord& record) const;

 private:
  // This node's state for the Redis log that the epoch record has named most recently.
  struct NamedRedisLog {
    std::string id;
    std::shared_ptr<InvalidationLog> log;  // nullptr until it has been opened
    bool was_used = false;
    std::optional<Error> error;  // Why the log cannot be used now.
    int64_t retry_at_ns = 0;
  };

  // Computes LogGrant::epoch, which becomes a part of the stamps. All nodes that use the same log and the same
  // incarnation of the backend compute the same number, so they can use each other's entries in a shared cache
  // provider.
  uint64_t grant_epoch(uint64_t record_epoch, std::string_view log_id) const;
  Result<LogGrant> open_redis(const EpochRecord& record, LogNeed need, uint64_t failed, Deadline deadline);
  // Returns a LogGrant that has no log and forbids writes, because this process cannot use the log that `record` names.
  // Remembers `cause` for later status messages.
  LogGrant unusable(const EpochRecord& record, std::string cause);
  // Explains to the operator why the epoch record names no log. The record does not store a cause, so the text gives
  // the last cause that this node has seen.
  std::string describe_missing_log() const;
  // Opens redis_.log if necessary, and tests that it accepts an entry.
  Result<void> test_redis(Deadline deadline);
  // Stops using the log in shared memory (the ring). Returns the presence locks, which make this process visible to the
  // others on its host. The locks have the tag 0, which means that this process uses no ring.
  std::shared_ptr<Presence> untagged_presence();

  const RecordLogOptions& options_;
  const std::string host_id_;
  uint64_t incarnation_ = 0;
  // Provides this host's log in shared memory. It is nullptr while that log is not in use.
  std::unique_ptr<LogSource> ring_source_;
  uint64_t ring_epoch_ = 0;  // The epoch that ring_source_ returned last.
  // Makes this process visible to the others on its host while it uses Redis or no log.
  std::shared_ptr<Presence> presence_;
  NamedRedisLog redis_;
  std::shared_ptr<InvalidationLog> lock_log_;
  int64_t lock_log_retry_at_ns_ = 0;
  std::optional<Error> own_log_error_;  // The last error of name_own_log(). Cleared when Redis works again.
  std::string last_cause_;              // The last `cause` that was passed to unusable().
  int64_t last_cause_ns_ = 0;
};

}  // namespace ragfs
