#include "ragfs/backends/s3/keys/key_codec.h"

#include <gtest/gtest.h>

namespace ragfs::s3 {
namespace {

TEST(KeyCodec, MatchesUpstreamEncoding) {
  const KeyCodec codec("team/", "?#%+@");
  EXPECT_EQ(codec.base(), "team/");
  EXPECT_EQ(KeyCodec("/team//", "").base(), "/team/");
  EXPECT_EQ(KeyCodec("/", "").base(), "/");
  EXPECT_EQ(*codec.file_key(PathView::from_normal("/a b/c+d?#%@.md")), "team/a b/c!2Bd!3F!23!25!40.md");
  EXPECT_EQ(*codec.directory_key(PathView::from_normal("/a")), "team/a/");
  EXPECT_EQ(*codec.directory_key(PathView()), "team/");
  EXPECT_EQ(*KeyCodec("", "").directory_key(PathView()), "");
  EXPECT_EQ(*KeyCodec("", "").file_key(PathView::from_normal("/a+b")), "a+b");
}

TEST(KeyCodec, NamesRoundTrip) {
  const KeyCodec codec("", "?#%+@");
  for (const std::string_view name : {"plain", "!41", "!", "!!4", "a!4", "a+b", "\xff\xfe", "a\x01z", "\r", "\t\n",
                                      "\xe4\xb8\xad", "caf\xc3\xa9", "100%", " x ", "..."}) {
    const std::string key = *codec.file_key(*Path::join(PathView(), name));
    EXPECT_EQ(codec.name(key), name) << key;
  }
}

TEST(KeyCodec, RejectsComponentsWithoutAPath) {
  const KeyCodec codec("", "?#%+@");
  for (const std::string_view component : {"", ".", "..", "..\\b", "%2e%2E%2fb", "a\x01"})
    EXPECT_EQ(codec.name(component), std::nullopt);
}

TEST(KeyCodec, ReadsOtherComponentsLiterally) {
  const KeyCodec codec("", "?#%+@");
  for (const std::string_view component : {"a+b", "!2E!2E", "!2F", "a!2bb", "+!2B"}) {
    EXPECT_EQ(codec.name(component), component);
    EXPECT_TRUE(codec.has_literal_spelling(component));
  }
  EXPECT_FALSE(codec.has_literal_spelling("a!2Bb")) << "that key belongs to the name a+b";
}

TEST(KeyCodec, APlainKeyKeepsAllOtherEscapes) {
  const KeyCodec codec("p", "?#%+@");
  EXPECT_EQ(*codec.plain_key(PathView::from_normal("/a+b/?#%+@"), 2), "p/a+b/?#%+@");
  EXPECT_EQ(*codec.plain_key(PathView::from_normal("/a+b/c+d"), 1), "p/a+b/c!2Bd");
  for (const std::string_view name : {"a!2Bb", "+!41", "+\r", "+\x01", "+\xff", "%2e%2e", "a%2F..%2Fb"}) {
    const Path path = *Path::join(PathView(), name);
    EXPECT_EQ(*codec.plain_key(path, 1), *codec.file_key(path)) << name;
  }
  EXPECT_EQ(codec.escaped_spelling("a+b/c!2Bd//.ragfs-s3-directory/"), "a!2Bb/c!2Bd//.ragfs-s3-directory/");
}

TEST(KeyCodec, RejectsTooLongKeys) {
  const std::string path = "/" + std::string(255, 'a') + "/" + std::string(255, 'b') + "/" + std::string(255, 'c') +
                           "/" + std::string(255, 'd') + "/e";
  EXPECT_EQ(KeyCodec("", "").file_key(PathView::from_normal(path)).error().code, ErrorCode::invalid_path);
}

}  // namespace
}  // namespace ragfs::s3
