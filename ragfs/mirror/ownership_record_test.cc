#include "ragfs/mirror/ownership_record.h"

#include <gtest/gtest.h>

#include "tests/support/paths.h"

namespace ragfs {
namespace {

TEST(OwnershipRecord, OwnsOnlyTheRecordedEntriesOfASharedDirectory) {
  OwnershipRecord record;
  record.set_shared(P("/a"));
  record.set_owned(P("/a.b"), true);
  record.set_owned(P("/a/x"), true);
  for (const char* path : {"/a.b", "/a/x", "/a/x/y"}) EXPECT_TRUE(record.owns(P(path))) << path;
  for (const char* path : {"/", "/ab", "/a", "/a/xx", "/a/y/x"}) EXPECT_FALSE(record.owns(P(path))) << path;
  EXPECT_EQ(record.owned_roots(P("/a")), std::vector{Path(P("/a/x"))});
  record.set_owned(P("/a"), false);
  EXPECT_EQ(record.owned_roots(), std::vector{Path(P("/a.b"))});
}

TEST(OwnershipRecord, RejectsEveryTruncationAndChangedByte) {
  OwnershipRecord record;
  record.header = {1, 2, 3, BackupRole::promoting, 4, 5, 6};
  record.set_shared(P("/a\n\xff"));
  record.set_owned(P("/a\n\xff/b"), true);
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
