#include "ragfs/mirror/ownership_record.h"

#include <gtest/gtest.h>

#include "tests/support/paths.h"

namespace ragfs {
namespace {

TEST(OwnershipRecord, AppliesTheNearestRule) {
  OwnershipRecord record;
  record.set_owned(P("/a"), true);
  record.set_owned(P("/a.b"), true);
  record.set_owned(P("/a/x/y"), false);
  for (const char* path : {"/a", "/a/x", "/a/x/yy"}) EXPECT_TRUE(record.owns(P(path))) << path;
  for (const char* path : {"/", "/ab", "/a/x/y", "/a/x/y/z"}) EXPECT_FALSE(record.owns(P(path))) << path;
  EXPECT_FALSE(record.owns_subtree(P("/a/x")));
  EXPECT_TRUE(record.owns_subtree(P("/a/w")));
  record.set_owned(P("/a"), false);
  EXPECT_EQ(record.owned_roots(), std::vector{Path(P("/a.b"))});
}

TEST(OwnershipRecord, RejectsEveryTruncationAndChangedByte) {
  OwnershipRecord record;
  record.set_primary_id(7);
  record.set_owned(P("/a\n\xff"), true);
  record.set_owned(P("/a\n\xff/b"), false);
  const std::string bytes = record.encode();
  EXPECT_EQ(OwnershipRecord::decode(bytes).value(), record);
  for (size_t i = 0; i < bytes.size(); ++i) {
    std::string damaged = bytes;
    damaged[i] ^= 6;  // also exchanges '+' and '-'
    EXPECT_FALSE(OwnershipRecord::decode(damaged)) << i;
    EXPECT_FALSE(OwnershipRecord::decode(bytes.substr(0, i))) << i;
  }
}

}  // namespace
}  // namespace ragfs
