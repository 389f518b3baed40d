// KeyRing: derives and caches per-account keys from one root key, and encrypts and decrypts files with them.
//
// All encrypted mounts of a process share one KeyRing. Storing the root key safely is the operator's responsibility.
// Thread safety: all methods may be called from any thread. Looking up a cached key takes no lock.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/bytes.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/error.h"
#include "ragfs/fs/striped_snapshot.h"

namespace ragfs {

// OpenViking's account name for files that belong to no tenant.
inline constexpr std::string_view kSystemAccount = "_system";

class KeyRing {
 public:
  // `key_source` is OpenViking's code for where the root key is kept (1 = a local file); it is written to each file and
  // ignored when reading. The keys of accounts beyond `max_cached_keys` are derived on every use.
  explicit KeyRing(const SecretKey& root, uint8_t key_source = 1, size_t max_cached_keys = 4096);

  // Encrypts `content` with the key of `account`. Errors: internal (OpenSSL).
  Result<std::string> seal(std::string_view account, std::string_view content) const;
  // Decrypts a file. Tries the keys of `accounts` in order, because the format does not record the account, and
  // another mount or upstream RAGFS may have chosen a different account for the same path.
  // Errors: those of Sealer::open() for the last key that was tried.
  Result<Bytes> open(std::span<const std::string_view> accounts, std::string_view sealed) const;

 private:
  using Keys = std::map<std::string, SecretKey, std::less<>>;
  Result<SecretKey> key_of(std::string_view account) const;

  const SecretKey root_;
  const Sealer sealer_;
  const size_t max_cached_keys_;
  mutable Mutex mutex_;                 // serializes additions to keys_
  mutable StripedSnapshot<Keys> keys_;  // copy-on-write; pin() returns the current map
};

// Parses OpenViking's key file format: 64 hexadecimal digits with optional surrounding whitespace. Errors: config.
Result<SecretKey> parse_root_key(std::string_view text);

}  // namespace ragfs
