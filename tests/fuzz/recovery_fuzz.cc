// Checks that decoding an epoch pointer, a clean marker or a last-writer record does not crash, and that encoding a
// decoded record gives the same bytes.
#include <cstdlib>
#include <string_view>

#include "ragfs/cache/recovery/clean_marker.h"
#include "ragfs/cache/recovery/epoch_pointer.h"
#include "ragfs/cache/recovery/last_writer_record.h"
#include "ragfs/cache/recovery/sealed_record.h"

namespace {

void require(bool condition) {
  if (!condition) std::abort();
}

void decode(std::string_view text) {
  if (const auto pointer = ragfs::decode_epoch_pointer(text)) require(ragfs::encode_epoch_pointer(*pointer) == text);
  if (const auto last_writer = ragfs::decode_last_writer(text))
    require(ragfs::encode_last_writer(*last_writer) == text);
  if (const auto marker = ragfs::decode_clean_marker(text)) require(ragfs::encode_clean_marker(*marker) == text);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  decode(bytes);
  // Add valid checksums to reach the payload decoders. The magic numbers are "RGFP", "RGFW" and "RGFM".
  for (const uint32_t magic : {0x50464752U, 0x57464752U}) decode(ragfs::seal_record(magic, 1, bytes));
  decode(ragfs::seal_record(0x4d464752U, ragfs::kCleanMarkerVersion, bytes));
  return 0;
}
