#include "ragfs/base/encoding.h"

#include <gtest/gtest.h>

#include <array>
#include <string>

namespace ragfs {
namespace {

TEST(Encoding, HexIsLowerCaseWithTwoDigitsPerByte) {
  EXPECT_EQ(to_hex(std::string_view()), "");
  EXPECT_EQ(to_hex(std::string_view("\x00\x0a\xff", 3)), "000aff");
  const std::array<unsigned char, 2> bytes = {0x01, 0xab};
  EXPECT_EQ(to_hex(bytes), "01ab");
}

TEST(Encoding, HexRoundTripsEveryByte) {
  std::string bytes;
  for (int byte = 0; byte < 256; ++byte) bytes += static_cast<char>(byte);
  EXPECT_EQ(from_hex(to_hex(bytes)), bytes);
  EXPECT_EQ(from_hex("4A4b"), "JK");
  EXPECT_EQ(from_hex(""), "");
}

TEST(Encoding, FromHexRejectsAnythingButPairsOfDigits) {
  for (const char* text : {"a", "abc", "0g", "g0", "0x", "-1", "+1", " 1", "1 "}) {
    EXPECT_FALSE(from_hex(text).has_value()) << text;
  }
}

TEST(Encoding, Base64MatchesRfc4648) {
  EXPECT_EQ(to_base64(""), "");
  EXPECT_EQ(to_base64("f"), "Zg==");
  EXPECT_EQ(to_base64("fo"), "Zm8=");
  EXPECT_EQ(to_base64("foo"), "Zm9v");
  EXPECT_EQ(to_base64("foobar"), "Zm9vYmFy");
  EXPECT_EQ(to_base64(std::string_view("\xfb\xff\xbf\x00", 4)), "+/+/AA==");
}

}  // namespace
}  // namespace ragfs
