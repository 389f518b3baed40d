// PairingTable: lists the backups that a primary has been copied to, each with its ID and generation (see
// backup_lease.h). The table is stored in the primary (docs/internals/formats.md).
//
// Thread safety: a value type.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs {

class PairingTable {
 public:
  // Errors: invalid_data.
  static Result<PairingTable> decode(std::string_view bytes);
  std::string encode() const;

  // Whether the primary's list of backups has an entry with this configured name, whichever storage that backup used.
  bool has_name(std::string_view name) const;
  // Returns the counter with which a rollback of the primary is detected (backup_lease.h), or 0 for an unknown backup.
  uint64_t generation(uint64_t backup_id) const;
  // Increments the backup's generation, and returns the new value. An unknown backup is added. If the table is full,
  // the backup that has been unused for the longest time is dropped.
  uint64_t raise_generation(uint64_t backup_id, std::string_view name);

 private:
  struct Pairing {
    uint64_t backup_id = 0;
    uint64_t name_hash = 0;
    uint64_t generation = 0;
  };

  std::vector<Pairing> pairings_;  // least recently used first
};

}  // namespace ragfs
