// Checks that decoding an ownership record does not crash, that it never owns the root, and that edits keep it valid.
#include <fmt/format.h>

#include <cstdlib>
#include <string_view>

#include "ragfs/base/hash.h"
#include "ragfs/mirror/ownership_record.h"

namespace {

void decode(std::string_view bytes) {
  auto record = ragfs::OwnershipRecord::decode(bytes);
  if (!record) return;
  if (record->owns(ragfs::PathView())) std::abort();
  for (const ragfs::Path& root : record->owned_roots()) {
    record->set_owned(root, true);
    if (!record->owns(root)) std::abort();
  }
  if (ragfs::OwnershipRecord::decode(record->encode()).value() != *record) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  decode(bytes);
  const std::string body = fmt::format("ragfs-mirror 1 0123456789abcdef\n{}", bytes);
  decode(fmt::format("{}{:016x}\n", body, ragfs::hash64(body)));  // with a valid header and checksum
  return 0;
}
