// OVE1, OpenViking's format for an encrypted ("sealed") file. docs/internals/formats.md gives the layout.
//
// It uses envelope encryption: the content is encrypted with a random per-file key, and that key is encrypted with the
// account's key. Both steps use AES-256-GCM, so a modified or truncated file and a wrong key are detected.
// Thread safety: the functions have no shared state; a Sealer is immutable and may be shared.
#pragma once

#include <openssl/types.h>

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/bytes.h"
#include "ragfs/error.h"

namespace ragfs {

// A 256-bit key that is wiped on destruction.
class SecretKey {
 public:
  static constexpr size_t kBytes = 32;
  SecretKey() = default;
  // `bytes` must be kBytes long.
  explicit SecretKey(std::string_view bytes);
  SecretKey(const SecretKey&) = default;
  SecretKey& operator=(const SecretKey&) = default;
  ~SecretKey();
  unsigned char* data() { return bytes_.data(); }
  const unsigned char* data() const { return bytes_.data(); }

 private:
  std::array<unsigned char, kBytes> bytes_{};
};

// A sealed file is this much longer than its plaintext.
inline constexpr uint64_t kSealedOverheadBytes = 100;

// Returns true if `stored` starts with the format's magic number. False for an empty file.
bool is_sealed(std::string_view stored);

// Returns true if `stored` has the rest of the fixed header, but not the magic number.
bool has_damaged_magic(std::string_view stored);

// Returns true if `stored` is what a fault leaves of a sealed file without any of its header: nothing, a part of the
// magic number, or zeros in all of the first disk sector.
bool has_erased_header(std::string_view stored);

// Derives an account's key from the root key with HKDF-SHA256. Errors: internal (OpenSSL).
Result<SecretKey> derive_account_key(const SecretKey& root, std::string_view account);

class Sealer {
 public:
  // `key_source` is OpenViking's code for where the root key is stored (1 = a local file). It is written to each file
  // but never checked.
  explicit Sealer(uint8_t key_source);

  // Encrypts `content`. Errors: internal (OpenSSL).
  Result<std::string> seal(const SecretKey& account_key, std::string_view content) const;
  // Decrypts a sealed file.
  // Errors: invalid_data (truncated, modified, or an unsupported version); permission_denied (the wrong key).
  Result<Bytes> open(const SecretKey& account_key, std::string_view sealed) const;

 private:
  const uint8_t key_source_;
  // Fetched once, because OpenSSL would otherwise look it up on every call.
  std::unique_ptr<EVP_CIPHER, void (*)(EVP_CIPHER*)> cipher_;
};

}  // namespace ragfs
