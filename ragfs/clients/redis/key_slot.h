// Computes the hash slot of a key as the Redis Cluster specification defines it: CRC-16 (XMODEM) modulo 16384. If the
// key contains a non-empty {hash tag}, only the tag is hashed.
//
// Thread-safety: pure functions.
#pragma once

#include <cstdint>
#include <string_view>

namespace ragfs::redis {

inline constexpr uint16_t kSlots = 16384;

uint16_t crc16(std::string_view bytes);
uint16_t key_slot(std::string_view key);

}  // namespace ragfs::redis
