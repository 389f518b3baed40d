#include "ragfs/providers/plugin/value_tag.h"

#include <gtest/gtest.h>

namespace ragfs::engine {
namespace {

TEST(EngineValueTag, DetectsWrongKeyAndWrongSize) {
  for (const TagKind kind : {TagKind::key_and_size, TagKind::all_bytes}) {
    for (const std::string& payload : {std::string(), std::string("payload"), std::string(5'000, 'x')}) {
      const std::string stored = make_tag(kind, "key", "header ", payload) + "header " + payload;
      EXPECT_TRUE(tag_is_valid("key", stored));
      EXPECT_FALSE(tag_is_valid("other", stored));
      EXPECT_FALSE(tag_is_valid("key", stored + "x"));
      EXPECT_FALSE(tag_is_valid("key", stored.substr(0, stored.size() - 1)));
    }
  }
  EXPECT_TRUE(tag_is_valid("key", make_tag(TagKind::all_bytes, "key", "", "")));
  EXPECT_FALSE(tag_is_valid("key", ""));
}

TEST(EngineValueTag, DetectsTornValue) {
  const std::string payload(5'000, 'x');
  std::string stored = make_tag(TagKind::all_bytes, "key", "", payload) + payload;
  stored[kTagBytes + 4'000] = 'y';
  EXPECT_FALSE(tag_is_valid("key", stored));
}

}  // namespace
}  // namespace ragfs::engine
