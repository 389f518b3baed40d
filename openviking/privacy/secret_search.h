// SecretSearch: finds the occurrences of a set of strings in a text.
//
// An automaton, such as RE2's, looks at every byte. But secrets are long, so this search looks only at a sample of the
// text: a few bytes, called a gram, at intervals that are almost as long as the shortest secret. Every occurrence
// contains one of those grams. A table tells at which offsets the secrets have a gram, and so where one may start.
// Only those places are compared with the secrets. At worst, each byte of the text costs one binary search.
// A short secret makes the samples dense. A PrefixFilter then skips most of the text, unless there are many secrets.
// Thread-safety: immutable.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/privacy/prefix_filter.h"

namespace ragfs::openviking {

class SecretSearch {
 public:
  struct Match {
    size_t begin = 0;  // offset in bytes
    size_t end = 0;
    size_t secret = 0;  // index in the constructor's list
  };

  // `secrets` must be sorted, distinct, and without an empty string.
  explicit SecretSearch(std::vector<std::string> secrets);

  // Returns the leftmost occurrence that starts at or after `from`. Of several at one offset, it returns the longest.
  std::optional<Match> find(std::string_view text, size_t from) const;

 private:
  static constexpr size_t kNone = SIZE_MAX;

  // The hash of the gram with which `bytes` starts. The first variant reads four bytes.
  uint32_t hash_of(const char* bytes) const;
  uint32_t hash_of(std::string_view bytes) const;
  // The index in `offsets_` for that hash.
  size_t slot_of(uint32_t hash) const;
  // Returns the first sample from `sample` on at which a secret may occur, or a sample close to the end of the text.
  size_t skip_samples(std::string_view text, size_t sample) const;
  // Returns the longest secret with which `text` starts, or kNone.
  size_t longest_at_start(std::string_view text) const;

  std::vector<std::string> secrets_;
  std::vector<size_t> prefixes_;   // for each secret, the longest other secret with which it starts, or kNone
  std::vector<uint32_t> offsets_;  // by the hash of a gram: bit i is set if a secret has such a gram at offset i
  std::vector<uint8_t> is_gram_;   // by the upper half of a hash; its fixed size makes the lookup cheaper
  std::optional<PrefixFilter> filter_;
  size_t gram_bytes_ = 0;
  uint32_t gram_mask_ = 0;  // selects a gram from four bytes
  size_t stride_bytes_ = 0;
};

}  // namespace ragfs::openviking
