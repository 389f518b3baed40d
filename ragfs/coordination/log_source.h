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

// Which log a node uses: the ring of its host, the log in Redis, or none. Without a log, it revalidates every hit.
enum class CoordinationMode : uint8_t { host, redis, revalidate };

// The presence locks of one node for one log. They detect processes on this host that use another log for the same
// data. Such a process is called foreign. The destructor releases the locks.
class Presence {
 public:
  virtual ~Presence() = default;
  // Takes the lock `caching` if necessary, then probes.
  // Errors: lock_conflict (a foreign writer), not_supported (others might not see the locks), system errors.
  virtual Result<void> probe_for_writers() = 0;
  enum class ForeignReaders : uint8_t { none, found };
  // Takes the lock `writing`, then probes for foreign nodes that are caching. Errors: transient system errors.
  virtual Result<ForeignReaders> announce_writer() = 0;
};

// Permission to use a log. Grants of one epoch have the same `log` and `presence` objects, unless they are nullptr.
struct LogGrant {
  uint64_t epoch = 0;  // changes with `log`, and with the record's epoch; not 0
  CoordinationMode mode = CoordinationMode::revalidate;
  std::shared_ptr<InvalidationLog> log;  // nullptr in the mode `revalidate`
  std::shared_ptr<Presence> presence;    // nullptr if no other process can reach the tree
  bool may_write = true;                 // false if the epoch is pending, or names a log that this node cannot use
  int64_t read_lease_ns = 0;             // in full; the Coordinator allows for clock drift
  // The end of the epoch lease on boot_clock(), already shortened for clock drift. If the record is missing, the time
  // just before the request. INT64_MAX if the backend has no record.
  int64_t valid_until_ns = INT64_MAX;
  std::string reason;                         // for the mode `revalidate`: the cause and the remedy
  StartupPhase startup = StartupPhase::none;  // if it is the cause
  // Without `log`: a log that readers must not rely on, but in which writers take their IntentLocks. May be nullptr.
  std::shared_ptr<InvalidationLog> lock_log = {};
  bool renews_soon = false;  // the nodes are choosing a log, so even an idle one reads the record twice a second
  bool has_unannounced_writes = false;        // some RAGFS processes are known to write this tree without its log
  int64_t foreign_user_until_ns = INT64_MIN;  // on boot_clock(); see CoordinationStatus::has_foreign_user
};

// Who asks for a grant: a reader, the background thread of LeaseRenewer, or a writer.
enum class LogNeed : uint8_t { read, background, write };

class LogSource {
 public:
  virtual ~LogSource() = default;
  // Reads the epoch record, if there is one, and may change it if this node cannot work with it.
  // `failed` is the epoch whose log has just failed, or 0. With LogNeed::write, waits for a grant with `may_write`.
  // Errors: timeout, unavailable, the backend's.
  virtual Result<LogGrant> acquire(LogNeed need, uint64_t failed, Deadline deadline) = 0;
  // Reports a write. Returns true if it must call acquire() even if it has a lease. May be called from any thread.
  virtual bool note_write() { return false; }
};

}  // namespace ragfs
