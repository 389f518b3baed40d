#include "ragfs/cache/format/key_space.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

#include "ragfs/base/check.h"

namespace ragfs {
namespace {

constexpr size_t kMaxPlainPart = 24;

constexpr std::array<bool, 256> kIsKeyChar = [] {
  std::array<bool, 256> table{};
  for (int c = '0'; c <= '9'; ++c) table[c] = true;
  for (int c = 'A'; c <= 'Z'; ++c) table[c] = true;
  for (int c = 'a'; c <= 'z'; ++c) table[c] = true;
  table['_'] = table['-'] = true;
  return table;
}();

bool is_plain_part(std::string_view part) {
  if (part.empty() || part.size() > kMaxPlainPart) return false;
  for (const char c : part) {
    if (!kIsKeyChar[static_cast<unsigned char>(c)]) return false;
  }
  // A name that looks like the result of hashing ("h_" and 22 characters) must not appear unchanged in a key. It is
  // hashed too, so that it cannot collide with the hashed form of another name.
  return !(part.size() == kMaxPlainPart && part.starts_with("h_"));
}

// Writes the 32 hexadecimal digits of `hash` with SIMD: spreads the nibbles over bytes, then converts them to ASCII.
inline void put_hex(char* out, const Hash128& hash) {
  using Bytes16 = uint8_t __attribute__((vector_size(16)));
  const std::array<uint64_t, 2> in_reading_order = {__builtin_bswap64(hash.high), __builtin_bswap64(hash.low)};
  const auto bytes = std::bit_cast<Bytes16>(in_reading_order);
  const Bytes16 high = bytes >> 4;
  const Bytes16 low = bytes & 15;
  const Bytes16 first = __builtin_shufflevector(high, low, 0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23);
  const Bytes16 second =
      __builtin_shufflevector(high, low, 8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15, 31);
  for (const Bytes16& nibbles : {first, second}) {
    const Bytes16 digits = nibbles + '0' + (static_cast<Bytes16>(nibbles > 9) & ('a' - 10 - '0'));
    std::memcpy(out, &digits, sizeof digits);
    out += sizeof digits;
  }
}

std::string_view first_component(PathView path) {
  if (path.is_root()) return "_";
  const std::string_view rest = path.text().substr(1);
  return rest.substr(0, rest.find('/'));
}

}  // namespace

std::string encode_key_part(std::string_view part) {
  if (is_plain_part(part)) return std::string(part);
  const Hash128 hash = hash128(part);
  return fmt::format("h_{:016x}{:06x}", hash.high, hash.low >> 40);  // kMaxPlainPart characters in total
}

size_t scope_length(PathView path) {
  const std::string_view text = path.text();
  const size_t account_end = text.find('/', 1);
  if (account_end == std::string_view::npos) return text.size();
  const size_t kind_end = std::min(text.find('/', account_end + 1), text.size());
  const std::string_view kind = text.substr(account_end + 1, kind_end - account_end - 1);
  if (kind == "temp") return kind_end;
  const bool named = kind == "resources" || kind == "user" || kind == "agent" || kind == "session";
  if (!named || kind_end == text.size()) return account_end;
  return std::min(text.find('/', kind_end + 1), text.size());
}

KeySpace::KeySpace(std::string_view name_space) {
  constexpr std::string_view kNames[] = {"file:", "dir:"};  // in the order of ObjectKind
  for (size_t i = 0; i < prefixes_.size(); ++i) {
    const std::string prefix = std::string(kNames[i]) + encode_key_part(name_space) + ":";
    static_assert(std::string_view("file::").size() + kMaxPlainPart <= sizeof(Prefix::text));
    std::ranges::copy(prefix, prefixes_[i].text.begin());
    prefixes_[i].size = prefix.size();
  }
}

bool KeySpace::owns(std::string_view key) const {
  return std::ranges::any_of(prefixes_, [&](const Prefix& prefix) {
    return key.starts_with(std::string_view(prefix.text.data(), prefix.size));
  });
}

CacheKey KeySpace::key(ObjectKind kind, uint64_t identity_hash, PathView path) const {
  RAGFS_DCHECK(kind != ObjectKind::subtree);
  const Hash128 hash = hash128(path.text(), identity_hash);
  return CacheKey::build(key_hash(kind, identity_hash, path), [&](char* const text) {
    const Prefix& prefix = prefixes_[static_cast<size_t>(kind) - 1];
    std::memcpy(text, prefix.text.data(), prefix.text.size());  // a constant size lets the compiler inline it
    char* out = text + prefix.size;
    const std::string_view account = first_component(path);
    if (is_plain_part(account)) {
      for (const char c : account) *out++ = c;
    } else {
      const std::string encoded = encode_key_part(account);
      out = std::ranges::copy(encoded, out).out;
    }
    *out++ = ':';
    put_hex(out, hash);
    return static_cast<size_t>(out + 32 - text);
  });
}

CacheKey KeySpace::block_key(const CacheKey& file, uint64_t index) {
  return CacheKey(fmt::format("{}-{}", file.text(), index), block_key_hash(file, index));
}

bool KeySpace::is_block_key(const CacheKey& key) {
  const std::string_view text = key.text();
  return text.substr(text.rfind(':') + 1).contains('-');  // only the key of a block has a '-' after its last ':'
}

std::array<std::string, 2> KeySpace::account_prefixes(std::string_view account) const {
  const std::string part = encode_key_part(account);
  std::array<std::string, 2> out;
  std::ranges::transform(prefixes_, out.begin(), [&](const Prefix& prefix) {
    return std::string(prefix.text.data(), prefix.size) + part + ":";
  });
  return out;
}

}  // namespace ragfs
