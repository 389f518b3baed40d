// KeyRing: derives and caches per-account keys from the root keys, and encrypts and decrypts files with them.
//
// The first root key encrypts, and all of them decrypt. A ring that was loaded from a file follows that file, but
// never gives up a key. All encrypted mounts of a process share one KeyRing. Storing the root keys safely is the
// operator's responsibility.
// Thread safety: all methods may be called from any thread. Looking up a cached key takes no lock.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/bytes.h"
#include "ragfs/encryption/sealed_file.h"
#include "ragfs/error.h"
#include "ragfs/fs/striped_snapshot.h"

namespace ragfs {

class Log;

// OpenViking's account name for files that belong to no tenant.
inline constexpr std::string_view kSystemAccount = "_system";

// Identifies a root key without revealing it.
using RootKeyId = uint64_t;

class KeyRing {
 public:
  // `key_source` is OpenViking's code for where the root key is kept (1 = a local file); it is written to each file and
  // ignored when reading. The keys of accounts beyond `max_cached_keys` are derived on every use.
  explicit KeyRing(const SecretKey& root, uint8_t key_source = 1, size_t max_cached_keys = 4096);
  // `text` holds one root key per line. Errors: config.
  static Result<std::shared_ptr<KeyRing>> parse(std::string_view text);
  // Like parse(), for the contents of `file`. `log`, which may be nullptr, receives later changes of the file.
  static Result<std::shared_ptr<KeyRing>> load(const std::string& file, std::shared_ptr<Log> log);

  // Reads the file again, if there is one. Errors: config, if it is invalid or lacks a key of this ring, which then
  // stays unchanged.
  Result<void> reload() const;
  // Returns the root key for new files. Reloads the file at most once per second.
  RootKeyId sealing_key() const;
  bool contains(RootKeyId root) const;

  // Encrypts `content` with the key of `account`, which is derived from `root` or else from the first root key.
  // Errors: internal (OpenSSL, or an unknown root key).
  Result<std::string> seal(std::string_view account, std::string_view content,
                           std::optional<RootKeyId> root = std::nullopt) const;
  // Decrypts a file. Tries the keys of `accounts` in order, because the format does not record the account, and
  // another mount or upstream RAGFS may have chosen a different account for the same path. If no key matches, reloads
  // the file, because another process may already use a new key. `root`, if given, receives the matching root key.
  // Errors: those of Sealer::open() for the last key that was tried.
  Result<Bytes> open(std::span<const std::string_view> accounts, std::string_view sealed,
                     RootKeyId* root = nullptr) const;
  // Like open(), but never reads the file.
  Result<Bytes> try_open(std::span<const std::string_view> accounts, std::string_view sealed, RootKeyId* root) const;

 private:
  struct Key {
    RootKeyId root = 0;
    SecretKey secret;
  };
  using KeyList = std::vector<Key>;
  struct State {
    KeyList roots;
    std::map<std::string, KeyList, std::less<>> by_account;  // each list is parallel to `roots`
  };

  static Result<KeyList> parse_roots(std::string_view text);
  Result<KeyList> keys_of(std::string_view account) const;
  // Calls reload(), and logs a failure unless the previous call failed too.
  void follow_file() const;

  const Sealer sealer_;
  const size_t max_cached_keys_;
  std::string file_;  // "" = none; set only by load(), like log_
  std::shared_ptr<Log> log_;
  mutable std::atomic<int64_t> next_reload_ns_{0};
  mutable std::atomic<bool> is_file_invalid_{false};
  mutable Mutex mutex_;                   // serializes changes of state_
  mutable StripedSnapshot<State> state_;  // copy-on-write; pin() returns the current value
};

// Parses OpenViking's key file format: 64 hexadecimal digits with optional surrounding whitespace. Errors: config.
Result<SecretKey> parse_root_key(std::string_view text);

}  // namespace ragfs
