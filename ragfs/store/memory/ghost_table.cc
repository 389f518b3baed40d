#include "ragfs/store/memory/ghost_table.h"

#include <algorithm>
#include <bit>

namespace ragfs {

void GhostTable::add(uint64_t hash, size_t capacity) {
  if (slots_.size() <= capacity) slots_.assign(std::max(std::bit_ceil(capacity + 1), kWays), 0);
  uint16_t* set = set_of(hash);
  std::copy_backward(set, set + kWays - 1, set + kWays);
  set[0] = fingerprint_of(hash);
}

bool GhostTable::take(uint64_t hash) noexcept {
  if (slots_.empty()) return false;
  uint16_t* set = set_of(hash);
  uint16_t* found = std::find(set, set + kWays, fingerprint_of(hash));
  if (found == set + kWays) return false;
  std::copy(found + 1, set + kWays, found);
  set[kWays - 1] = 0;
  return true;
}

}  // namespace ragfs
