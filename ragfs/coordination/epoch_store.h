// EpochStore: access to the epoch record, a small record in the backend that names the tree's current log.
//
// s3::EpochObject implements this interface for S3, and SqlBackend implements it for PostgreSQL and MariaDB.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// Identifies one state of the epoch record, for compare-and-swap. The default value stands for a missing record.
struct EpochVersion {
  bool exists = false;
  // The record's version in the backend, such as an ETag. Without it, an existing record can be read but not replaced.
  std::optional<std::string> tag = {};
  friend bool operator==(const EpochVersion&, const EpochVersion&) = default;
};

struct StoredEpoch {
  std::string bytes;
  EpochVersion version;
  // Tells apart copies of the storage that have the same backend identity, such as a database and its replica. It also
  // changes whenever the storage may have lost writes. The value is not stored in the epoch record, because a copy of
  // the storage has the same record. It is 0 if the storage offers no such value.
  uint64_t incarnation = 0;
};

class EpochStore {
 public:
  virtual ~EpochStore() = default;
  // Reads the epoch record. Errors: those of the backend.
  virtual Result<StoredEpoch> read_epoch(Deadline deadline) = 0;
  enum class Swap : uint8_t { written, conflict };
  // Creates or replaces the record if it is still in the state `version`.
  // Errors: not_supported (no conditional writes), permission_denied, read_only. After any other error, the record may
  // have been written, so read it again.
  virtual Result<Swap> swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) = 0;
  // Returns the value that tells apart copies of this backend, such as a database and its replica
  // (StoredEpoch::incarnation).
  // Errors: those of the backend.
  virtual Result<uint64_t> read_incarnation(Deadline /*deadline*/) { return 0; }
  // Returns the name of another tree that contains this tree and has its own epoch record, or "" if none was found.
  virtual std::string find_enclosing_tree(Deadline /*deadline*/) { return ""; }

  // The next two methods store the state of the upgrade period, during which OpenViking's own module may still write
  // the tree (docs/internals/formats.md). The default implementations are for storage that OpenViking cannot use.
  //
  // Joins the running period, or starts a period of `period_ns`, and returns the nanoseconds that remain. Returns 0
  // instead if the period was already completed or the tree is new. Errors: those of the backend.
  virtual Result<int64_t> join_upgrade_period(int64_t /*period_ns*/, Deadline /*deadline*/) { return 0; }
  // Records that the tree needs no further upgrade period. Errors: those of the backend.
  virtual Result<void> complete_upgrade_period(Deadline /*deadline*/) { return {}; }
};

}  // namespace ragfs
