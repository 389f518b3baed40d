// PairingTable: the backups that a primary has been copied to. It is stored in the primary (docs/internals/formats.md).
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

  // Whether any storage has served as the backup with this name.
  bool has_name(std::string_view name) const;
  // Returns 0 for an unknown backup.
  uint64_t generation(uint64_t backup_id) const;
  // Returns the new generation. A full table forgets the backup that has been unused for the longest time.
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
