// The outline of a text has one byte for each code point, so that memchr() can find its punctuation.
//
// Every rule for credentials and for Markdown needs a certain character, such as ':' or '`'. The rules jump from one
// such character to the next, which is about ten times as fast as looking at each code point.
// Thread-safety: outline_of() is a pure function. Use an OutlineSearch from one thread only.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <string>
#include <string_view>

namespace ragfs::openviking {

inline constexpr char kOutlinedFullWidthColon = '\x81';

// Keeps ASCII characters. U+FF1A becomes kOutlinedFullWidthColon, and any other character becomes 0x80.
std::string outline_of(std::u32string_view text);

// Finds any of a few characters in an outline, which must outlive this object.
template <size_t kCount>
class OutlineSearch {
 public:
  OutlineSearch(std::string_view outline, std::array<char, kCount> characters)
      : outline_(outline), characters_(characters) {
    for (size_t i = 0; i < kCount; ++i) next_[i] = outline_.find(characters_[i]);
  }

  // Returns the first offset from `from` on that has one of the characters, or npos. `from` must never decrease.
  size_t find(size_t from) {
    for (size_t i = 0; i < kCount; ++i) {
      if (next_[i] < from) next_[i] = outline_.find(characters_[i], from);
    }
    return std::ranges::min(next_);
  }

 private:
  std::string_view outline_;
  std::array<char, kCount> characters_;
  std::array<size_t, kCount> next_{};  // the offset of each character's next occurrence
};

}  // namespace ragfs::openviking
