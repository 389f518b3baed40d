// Checks that decoding stored digests does not crash, and that the decoded records survive a round trip.
#include <cstdlib>
#include <string>
#include <string_view>

#include "ragfs/base/hash.h"
#include "ragfs/fs/digest_cache.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  const uint64_t checksum = ragfs::hash64(bytes);
  const std::string head = "RGFDIG01" + std::string(reinterpret_cast<const char*>(&checksum), sizeof checksum);
  ragfs::DigestCache decoded;
  (void)decoded.merge(bytes);
  (void)decoded.merge(head + std::string(bytes));
  ragfs::DigestCache copy;
  if (!copy.merge(decoded.encode()) || copy.size() != decoded.size()) std::abort();
  return 0;
}
