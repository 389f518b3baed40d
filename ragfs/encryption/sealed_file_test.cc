#include "ragfs/encryption/sealed_file.h"

#include <gtest/gtest.h>

#include <array>
#include <string>

#include "ragfs/base/encoding.h"
#include "ragfs/encryption/key_ring.h"

namespace ragfs {
namespace {

// The root key 00 01 02 ... 1f.
SecretKey root_key() { return *parse_root_key("000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"); }

// The file that OpenViking 0.5.2 stored for the content "hello" and the account "acme".
const std::string& stored_by_openviking() {
  static const std::string stored = *from_hex(
      "4f56453101010030000c000cb319045fbd21dfc19f1ce2dd2558d05e63fb80cd0e99416a728cafc672b90200a4d665e0aaf658b9c712d474"
      "a2ce7bb7e34baf6013302558aae739b790b04a0eac0567cb17b14665df178272dfa9afe788b50e3fdf123344524ec8d061");
  return stored;
}

std::string content_or_error(const Result<Bytes>& opened) {
  return opened ? opened->str() : "<" + std::string(kind_name(opened.error().code)) + ">";
}

TEST(SealedFile, DerivesTheSameAccountKeysAsOpenViking) {
  const auto key = derive_account_key(root_key(), "acme");
  ASSERT_TRUE(key.has_value());
  EXPECT_EQ(std::string(reinterpret_cast<const char*>(key->data()), SecretKey::kBytes),
            *from_hex("64112c9ce7c7fd9ce3881cef6b7732ea022069fcc415e3a46e0d447ef2ea49f7"));
}

TEST(SealedFile, DecryptsAFileWrittenByOpenViking) {
  const KeyRing keys(root_key());
  const std::array<std::string_view, 1> owner = {"acme"};
  EXPECT_EQ(content_or_error(keys.open(owner, stored_by_openviking())), "hello");
  const std::array<std::string_view, 2> others = {"other", "_system"};
  EXPECT_EQ(content_or_error(keys.open(others, stored_by_openviking())), "<permission_denied>");
  EXPECT_EQ(content_or_error(KeyRing(SecretKey()).open(owner, stored_by_openviking())), "<permission_denied>");
}

TEST(SealedFile, RoundTripsAnySizeWithRandomizedCiphertext) {
  const KeyRing keys(root_key());
  const std::array<std::string_view, 1> owner = {"acme"};
  for (const size_t size : {0, 1, 2, 3, 4, 15, 16, 17, 4096, 1 << 20}) {
    const std::string content(size, 'x');
    const auto sealed = keys.seal("acme", content);
    ASSERT_TRUE(sealed.has_value());
    EXPECT_EQ(sealed->size(), size + kSealedOverheadBytes);
    EXPECT_TRUE(is_sealed(*sealed));
    EXPECT_TRUE(content_or_error(keys.open(owner, *sealed)) == content) << size;
    EXPECT_NE(*sealed, *keys.seal("acme", content));
  }
}

TEST(SealedFile, RejectsModifiedAndTruncatedFiles) {
  const KeyRing keys(root_key());
  const std::array<std::string_view, 1> owner = {"acme"};
  const std::string& whole = stored_by_openviking();
  constexpr size_t kKeySourceOffset = 5;  // informational and not authenticated
  for (size_t i = 0; i < whole.size(); ++i) {
    EXPECT_FALSE(keys.open(owner, std::string_view(whole).substr(0, i)).has_value()) << i;
    std::string changed = whole;
    changed[i] ^= 1;
    EXPECT_EQ(keys.open(owner, changed).has_value(), i == kKeySourceOffset) << i;
  }
}

TEST(KeyRing, DerivesTheSameKeysWhenItsCacheIsFull) {
  const KeyRing keys(root_key(), /*key_source=*/1, /*max_cached_keys=*/2);
  const KeyRing unfilled(root_key());
  for (size_t i = 0; i < 5; ++i) {
    const std::string account = "a" + std::to_string(i);
    const std::array<std::string_view, 1> owner = {account};
    const std::string sealed = *keys.seal(account, account);
    EXPECT_EQ(content_or_error(keys.open(owner, sealed)), account);
    EXPECT_EQ(content_or_error(unfilled.open(owner, sealed)), account);
  }
}

TEST(KeyRing, ARootKeyIs64HexadecimalDigits) {
  EXPECT_TRUE(parse_root_key(" " + std::string(64, 'A') + "\r\n").has_value());
  for (const std::string& invalid :
       {std::string(), std::string(63, 'a'), std::string(65, 'a'), std::string(64, 'g'), std::string(62, 'a') + " a"}) {
    EXPECT_FALSE(parse_root_key(invalid).has_value()) << invalid;
  }
}

}  // namespace
}  // namespace ragfs
