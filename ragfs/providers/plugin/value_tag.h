// Integrity tags: a 16-byte prefix on every value in an engine (docs/internals/formats.md, "Engine values").
//
// The tag detects a value that belongs to another key, has the wrong length, or is torn (a mixture of two writes). It
// also makes empty values storable in engines that reject them.
// Thread safety: pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace ragfs::engine {

inline constexpr size_t kTagBytes = 16;

// The data that the tag's checksum covers. The kind is stored in the tag, so readers need not know it.
enum class TagKind : uint32_t {
  key_and_size = 1,  // enough for engines that never return torn values
  all_bytes = 2,     // the key, the size and the whole value; also detects torn values
};

// Returns the tag to store in front of the value, which is `header` followed by `payload` (see ValueParts).
std::string make_tag(TagKind kind, std::string_view key, std::string_view header, std::string_view payload);
// Returns whether `stored`, including its tag, is an intact value of `key`.
bool tag_is_valid(std::string_view key, std::string_view stored);

}  // namespace ragfs::engine
