#include "openviking/privacy/ascii_outline.h"

#include <cstdint>

namespace ragfs::openviking {
namespace {

// The comparison is signed, because SSE2 has no other.
char outlined(char32_t c) {
  const auto code = static_cast<int32_t>(c);
  const int32_t other = code == 0xff1a ? static_cast<unsigned char>(kOutlinedFullWidthColon) : 0x80;
  return static_cast<char>(code < 0x80 ? code : other);
}

}  // namespace

std::string outline_of(std::u32string_view text) {
  constexpr size_t kBlock = 64;  // the compiler vectorizes only a loop of a known length, on a local array
  std::string outline(text.size(), '\0');
  size_t at = 0;
  for (; at + kBlock <= text.size(); at += kBlock) {
    std::array<char, kBlock> block{};
    for (size_t i = 0; i < kBlock; ++i) block[i] = outlined(text[at + i]);
    std::ranges::copy(block, &outline[at]);
  }
  for (; at < text.size(); ++at) outline[at] = outlined(text[at]);
  return outline;
}

}  // namespace ragfs::openviking
