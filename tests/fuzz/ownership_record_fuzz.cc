// Checks that decoding the records of a mirror does not crash. An ownership record must never own the root, and edits
// must keep it valid.
#include <fmt/format.h>

#include <cstdlib>
#include <string_view>

#include "ragfs/base/hash.h"
#include "ragfs/mirror/attribute_table.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/pairing_table.h"
#include "ragfs/mirror/removal_log.h"
#include "ragfs/mirror/trash_calendar.h"

namespace {

template <typename Record>
void check_round_trip(std::string_view bytes) {
  const auto record = Record::decode(bytes);
  if (record && Record::decode(record->encode()).value().encode() != record->encode()) std::abort();
}

void decode(std::string_view bytes) {
  check_round_trip<ragfs::AttributeFile>(bytes);
  check_round_trip<ragfs::PairingTable>(bytes);
  check_round_trip<ragfs::Removal>(bytes);
  auto calendar = ragfs::TrashCalendar::decode(bytes);
  if (calendar.age_days(ragfs::PathView::from_normal("/d"), "2026-01-31") < 0) std::abort();
  calendar.observe({}, "2026-01-31");
  if (!ragfs::TrashCalendar::decode(calendar.encode()).has_date("2026-01-31")) std::abort();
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
  const std::pair<const char*, int> formats[] = {{"mirror 1", 1},   {"mirror 2", 7},  {"attributes 1", 2},
                                                 {"pairings 1", 3}, {"removal 1", 2}, {"calendar 1", 0}};
  for (const auto& [format, numbers] : formats) {  // with a valid header and checksum
    std::string header = fmt::format("ragfs-{}", format);
    for (int i = 0; i < numbers; ++i) header += " 0000000000000001";
    for (const char* const separator : {"", "\n"}) {
      const std::string body = fmt::format("{}{}{}", header, separator, bytes);
      decode(fmt::format("{}{:016x}\n", body, ragfs::hash64(body)));
    }
  }
  return 0;
}
