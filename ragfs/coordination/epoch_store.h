// EpochStore: access to the epoch record, a small record in the backend that names the tree's current log.
//
// s3::EpochObject implements it, and SqlBackend for PostgreSQL and MariaDB.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// One state of the record. The default is that of a missing record.
struct EpochVersion {
  bool exists = false;
  std::optional<std::string> tag = {};  // without one, an existing record can be read but not replaced
  friend bool operator==(const EpochVersion&, const EpochVersion&) = default;
};

struct StoredEpoch {
  std::string bytes;
  EpochVersion version;
  // Differs between copies of the storage that have one backend identity, and changes whenever the storage may have
  // lost writes. A copy includes the record, so this is not stored in it. 0 if the storage offers no such value.
  uint64_t incarnation = 0;
};

class EpochStore {
 public:
  virtual ~EpochStore() = default;
  // Errors: the backend's.
  virtual Result<StoredEpoch> read_epoch(Deadline deadline) = 0;
  enum class Swap : uint8_t { written, conflict };
  // Creates or replaces the record if it is still in the state `version`.
  // Errors: not_supported (no conditional writes), permission_denied, read_only; after others, read the record again.
  virtual Result<Swap> swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) = 0;
  // Returns StoredEpoch::incarnation. Errors: the backend's.
  virtual Result<uint64_t> read_incarnation(Deadline /*deadline*/) { return 0; }
  // Names another tree that contains this one and has its own record. Returns "" if none was found.
  virtual std::string find_enclosing_tree(Deadline /*deadline*/) { return ""; }

  // The upgrade period (docs/internals/formats.md). The defaults are for storage that OpenViking cannot use.
  // Returns the nanoseconds that remain, or 0 if the period was completed or the tree is new. Otherwise starts a period
  // of `period_ns`, unless one is running. Errors: the backend's.
  virtual Result<int64_t> join_upgrade_period(int64_t /*period_ns*/, Deadline /*deadline*/) { return 0; }
  // Records that the tree needs no further period. Errors: the backend's.
  virtual Result<void> complete_upgrade_period(Deadline /*deadline*/) { return {}; }
};

}  // namespace ragfs
