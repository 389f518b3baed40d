// Helpers for memory tier tests: create a tier, and put and get without passing a hash.
//
// Thread-safety: the same as MemoryTier.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/store/memory/memory_tier.h"

namespace ragfs {

inline std::unique_ptr<MemoryTier> make_tier(MemoryTierConfig config = {}) {
  auto tier = MemoryTier::create(config);
  EXPECT_TRUE(tier.has_value()) << (tier ? "" : tier.error().text());
  return std::move(tier.value());
}

inline Result<void> put(MemoryTier& tier, std::string_view key, std::string_view value,
                        MemoryTier::PutOptions options = {}) {
  return tier.put({.key = key, .hash = hash64(key), .head = "", .tail = value, .options = options});
}

inline std::optional<Bytes> get(MemoryTier& tier, std::string_view key) { return tier.get(key, hash64(key)); }

// Returns the value, or "<miss>".
inline std::string get_text(MemoryTier& tier, std::string_view key) {
  return get(tier, key).value_or(Bytes::from_static("<miss>")).str();
}

}  // namespace ragfs
