// Identifiers that a writer stores in the epoch pointer and the last-writer record.
//
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <fmt/format.h>
#include <unistd.h>

#include <array>
#include <cstdint>
#include <string>

#include "ragfs/base/random.h"

namespace ragfs {

// Never 0, which means "no run".
inline uint64_t random_run_id() { return random_u64() | 1; }

// Always odd. An even epoch means that the cache is bypassed.
inline uint64_t random_active_epoch() { return random_u64() | 1; }

// For messages to the operator: "pid 4711 on host".
inline std::string describe_process() {
  std::array<char, 256> host{};
  if (::gethostname(host.data(), host.size() - 1) != 0) host[0] = '\0';
  return fmt::format("pid {} on {}", ::getpid(), host.data());
}

}  // namespace ragfs
