#include "ragfs/encryption/sealed_file.h"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/params.h>
#include <openssl/rand.h>

#include <algorithm>
#include <cstring>

#include "ragfs/base/fork_guard.h"

namespace ragfs {
namespace {

// Layout, with sizes in bytes: magic 4, version 1, key source 1, the big-endian lengths of the next three fields 3 x 2,
// wrapped (encrypted) file key with its tag 48, nonce of the key 12, nonce of the content 12, ciphertext, tag 16.
constexpr std::string_view kMagic = "OVE1";
constexpr uint8_t kVersion = 1;
constexpr size_t kFixedBytes = 12;  // magic, version, key source, three lengths
constexpr size_t kNonceBytes = 12;
constexpr size_t kTagBytes = 16;
constexpr size_t kWrappedKeyBytes = SecretKey::kBytes + kTagBytes;
constexpr size_t kHeaderBytes = kFixedBytes + kWrappedKeyBytes + 2 * kNonceBytes;
static_assert(kHeaderBytes + kTagBytes == kSealedOverheadBytes);
// OpenSSL takes lengths as int.
constexpr size_t kMaxChunkBytes = size_t{1} << 30;

constexpr std::string_view kSalt = "openviking-kek-salt-v1";  // HKDF inputs; they must equal those of OpenViking
constexpr std::string_view kInfo = "openviking:kek:v1:";

using CipherContext = std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)>;

std::unexpected<Error> openssl_failed(std::string_view action) {
  return fail(ErrorCode::internal, fmt::format("encryption: OpenSSL failed to {}", action));
}

unsigned char* bytes(char* text) { return reinterpret_cast<unsigned char*>(text); }
const unsigned char* bytes(const char* text) { return reinterpret_cast<const unsigned char*>(text); }

// Writes the ciphertext, followed by the tag, to `out`, which needs text.size() + kTagBytes bytes.
bool encrypt(const EVP_CIPHER* cipher, const unsigned char* key, const char* nonce, std::string_view text, char* out) {
  const DeferFork defer_fork;  // OpenSSL takes global locks
  const CipherContext context(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  if (!context || EVP_EncryptInit_ex2(context.get(), cipher, key, bytes(nonce), nullptr) != 1) return false;
  int written = 0;
  for (size_t offset = 0; offset < text.size(); offset += kMaxChunkBytes) {
    const auto size = static_cast<int>(std::min(text.size() - offset, kMaxChunkBytes));
    if (EVP_EncryptUpdate(context.get(), bytes(out + offset), &written, bytes(text.data() + offset), size) != 1) {
      return false;
    }
  }
  char* const tag = out + text.size();
  return EVP_EncryptFinal_ex(context.get(), bytes(tag), &written) == 1 &&
         EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_GET_TAG, kTagBytes, tag) == 1;
}

// `text` is the ciphertext followed by its tag. Returns false if the key is wrong or the data was modified.
bool decrypt(const EVP_CIPHER* cipher, const unsigned char* key, const char* nonce, std::string_view text, char* out) {
  const DeferFork defer_fork;  // OpenSSL takes global locks
  const CipherContext context(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  if (!context || EVP_DecryptInit_ex2(context.get(), cipher, key, bytes(nonce), nullptr) != 1) return false;
  const size_t length = text.size() - kTagBytes;
  int written = 0;
  for (size_t offset = 0; offset < length; offset += kMaxChunkBytes) {
    const auto size = static_cast<int>(std::min(length - offset, kMaxChunkBytes));
    if (EVP_DecryptUpdate(context.get(), bytes(out + offset), &written, bytes(text.data() + offset), size) != 1) {
      return false;
    }
  }
  std::array<char, kTagBytes> tag;
  std::memcpy(tag.data(), text.data() + length, kTagBytes);
  return EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_SET_TAG, kTagBytes, tag.data()) == 1 &&
         EVP_DecryptFinal_ex(context.get(), bytes(out + length), &written) == 1;
}

EVP_CIPHER* fetch_cipher() {
  const DeferFork defer_fork;  // OpenSSL takes global locks
  return EVP_CIPHER_fetch(nullptr, "AES-256-GCM", nullptr);
}

size_t read_be16(std::string_view sealed, size_t offset) {
  return (static_cast<size_t>(static_cast<uint8_t>(sealed[offset])) << 8) | static_cast<uint8_t>(sealed[offset + 1]);
}

}  // namespace

SecretKey::SecretKey(std::string_view bytes) { std::memcpy(bytes_.data(), bytes.data(), kBytes); }

SecretKey::~SecretKey() { OPENSSL_cleanse(bytes_.data(), kBytes); }

bool is_sealed(std::string_view stored) { return stored.starts_with(kMagic); }

bool has_damaged_magic(std::string_view stored) {
  if (is_sealed(stored) || stored.size() < kSealedOverheadBytes) return false;
  return static_cast<uint8_t>(stored[kMagic.size()]) == kVersion && read_be16(stored, 6) == kWrappedKeyBytes &&
         read_be16(stored, 8) == kNonceBytes && read_be16(stored, 10) == kNonceBytes;
}

bool has_erased_header(std::string_view stored) {
  constexpr size_t kSectorBytes = 512;
  if (is_sealed(stored)) return false;
  return kMagic.starts_with(stored) || stored.substr(0, kSectorBytes).find_first_not_of('\0') == std::string_view::npos;
}

