#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"  // a false warning in GCC 12's <regex> with sanitizers
#endif

#include "ragfs/cache/format/key_space.h"

#include <gtest/gtest.h>

#include <regex>
#include <set>
#include <string>

#include "ragfs/provider.h"

namespace ragfs {
namespace {

std::string key_text(const KeySpace& keys, ObjectKind kind, const std::string& path, uint64_t identity = 0) {
  return std::string(keys.key(kind, identity, PathView::from_normal(path)).text());
}

// These keys must never change, because other processes rely on them. With the seed 0, `xxhsum -H2` prints the same
// hashes.
TEST(KeySpace, MatchesTestVectors) {
  const KeySpace keys("openviking");
  EXPECT_EQ(key_text(keys, ObjectKind::file, "/acct/resources/r/f.md"),
            "file:openviking:acct:24894962884c61316762ab1281c96fab");
  EXPECT_EQ(key_text(keys, ObjectKind::listing, "/acct/resources/r/f.md"),
            "dir:openviking:acct:24894962884c61316762ab1281c96fab");
  EXPECT_EQ(key_text(keys, ObjectKind::listing, "/"), "dir:openviking:_:d6f5222ffc6d3eaf474292953285562e");
  EXPECT_EQ(key_text(keys, ObjectKind::file, "/acct/resources/r/f.md", 42),
            "file:openviking:acct:9a451a3ed0f727dc40fa861024fa2c76");
  EXPECT_EQ(encode_key_part("a:b"), "h_4b83cb671c7db94535a581");
}

TEST(KeySpace, KeysAreShortAndUseAllowedCharacters) {
  const std::regex allowed("(file|dir|subtree):[A-Za-z0-9_-]{1,24}:[A-Za-z0-9_-]{1,24}:[0-9a-f]{32}");
  const std::string names[] = {"a",
                               "openviking",
                               std::string(24, 'n'),
                               std::string(25, 'n'),
                               "a:b",
                               "\xe4\xb8\xad\xe6\x96\x87",
                               "\xff",
                               std::string(255, 'x'),
                               "with space",
                               ".",
                               "h_0123456789abcdef012345"};
  for (const std::string& name_space : names) {
    const KeySpace keys(name_space);
    for (const std::string& account : names) {
      if (account == ".") continue;
      for (const ObjectKind kind : {ObjectKind::file, ObjectKind::listing}) {
        const std::string key = key_text(keys, kind, "/" + account + "/f");
        EXPECT_LE(key.size(), kMaxKeyBytes);
        EXPECT_TRUE(std::regex_match(key, allowed)) << key;
      }
    }
  }
}

TEST(KeySpace, DistinctInputsGiveDistinctKeys) {
  std::set<std::string> seen;
  size_t count = 0;
  for (const char* name_space : {"a", "b", "a:b", "a_b", "h_a"}) {
    const KeySpace keys(name_space);
    for (const ObjectKind kind : {ObjectKind::file, ObjectKind::listing}) {
      for (const char* path : {"/", "/a", "/a/b", "/ab", "/b/a", "/A", "/a:b", "/_"}) {
        for (const uint64_t identity : {0, 1, 2}) {
          seen.insert(key_text(keys, kind, path, identity));
          ++count;
        }
      }
    }
  }
  EXPECT_EQ(seen.size(), count);
}

TEST(KeySpace, OwnsOnlyKeysOfItsNamespace) {
  const KeySpace a("a");
  for (const ObjectKind kind : {ObjectKind::file, ObjectKind::listing}) {
    EXPECT_TRUE(a.owns(key_text(a, kind, "/b/f")));
    for (const char* other : {"a:b", "b", "aa", "a_"}) EXPECT_FALSE(a.owns(key_text(KeySpace(other), kind, "/b/f")));
  }
  EXPECT_FALSE(a.owns("epoch:a"));
}

TEST(KeySpace, AccountPrefixesMatchOnlyThatAccount) {
  const KeySpace keys("ns");
  const auto has_prefix = [&](ObjectKind kind, std::string_view account, const char* path) {
    return begins_with_any(keys.key(kind, 7, PathView::from_normal(path)).text(), keys.account_prefixes(account));
  };
  for (const ObjectKind kind : {ObjectKind::file, ObjectKind::listing}) {
    EXPECT_TRUE(has_prefix(kind, "acct", "/acct/f"));
    EXPECT_TRUE(has_prefix(kind, "acct", "/acct"));
    EXPECT_FALSE(has_prefix(kind, "acct", "/acct2/f"));
    EXPECT_FALSE(has_prefix(kind, "acct", "/other/acct"));
    EXPECT_TRUE(has_prefix(kind, "a name with spaces", "/a name with spaces/f"));
  }
}

// A name that looks like an encoded one is hashed too.
TEST(KeySpace, EncodedNamesDoNotCollideWithPlainOnes) {
  const std::string encoded = encode_key_part("a:b");
  EXPECT_EQ(encoded.size(), 24U);
  EXPECT_NE(encode_key_part(encoded), encoded);
  EXPECT_EQ(encode_key_part("h_short"), "h_short");
}

TEST(KeySpace, EqualKeysHaveEqualHashes) {
  const KeySpace one("ns");
  const KeySpace two("ns");
  const CacheKey a = one.key(ObjectKind::file, 5, PathView::from_normal("/a/b"));
  const CacheKey b = two.key(ObjectKind::file, 5, PathView::from_normal("/a/b"));
  EXPECT_EQ(a, b);
  EXPECT_EQ(a.hash(), b.hash());
  EXPECT_EQ(a.hash(), one.key_hash(ObjectKind::file, 5, PathView::from_normal("/a/b")));
  EXPECT_NE(a.hash(), one.key_hash(ObjectKind::listing, 5, PathView::from_normal("/a/b")));
  EXPECT_NE(a.hash(), one.key_hash(ObjectKind::file, 6, PathView::from_normal("/a/b")));
  EXPECT_EQ(a.hash(), KeySpace("other").key(ObjectKind::file, 5, PathView::from_normal("/a/b")).hash())
      << "all namespaces share one log";
  EXPECT_FALSE(a == one.key(ObjectKind::listing, 5, PathView::from_normal("/a/b")));
}

TEST(ScopeLength, FollowsOpenVikingsLayout) {
  const std::pair<const char*, const char*> cases[] = {
      {"/", "/"},
      {"/acct", "/acct"},
      {"/acct/f", "/acct"},
      {"/acct/other/x/y", "/acct"},
      {"/acct/resources", "/acct"},
      {"/acct/resources/r", "/acct/resources/r"},
      {"/acct/resources/r/d/f", "/acct/resources/r"},
      {"/acct/user/space/f", "/acct/user/space"},
      {"/acct/agent/space/f", "/acct/agent/space"},
      {"/acct/session/id/f", "/acct/session/id"},
      {"/acct/temp", "/acct/temp"},
      {"/acct/temp/a/b", "/acct/temp"},
      {"/acct/resources2/r/f", "/acct"},
      {"/acct/temporary/f", "/acct"},
  };
  for (const auto& [path, scope] : cases) {
    EXPECT_EQ(std::string_view(path).substr(0, scope_length(PathView::from_normal(path))), scope) << path;
  }
}

}  // namespace
}  // namespace ragfs
