#include "ragfs/providers/plugin/value_tag.h"

#include <cstring>

#include "ragfs/base/hash.h"

namespace ragfs::engine {
namespace {

constexpr uint32_t kMagic = 0x31564752;  // "RGV1"

struct ValueTag {
  uint32_t magic = kMagic;
  uint32_t kind = 0;
  uint64_t checksum = 0;
};
static_assert(sizeof(ValueTag) == kTagBytes);

uint64_t checksum_of(uint32_t kind, std::string_view key, std::string_view header, std::string_view payload) {
  const uint64_t key_hash = hash64(key, header.size() + payload.size());
  if (kind == static_cast<uint32_t>(TagKind::key_and_size)) return key_hash;
  if (header.empty()) return hash64(payload, key_hash);
  XXH3_state_t state;  // streaming, because the reader hashes both parts as one buffer
  XXH3_INITSTATE(&state);
  XXH3_64bits_reset_withSeed(&state, key_hash);
  XXH3_64bits_update(&state, header.data(), header.size());
  XXH3_64bits_update(&state, payload.data(), payload.size());
  return XXH3_64bits_digest(&state);
}

}  // namespace

std::string make_tag(TagKind kind, std::string_view key, std::string_view header, std::string_view payload) {
  ValueTag tag;
  tag.kind = static_cast<uint32_t>(kind);
  tag.checksum = checksum_of(tag.kind, key, header, payload);
  return {reinterpret_cast<const char*>(&tag), sizeof tag};
}

bool tag_is_valid(std::string_view key, std::string_view stored) {
  ValueTag tag;
  if (stored.size() < sizeof tag) return false;
  std::memcpy(&tag, stored.data(), sizeof tag);
  if (tag.magic != kMagic || tag.kind < 1 || tag.kind > 2) return false;
  return tag.checksum == checksum_of(tag.kind, key, "", stored.substr(sizeof tag));
}

}  // namespace ragfs::engine
