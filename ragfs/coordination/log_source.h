// LogSource: decides which invalidation log a node may use, and for how long.
//
// The implementations are in host/ (the ring of one host) and epoch/ (the log that the backend's epoch record names).
// Thread safety: the caller serializes all calls of a LogSource. A Presence may be used from any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "ragfs/coordination/invalidation_log.h"
#include "ragfs/coordination/startup_phase.h"

namespace ragfs {

// Which log a node uses: the ring in the shared memory of its host, the log in Redis, or none. A node without a log
// revalidates every hit.
enum class CoordinationMode : uint8_t { host, redis, revalidate };

// The presence locks of one node for one log. They detect processes on this host that use another log for the same
// data. Such a process is called foreign. The destructor releases the locks.
class Presence {
 public:
  virtual ~Presence() = default;
  // Shows the other processes on this host that this one caches the data, by taking the lock `caching`. Then looks for
  // a process that uses another log and holds the lock `writing`.
  // Errors: lock_conflict (there is such a process), not_supported (other processes might not see our locks), system
  // errors.
  virtual Result<void> probe_for_writers() = 0;
  enum class ForeignReaders : uint8_t { none, found };
  // Shows the other processes on this host that this one writes the data, by taking the lock `writing`. Then looks for
  // a process that uses another log and holds the lock `caching`.
  // Errors: transient system errors.
  virtual Result<ForeignReaders> announce_writer() = 0;
};

// Permission to use a log for a limited time. All grants of one epoch point to the same `log` and `presence` objects,
// unless those pointers are nullptr.
struct LogGrant {
  // Identifies the epoch in stamps. It changes whenever `log` changes, and whenever the backend's epoch record starts a
  // new epoch. Never 0.
  uint64_t epoch = 0;
  CoordinationMode mode = CoordinationMode::revalidate;
  std::shared_ptr<InvalidationLog> log;  // nullptr in the mode `revalidate`
  std::shared_ptr<Presence> presence;    // nullptr if no other process can reach the tree
  // False if this process must not write now, because a new epoch is not active yet, or because the epoch record is
  // damaged or names a log that this process cannot use.
  bool may_write = true;
  // The full length of the read lease, for which a reader may serve hits after a poll of Redis. The Coordinator
  // shortens it to allow for clock drift.
  int64_t read_lease_ns = 0;
  // The time on boot_clock() until which this grant may be used (the end of the epoch lease), already shortened to
  // allow for clock drift. If the backend's epoch record is missing and `single_host` is not set, the grant has no
  // lease, and this time is already in the past. It is INT64_MAX for the kinds of backend that never have an epoch
  // record.
  int64_t valid_until_ns = INT64_MAX;
  std::string reason;                         // If there is no log: why every hit is revalidated, and the remedy.
  StartupPhase startup = StartupPhase::none;  // Set if the log is missing only because of a normal start-up.
  // A log that serves only for the writers' IntentLocks while `log` is nullptr. Readers must not rely on it. May be
  // nullptr.
  std::shared_ptr<InvalidationLog> lock_log = {};
  // True while the nodes are choosing a log. Even an idle node then reads the epoch record twice a second.
  bool renews_soon = false;
  // True if some RAGFS processes are known to write this tree without appending to its log.
  bool has_unannounced_writes = false;
  // Until this time on boot_clock(), the status reports that another user of the backend has chosen a log that this
  // process does not share (CoordinationStatus::has_foreign_user).
  int64_t foreign_user_until_ns = INT64_MIN;
};

// Who asks a LogSource for permission to use a log: a reader, the background thread of LeaseRenewer, or a writer.
enum class LogNeed : uint8_t { read, background, write };

class LogSource {
 public:
  virtual ~LogSource() = default;
  // Returns a grant, which says which log this process may use, and for how long. Reads the epoch record, if the
  // backend has one, and may change the record if this node cannot use the log that it names. `failed` is the epoch
  // whose log has just failed, or 0. With LogNeed::write, the call waits until it can return a grant with `may_write`.
  // Errors: timeout, unavailable, and those of the backend.
  virtual Result<LogGrant> acquire(LogNeed need, uint64_t failed, Deadline deadline) = 0;
  // Tells the source that this node is writing. Returns true if the writer must call acquire() even if it has an epoch
  // lease. Unlike acquire(), this may be called from any thread at any time.
  virtual bool note_write() { return false; }
};

}  // namespace ragfs
