// KeyRing: the keys of all accounts, from one root key; seals and opens files with them.
//
// For: one process-wide object that all encrypted mounts share. Not for: keeping the root key safe outside the process.
// Thread-safety: all methods may be called from any thread; a known account's key costs no lock.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/bytes.h"
#include "ragfs/error.h"
#include "ragfs/base/sync.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/fs/striped_snapshot.h"

namespace ragfs {

// The account of files that belong to none, as OpenViking names it.
inline constexpr std::string_view kSystemAccount = "_system";

class KeyRing {
 public:
  // Keys are kept for this many accounts; those of others are derived at each use.
  static constexpr size_t kMaxKept = 4096;

  explicit KeyRing(const SecretKey& root, uint8_t key_source = 1);

  // Errors: internal (OpenSSL).
  Result<std::string> seal(std::string_view account, std::string_view content) const;
  // Tries the accounts in their order: which one a file is sealed for is not written in it. Errors: those of
  // Sealer::open() for the last one.
  Result<Bytes> open(std::span<const std::string_view> accounts, std::string_view sealed) const;

 private:
  using Keys = std::map<std::string, SecretKey, std::less<>>;
  Result<SecretKey> key_of(std::string_view account) const;

  const SecretKey root_;
  const Sealer sealer_;
  mutable Mutex mutex_;  // of who adds a key
  mutable StripedSnapshot<Keys> keys_;
};

// 64 hexadecimal digits, with blanks and line ends around them, as OpenViking's key file has them. Errors: config.
Result<SecretKey> parse_root_key(std::string_view text);

}  // namespace ragfs