Result<SecretKey> derive_account_key(const SecretKey& root, std::string_view account) {
  const DeferFork defer_fork;  // OpenSSL takes global locks
  const std::unique_ptr<EVP_KDF, decltype(&EVP_KDF_free)> kdf(EVP_KDF_fetch(nullptr, "HKDF", nullptr), EVP_KDF_free);
  const std::unique_ptr<EVP_KDF_CTX, decltype(&EVP_KDF_CTX_free)> context(EVP_KDF_CTX_new(kdf.get()), EVP_KDF_CTX_free);
  std::string digest = "SHA256";
  std::string salt(kSalt);
  std::string info = std::string(kInfo) + std::string(account);
  SecretKey secret = root;
  const std::array<OSSL_PARAM, 5> parameters = {
      OSSL_PARAM_construct_utf8_string("digest", digest.data(), 0),
      OSSL_PARAM_construct_octet_string("key", secret.data(), SecretKey::kBytes),
      OSSL_PARAM_construct_octet_string("salt", salt.data(), salt.size()),
      OSSL_PARAM_construct_octet_string("info", info.data(), info.size()), OSSL_PARAM_construct_end()};
  SecretKey derived;
  if (!context || EVP_KDF_derive(context.get(), derived.data(), SecretKey::kBytes, parameters.data()) != 1) {
    return openssl_failed("derive a key");
  }
  return derived;
}

Sealer::Sealer(uint8_t key_source) : key_source_(key_source), cipher_(fetch_cipher(), EVP_CIPHER_free) {}

Result<std::string> Sealer::seal(const SecretKey& account_key, std::string_view content) const {
  struct {
    std::array<unsigned char, SecretKey::kBytes> file_key;
    std::array<char, 2 * kNonceBytes> nonces;
  } random;
  const DeferFork defer_fork;  // OpenSSL takes global locks
  if (RAND_bytes(reinterpret_cast<unsigned char*>(&random), sizeof random) != 1) {
    return openssl_failed("generate a key");
  }
  SecretKey file_key(std::string_view(reinterpret_cast<const char*>(random.file_key.data()), SecretKey::kBytes));
  OPENSSL_cleanse(random.file_key.data(), SecretKey::kBytes);

  std::string sealed;
  sealed.reserve(content.size() + kSealedOverheadBytes);
  sealed += kMagic;
  // The rest of the fixed header. Each 16-bit length is below 256, so its first byte is 0.
  for (const size_t byte : {size_t{kVersion}, size_t{key_source_}, size_t{0}, kWrappedKeyBytes, size_t{0}, kNonceBytes,
                            size_t{0}, kNonceBytes}) {
    sealed.push_back(static_cast<char>(byte));
  }
  // Leave space for the wrapped key before the nonces and for the ciphertext after them; encrypt() fills both.
  sealed.resize(kFixedBytes + kWrappedKeyBytes);
  sealed.append(random.nonces.data(), random.nonces.size());
  sealed.resize(content.size() + kSealedOverheadBytes);
  const char* const key_nonce = random.nonces.data();
  const std::string_view key_text(reinterpret_cast<const char*>(file_key.data()), SecretKey::kBytes);
  if (!encrypt(cipher_.get(), account_key.data(), key_nonce, key_text, sealed.data() + kFixedBytes) ||
      !encrypt(cipher_.get(), file_key.data(), key_nonce + kNonceBytes, content, sealed.data() + kHeaderBytes)) {
    return openssl_failed("encrypt");
  }
  return sealed;
}

Result<Bytes> Sealer::open(const SecretKey& account_key, std::string_view sealed) const {
  if (!is_sealed(sealed) || sealed.size() < kFixedBytes) {
    return fail(ErrorCode::invalid_data, "the header of the encrypted file is truncated");
  }
  if (const auto version = static_cast<uint8_t>(sealed[kMagic.size()]); version != kVersion) {
    return fail(ErrorCode::invalid_data,
                fmt::format("unsupported encryption format version {}; expected {}", version, kVersion));
  }
  // Offsets 6, 8 and 10 hold the lengths of the wrapped key and the two nonces. Only the standard sizes are accepted.
  if (sealed.size() < kSealedOverheadBytes || read_be16(sealed, 6) != kWrappedKeyBytes ||
      read_be16(sealed, 8) != kNonceBytes || read_be16(sealed, 10) != kNonceBytes) {
    return fail(ErrorCode::invalid_data, "the encrypted file is truncated or its header is corrupt");
  }
  SecretKey file_key;
  const std::string_view wrapped = sealed.substr(kFixedBytes, kWrappedKeyBytes);
  const char* const nonces = wrapped.data() + wrapped.size();
  if (!decrypt(cipher_.get(), account_key.data(), nonces, wrapped, reinterpret_cast<char*>(file_key.data()))) {
    return fail(ErrorCode::permission_denied, "the file is encrypted with the key of another account or root key");
  }
  const std::string_view text = sealed.substr(kHeaderBytes);
  ByteBuffer content(text.size() - kTagBytes);
  if (!decrypt(cipher_.get(), file_key.data(), nonces + kNonceBytes, text, content.data())) {
    return fail(ErrorCode::invalid_data, "the encrypted file is corrupt or was modified: authentication tag mismatch");
  }
  return std::move(content).take(text.size() - kTagBytes);
}

}  // namespace ragfs
