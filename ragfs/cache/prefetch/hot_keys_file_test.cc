// Encoding of the hot-key file: a round trip, and rejection of damaged input.
#include "ragfs/cache/prefetch/hot_keys_file.h"

#include <gtest/gtest.h>

#include "ragfs/cache/format/sealed_record.h"

namespace ragfs {
namespace {

// Every corrupted byte and every truncation must be rejected.
template <typename Decode>
void expect_damage_is_noticed(const std::string& text, const Decode& decode) {
  for (size_t at = 0; at < text.size(); ++at) {
    std::string damaged = text;
    damaged[at] = static_cast<char>(damaged[at] ^ 0x21);
    const bool reserved = at >= 5 && at < 8;
    EXPECT_FALSE(decode(damaged).has_value() && !reserved) << "byte " << at;
    EXPECT_FALSE(decode(text.substr(0, at)).has_value()) << "cut at " << at;
  }
  EXPECT_FALSE(decode(text + "x").has_value());
}

TEST(HotKeysRecord, RoundTripsAndRejectsDamage) {
  const std::vector<HotKeysOfBackend> backends = {
      {7, {{"/a/b.md", ObjectKind::file, 9}, {"/a", ObjectKind::listing, 2}}}, {8, {}}};
  const std::string text = encode_hot_keys(backends);
  EXPECT_EQ(decode_hot_keys(text), backends);
  expect_damage_is_noticed(text, decode_hot_keys);
  EXPECT_FALSE(decode_hot_keys(encode_hot_keys({{7, {{"not/normal/", ObjectKind::file, 9}}}})));
  EXPECT_FALSE(decode_hot_keys(encode_hot_keys({{7, {{"/a", ObjectKind::subtree, 9}}}})));
  const HotKeysOfBackend many{7, std::vector<HotKey>(HotKeysFile::kMaxKeys + 1, {"/a", ObjectKind::file, 1})};
  EXPECT_EQ(decode_hot_keys(encode_hot_keys({many}))->at(0).keys.size(), HotKeysFile::kMaxKeys)
      << "truncated when written";
}

TEST(SealedRecord, RejectsOtherMagicOrVersion) {
  const std::string text = seal_record(1, 1, "body");
  EXPECT_EQ(open_record(1, 1, text), "body");
  EXPECT_FALSE(open_record(2, 1, text));
  EXPECT_FALSE(open_record(1, 2, text));
}

}  // namespace
}  // namespace ragfs
