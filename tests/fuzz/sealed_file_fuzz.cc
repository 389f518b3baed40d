// Checks that decrypting arbitrary bytes does not crash, that encryption round-trips, and that a change of any byte
// except the key source is detected.
#include <array>
#include <cstdlib>
#include <string>
#include <string_view>

#include "ragfs/encryption/key_ring.h"

namespace {

constexpr size_t kKeySourceOffset = 5;
constexpr std::array<std::string_view, 2> kAccounts = {"acme", "_system"};

void require(bool condition) {
  if (!condition) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const ragfs::KeyRing keys{ragfs::SecretKey()};
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  (void)keys.open(kAccounts, bytes).has_value();
  (void)ragfs::parse_root_key(bytes).has_value();
  if (size < 3) return 0;
  const std::string_view content = bytes.substr(3);
  std::string sealed = *keys.seal(kAccounts[data[0] % 2], content);
  require(sealed.size() == content.size() + ragfs::kSealedOverheadBytes);
  require(keys.open(kAccounts, sealed)->view() == content);
  // Append the input to a prefix of a valid file.
  (void)keys.open(kAccounts, sealed.substr(0, data[1]) + std::string(content)).has_value();
  const size_t changed = (data[1] * size_t{256} + data[2]) % sealed.size();
  sealed[changed] ^= static_cast<char>(data[0] | 1);
  require(keys.open(kAccounts, sealed).has_value() == (changed == kKeySourceOffset));
  return 0;
}
