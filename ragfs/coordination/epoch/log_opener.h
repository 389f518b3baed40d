// LogOpener: opens the log that an epoch record names, and keeps it open while records name it.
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

  // Makes StoredEpoch::incarnation part of the epoch of later grants. It does not affect which log they name.
  void set_incarnation(uint64_t incarnation) { incarnation_ = incarnation; }

  // Returns a grant for an active record, without its lease. If this node cannot use the log, `may_write` is false.
  // `failed`: see LogSource::acquire(). Errors: timeout (`deadline` or an interrupt), those of the host's LogSource.
  Result<LogGrant> open(const EpochRecord& record, LogNeed need, uint64_t failed, Deadline deadline);
  // Like open(), for this host's ring.
  Result<LogGrant> open_ring(uint64_t record_epoch, LogNeed need, uint64_t failed, Deadline deadline);
  // Returns a grant for the mode `revalidate`, and leaves the ring.
  LogGrant without_log(uint64_t record_epoch, bool may_write, std::string reason);
  // Returns the LogGrant::lock_log: this node's own log, or its host's ring with `single_host`. Returns nullptr while
  // that log does not work.
  std::shared_ptr<InvalidationLog> open_lock_log(Deadline deadline);

  // Makes `record` name this node's own log: the configured Redis, or else this host. Returns false, and leaves
  // `record` unchanged, if that log does not work.
  bool name_own_log(EpochRecord& record, Deadline deadline);
  // True if the log or the claim in `record` is certainly that of another host, or of a process with other settings.
  bool is_foreign(const EpochRecord& record) const;
  // The next two make no request. They rely on what the last open() of `record` found.
  // True if this node has used the log, and its Redis no longer has it.
  bool has_lost_log(const EpochRecord& record) const;
  // True if Redis failed for any reason other than a missing log.
  bool is_redis_down(const EpochRecord& record) const;

 private:
  // This node's state for the Redis log that a record named last.
  struct NamedRedisLog {
    std::string id;
    std::shared_ptr<InvalidationLog> log;  // nullptr until it has been opened
    bool was_used = false;
    std::optional<Error> error;  // why it cannot be used now
    int64_t retry_at_ns = 0;
  };

  // All nodes of one incarnation compute the same number, so they can use each other's entries in a shared provider.
  uint64_t grant_epoch(uint64_t record_epoch, std::string_view log_id) const;
  Result<LogGrant> open_redis(const EpochRecord& record, LogNeed need, uint64_t failed, Deadline deadline);
  // Returns a grant for a record whose log this node cannot use, and remembers `cause`.
  LogGrant unusable(const EpochRecord& record, std::string cause);
  // The reason for a record that names no log. The record has no cause, so it gives the last one that this node saw.
  std::string describe_missing_log() const;
  // Opens redis_.log if necessary, and tests that it accepts an entry.
  Result<void> test_redis(Deadline deadline);
  // Leaves the ring, and returns the presence locks with the tag 0 (see make_presence()).
  std::shared_ptr<Presence> untagged_presence();

  const RecordLogOptions& options_;
  const std::string host_id_;
  uint64_t incarnation_ = 0;
  std::unique_ptr<LogSource> ring_source_;  // nullptr unless the last grant was for the ring
  uint64_t ring_epoch_ = 0;                 // of the last grant of ring_source_
  std::shared_ptr<Presence> presence_;      // for all other grants
  NamedRedisLog redis_;
  std::shared_ptr<InvalidationLog> lock_log_;
  int64_t lock_log_retry_at_ns_ = 0;
  std::optional<Error> own_log_error_;  // of name_own_log(), until Redis works again
  std::string last_cause_;              // of unusable()
  int64_t last_cause_ns_ = 0;
};

}  // namespace ragfs
