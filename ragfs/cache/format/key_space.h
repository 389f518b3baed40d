// KeySpace: builds the provider keys of one namespace, which are stable across processes.
//
// A key is kind:namespace:account:hash. The hash is XXH3-128 of the normalised path, seeded with the hash of the
// backend identity, so another backend mounted at the same path never sees old entries. The account is the first
// component of the path ("_" for the root). A namespace or account that does not match [A-Za-z0-9_-]{1,24} is replaced
// by "h_" and 22 characters of its hash.
//
// A CacheKey also carries a second, 64-bit hash for in-memory tables: key_hash(). That hash is not part of the key's
// text. It is computed directly from the path, so that a hit in memory (CacheProvider::get_by_hash()) need not build
// the text.
// Thread-safety: immutable after construction.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "ragfs/base/hash.h"
#include "ragfs/cache_key.h"
#include "ragfs/path.h"

namespace ragfs {

// The kind of an object. The key of a file begins with "file", and that of a listing with "dir". A subtree is named
// only in the invalidation log, and has no entry in a provider. Envelopes store these values, so never renumber them.
enum class ObjectKind : uint8_t { file = 1, listing = 2, subtree = 3 };

// Derives a separate hash for each kind from `text_hash`, a hash of the path, so that the path is hashed only once.
constexpr uint64_t hash_of_kind(uint64_t text_hash, ObjectKind kind) {
  constexpr std::array<uint64_t, 3> kSalts = {0, 0x9e3779b97f4a7c15ULL, 0xc2b2ae3d27d4eb4fULL};
  return text_hash ^ kSalts[static_cast<size_t>(kind) - 1];
}

// Returns the length in bytes of the prefix of `path` that names its scope. A scope is one of OpenViking's units of
// data: /{account}/resources/<r>, /{account}/user/<space>, /{account}/agent/<space>, /{account}/session/<id> or
// /{account}/temp. For other paths it is the account. HotKeys tracks the most frequently read entries of each scope.
size_t scope_length(PathView path);

// Returns the form in which a namespace or account appears in a provider key. A short name of letters, digits, '_' and
// '-' normally stays unchanged. Any other name is replaced by "h_" and 22 characters of its hash.
std::string encode_key_part(std::string_view part);

class KeySpace {
 public:
  explicit KeySpace(std::string_view name_space);

  // Requires the kind of an entry: a file or a listing.
  CacheKey key(ObjectKind kind, uint64_t identity_hash, PathView path) const;
  // Returns the 64-bit hash, key().hash(), without building the key's text.
  // This hash also names the object in the invalidation log. It does not depend on the namespace, because all
  // namespaces share that log.
  static uint64_t key_hash(ObjectKind kind, uint64_t identity_hash, PathView path) {
    return hash_of_kind(hash64(path.text(), identity_hash), kind);
  }
  // These two return the key of block number `index` of a large file, and the hash of that key. A block's key is the
  // file's key plus a suffix. It thus has the same account prefix, so purging an account and limiting its share of the
  // cache also apply to its blocks.
  static CacheKey block_key(const CacheKey& file, uint64_t index);
  static uint64_t block_key_hash(const CacheKey& file, uint64_t index) { return mix64(file.hash() + index + 1); }
  static bool is_block_key(const CacheKey& key);
  // Returns the key prefixes of an account: one for its files, and one for its listings.
  std::array<std::string, 2> account_prefixes(std::string_view account) const;
  bool owns(std::string_view key) const;  // true for the keys of this namespace

 private:
  // A prefix such as "file:ns:", padded so that it can be copied with a constant size.
  struct Prefix {
    std::array<char, 40> text{};
    size_t size = 0;
  };

  std::array<Prefix, 2> prefixes_;  // indexed by ObjectKind - 1
};

}  // namespace ragfs
