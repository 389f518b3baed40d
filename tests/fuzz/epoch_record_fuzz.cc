// Checks that decoding an epoch record does not crash, and that a decoded record is valid and encodes to the same
// bytes.
#include <fmt/format.h>

#include <cstdlib>
#include <string_view>

#include "ragfs/base/hash.h"
#include "ragfs/coordination/epoch/epoch_record.h"

namespace {

void decode(std::string_view bytes) {
  const auto record = ragfs::decode_epoch_record(bytes);
  if (!record) return;
  if (ragfs::encode_epoch_record(*record) != bytes || record->log_id.empty()) std::abort();
  if (record->read_lease_ms > ragfs::kMaxReadLeaseMs || record->log > ragfs::LogKind::redis) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  decode(bytes);
  decode(fmt::format("{}{:016x}\n", bytes, ragfs::hash64(bytes)));  // with a valid checksum
  return 0;
}
