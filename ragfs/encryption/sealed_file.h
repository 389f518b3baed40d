// The format OVE1: one file encrypted as a whole, as OpenViking stores it (docs/formats.md).
//
// A file has a random key of its own; that key is encrypted with the key of an account. Both with AES-256-GCM, so that
// a changed, cut or foreign file is refused. For: EncryptedFileSystem, fuzzers. Not for: deciding which account a file
// belongs to. Thread-safety: pure functions; a Sealer is immutable and may be shared.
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

// 32 secret bytes, wiped when they are not needed any more.
class SecretKey {
 public:
  static constexpr size_t kBytes = 32;
  SecretKey() = default;
  // `bytes` has kBytes of them.
  explicit SecretKey(std::string_view bytes);
  SecretKey(const SecretKey&) = default;
  SecretKey& operator=(const SecretKey&) = default;
  ~SecretKey();
  unsigned char* data() { return bytes_.data(); }
  const unsigned char* data() const { return bytes_.data(); }

 private:
  std::array<unsigned char, kBytes> bytes_{};
};

// What a sealed file is longer than its content.
inline constexpr uint64_t kSealedOverheadBytes = 100;

// Begins as a sealed file does. Shorter content, empty files included, never does.
bool is_sealed(std::string_view stored);

// The key of an account, which follows from the root key. Errors: internal (OpenSSL).
Result<SecretKey> derive_account_key(const SecretKey& root, std::string_view account);

class Sealer {
 public:
  // Where the root key comes from, as OpenViking numbers it: 1 a local file. It is written into files, never checked.
  explicit Sealer(uint8_t key_source);

  // Errors: internal (OpenSSL: no randomness).
  Result<std::string> seal(const SecretKey& account_key, std::string_view content) const;
  // The content of a sealed file. Errors: invalid_data (not whole, or another version); permission_denied (sealed with
  // the key of another account, or of another root key); invalid_data too where it was changed.
  Result<Bytes> open(const SecretKey& account_key, std::string_view sealed) const;

 private:
  const uint8_t key_source_;
  // Looked up once: OpenSSL would do it again for each call.
  std::unique_ptr<EVP_CIPHER, void (*)(EVP_CIPHER*)> cipher_;
};

}  // namespace ragfs
