#include "openviking/snapshots/git_object_cache.h"

#include <gtest/gtest.h>

namespace ragfs::openviking {
namespace {

SharedGitObject blob_of_size(size_t size_bytes) {
  return std::make_shared<const GitObject>(GitObject{.type = "blob", .data = std::string(size_bytes, 'x')});
}

TEST(GitObjectCache, EvictsTheLeastRecentlyUsedObject) {
  GitObjectCache cache(100'000);
  for (const char* const oid : {"1", "2", "3", "4"}) cache.insert("acme", oid, blob_of_size(24'000));
  ASSERT_NE(cache.find("acme", "1"), nullptr);
  cache.insert("acme", "5", blob_of_size(24'000));
  EXPECT_EQ(cache.find("acme", "2"), nullptr);
  for (const char* const oid : {"1", "3", "4", "5"}) EXPECT_NE(cache.find("acme", oid), nullptr) << oid;
}

TEST(GitObjectCache, IgnoresALargeObject) {
  GitObjectCache cache(100'000);
  cache.insert("acme", "1", blob_of_size(26'000));
  EXPECT_EQ(cache.find("acme", "1"), nullptr);
}

TEST(GitObjectCache, SeparatesAccounts) {
  GitObjectCache cache;
  cache.insert("acme", "1", blob_of_size(1));
  EXPECT_EQ(cache.find("other", "1"), nullptr);
}

}  // namespace
}  // namespace ragfs::openviking
