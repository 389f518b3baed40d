// PrefixFilter: skips the parts of a text in which none of a few secrets starts, 32 bytes at a time.
//
// The secrets are divided into eight groups. For each of a secret's first three bytes, two tables give the groups that
// allow a certain low or high half of that byte. One AVX2 instruction looks up 32 such halves. A secret can start only
// where all six tables allow its group. Hyperscan introduced this method under the name Teddy.
// Thread-safety: immutable.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace ragfs::openviking {

class PrefixFilter {
 public:
  // With more secrets, the groups allow too many places.
  static constexpr size_t kMaxSecrets = 32;

  // Whether this processor has the instructions. Otherwise skip() must not be called.
  static bool is_supported();

  explicit PrefixFilter(std::span<const std::string> secrets);

  // Returns the first offset from `from` on at which a secret may start. Close to the end, that is any offset.
  size_t skip(std::string_view text, size_t from) const;

 private:
  static constexpr size_t kPrefixBytes = 3;

  // Indexed by four bits of a byte. Each bit of an element stands for one group.
  using Table = std::array<uint8_t, 16>;
  struct Tables {
    Table low{};
    Table high{};
  };

  std::array<Tables, kPrefixBytes> tables_;
};

}  // namespace ragfs::openviking
