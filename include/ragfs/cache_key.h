// CacheKey: the name of an object in a cache provider, with a precomputed 64-bit hash.
//
// A key has at most 128 characters of [A-Za-z0-9:_-], which is openYuanrong's limit. The keys of files and listings are
// "file:{namespace}:{account}:{hash}" and "dir:...", where the hash is XXH3-128 of the backend identity and the path.
// That field of the text is distinct from the 64-bit hash(), which is meant for in-memory tables.
// docs/internals/formats.md lists all key formats. Providers should treat keys as opaque.
// Thread safety: a value type that owns its text and never allocates.
#pragma once

#include <array>
#include <cstdint>
#include <cstring>
#include <string_view>

namespace ragfs {

inline constexpr size_t kMaxKeyBytes = 128;

class CacheKey {
 public:
  CacheKey() = default;
  // `text` must have 1 to kMaxKeyBytes characters; longer text is truncated. The hash is XXH3-64 of the text.
  explicit CacheKey(std::string_view text);
  // Uses a precomputed hash. Equal text must always be given the same hash.
  CacheKey(std::string_view text, uint64_t hash)
      : hash_(hash), size_(static_cast<uint8_t>(text.size() < kMaxKeyBytes ? text.size() : kMaxKeyBytes)) {
    std::memcpy(text_.data(), text.data(), size_);
  }

  // Builds the text in place, to avoid a copy. `write(char* out)` must write at most kMaxKeyBytes characters to `out`
  // and return their number.
  template <typename Write>
  static CacheKey build(uint64_t hash, const Write& write) {
    CacheKey key;
    key.hash_ = hash;
    key.size_ = static_cast<uint8_t>(write(key.text_.data()));
    return key;
  }

  // Valid as long as this key. Not NUL-terminated.
  std::string_view text() const noexcept { return {text_.data(), size_}; }
  // Uniformly distributed, so a provider may use it for its index.
  uint64_t hash() const noexcept { return hash_; }
  friend bool operator==(const CacheKey& a, const CacheKey& b) noexcept {
    return a.hash_ == b.hash_ && a.text() == b.text();
  }

 private:
  uint64_t hash_ = 0;
  uint8_t size_ = 0;
  std::array<char, kMaxKeyBytes> text_;  // left uninitialized, because every lookup constructs a key
};

// Returns the account field of "kind:namespace:account:hash" as a view into `key`, or "" if the key has none.
inline std::string_view account_of_key(std::string_view key) noexcept {
  const size_t name_space = key.find(':');
  if (name_space == std::string_view::npos) return {};
  const size_t account = key.find(':', name_space + 1);
  if (account == std::string_view::npos) return {};
  const size_t end = key.find(':', account + 1);
  return end == std::string_view::npos ? std::string_view() : key.substr(account + 1, end - account - 1);
}

}  // namespace ragfs
