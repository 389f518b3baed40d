#include "ragfs/encryption/key_ring.h"

#include <charconv>
#include <memory>

#include "ragfs/base/fork_guard.h"

namespace ragfs {

KeyRing::KeyRing(const SecretKey& root, uint8_t key_source, size_t max_cached_keys)
    : root_(root), sealer_(key_source), max_cached_keys_(max_cached_keys), keys_(std::make_shared<const Keys>()) {}

Result<SecretKey> KeyRing::key_of(std::string_view account) const {
  {
    const auto keys = keys_.pin();
    const auto cached = keys->find(account);
    if (cached != keys->end()) return cached->second;
  }
  Result<SecretKey> derived = derive_account_key(root_, account);
  if (!derived) return derived;
  const ForkSafeLock lock(mutex_);
  if (keys_.pin()->size() >= max_cached_keys_) return derived;
  Keys next = *keys_.pin();
  next.emplace(account, *derived);
  keys_.replace(std::make_shared<const Keys>(std::move(next)));
  return derived;
}

Result<std::string> KeyRing::seal(std::string_view account, std::string_view content) const {
  const Result<SecretKey> key = key_of(account);
  if (!key) return std::unexpected(key.error());
  return sealer_.seal(*key, content);
}

Result<Bytes> KeyRing::open(std::span<const std::string_view> accounts, std::string_view sealed) const {
  Result<Bytes> content = fail(ErrorCode::internal, "cannot decrypt: the list of accounts is empty");
  for (const std::string_view account : accounts) {
    const Result<SecretKey> key = key_of(account);
    if (!key) return std::unexpected(key.error());
    content = sealer_.open(*key, sealed);
    // permission_denied means the wrong key. Other errors do not depend on the account.
    if (content || content.error().code != ErrorCode::permission_denied) break;
  }
  return content;
}

Result<SecretKey> parse_root_key(std::string_view text) {
  const size_t first = text.find_first_not_of(" \t\r\n");
  const size_t last = text.find_last_not_of(" \t\r\n");
  const std::string_view digits =
      first == std::string_view::npos ? std::string_view() : text.substr(first, last - first + 1);
  const auto invalid_key = [] {
    return fail(ErrorCode::config,
                "the root key must be 64 hexadecimal digits; generate one with `openssl rand -hex 32`");
  };
  if (digits.size() != 2 * SecretKey::kBytes) return invalid_key();
  SecretKey key;
  for (size_t i = 0; i < SecretKey::kBytes; ++i) {
    const char* const pair = digits.data() + 2 * i;
    if (std::from_chars(pair, pair + 2, key.data()[i], 16).ptr != pair + 2) return invalid_key();
  }
  return key;
}

}  // namespace ragfs
