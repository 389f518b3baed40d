// Encoding of the recovery records: round trips, and rejection of damaged input.
#include <gtest/gtest.h>

#include "ragfs/cache/recovery/clean_marker.h"
#include "ragfs/cache/recovery/epoch_pointer.h"
#include "ragfs/cache/recovery/hot_keys_file.h"
#include "ragfs/cache/recovery/last_writer_record.h"
#include "ragfs/cache/recovery/sealed_record.h"

namespace ragfs {
namespace {

CleanMarker full_marker() {
  CleanMarker marker{.run_id = 7, .incarnation = "run-1", .state = {}};
  marker.state = {.epoch = 9,
                  .clock = 77,
                  .seed = 3,
                  .closed_at_ns = 1'000,
                  .identities = {{1, 0}, {2, 5}},
                  .paths = {{11, 70, 0, {}}, {12, 71, INT64_MAX, {1, 2, 3}}},
                  .subtrees = {{13, 72, 500, {4}}}};
  return marker;
}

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

TEST(EpochPointer, RoundTripsAndRejectsDamage) {
  const EpochPointer pointer{.run_id = 4, .epoch = 5, .written_at_ns = -1, .writer = "pid 1 on host"};
  const std::string text = encode_epoch_pointer(pointer);
  EXPECT_EQ(decode_epoch_pointer(text), pointer);
  expect_damage_is_noticed(text, decode_epoch_pointer);
  EXPECT_FALSE(decode_epoch_pointer(encode_epoch_pointer({.run_id = 0, .epoch = 5, .written_at_ns = 0, .writer = ""})));
}

TEST(EpochPointer, KeyContainsTheNamespace) { EXPECT_EQ(epoch_pointer_key("ns").text(), "epoch:ns"); }

TEST(CleanMarker, RoundTripsAndRejectsDamage) {
  const CleanMarker marker = full_marker();
  const std::optional<std::string> text = encode_clean_marker(marker);
  ASSERT_TRUE(text);
  EXPECT_EQ(decode_clean_marker(*text), marker);
  expect_damage_is_noticed(*text, decode_clean_marker);
}

// Version 1 computed path IDs differently, so its records would not invalidate any entries.
TEST(CleanMarker, RejectsOtherVersions) {
  const std::string text = *encode_clean_marker(full_marker());
  const std::optional<std::string_view> body = open_record(0x4d464752, kCleanMarkerVersion, text);
  ASSERT_TRUE(body);
  EXPECT_TRUE(decode_clean_marker(seal_record(0x4d464752, kCleanMarkerVersion, *body)));
  for (const uint8_t other : {uint8_t{1}, uint8_t{kCleanMarkerVersion + 1}}) {
    EXPECT_FALSE(decode_clean_marker(seal_record(0x4d464752, other, *body))) << int{other};
  }
}

TEST(CleanMarker, KeyContainsTheRunId) { EXPECT_EQ(clean_marker_key("ns", 0xab).text(), "clean:ns:00000000000000ab"); }

TEST(CleanMarker, IsLimitedToOneMebibyte) {
  CleanMarker marker = full_marker();
  marker.state.paths.assign(30'000, {1, 2, 0, {}});
  EXPECT_TRUE(encode_clean_marker(marker));
  marker.state.paths.assign(50'000, {1, 2, 0, {}});
  EXPECT_FALSE(encode_clean_marker(marker));
}

TEST(CleanMarker, RejectsOversizedCountBeforeAllocating) {
  FieldWriter body;
  body.number(uint64_t{7});
  body.text("run");
  for (int i = 0; i < 4; ++i) body.number(uint64_t{1});
  body.number(UINT32_MAX);
  EXPECT_FALSE(decode_clean_marker(seal_record(0x4d464752, kCleanMarkerVersion, std::move(body).take())));
}

TEST(LastWriterRecord, RoundTripsAndRejectsDamage) {
  const LastWriterRecord record{.run_id = 4, .location = 5, .written_at_ns = 6, .writer = "pid 1 on host"};
  const std::string text = encode_last_writer(record);
  EXPECT_EQ(decode_last_writer(text), record);
  expect_damage_is_noticed(text, decode_last_writer);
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
