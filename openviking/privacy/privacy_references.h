// Recognizes references: the text {{ov_privacy:...}} that OpenViking stores in place of a secret.
// Thread-safety: pure functions.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string_view>
#include <vector>

namespace ragfs::openviking {

// The references in one text, which is UTF-8 or an outline (ascii_outline.h). Offsets count its bytes.
class References {
 public:
  explicit References(std::string_view text) {
    for (size_t i = text.find('{'); i != text.npos; i = text.find('{', i + 1)) {
      if (const size_t size = size_at_start(text.substr(i))) ranges_.push_back({i, i + size});
    }
  }

  // The size of the reference that `text` starts with; 0 if there is none.
  template <typename Char>
  static size_t size_at_start(std::basic_string_view<Char> text) {
    size_t i = 0;
    const auto skip = [&](std::string_view expected) {
      if (!std::ranges::equal(text.substr(i, expected.size()), expected, {}, {}, [](char c) { return Char(c); })) {
        return false;
      }
      i += expected.size();
      return true;
    };
    if (!skip("{{")) return 0;
    while (skip(" ") || skip("\t")) {
    }
    if (!skip("ov_privacy:")) return 0;
    const size_t name = i;
    while (i < text.size() && text[i] != '{' && text[i] != '}' && text[i] != '\r' && text[i] != '\n') ++i;
    return i > name && skip("}}") ? i : 0;
  }

  // Whether a single reference contains the whole range [begin, end).
  bool contain(size_t begin, size_t end) const {
    const auto next = std::ranges::upper_bound(ranges_, begin, {}, &Range::end);
    return next != ranges_.end() && next->begin <= begin && end <= next->end;
  }

 private:
  struct Range {
    size_t begin;
    size_t end;
  };
  std::vector<Range> ranges_;  // disjoint, in text order
};

}  // namespace ragfs::openviking
