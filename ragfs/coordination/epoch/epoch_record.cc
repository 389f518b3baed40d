#include "ragfs/coordination/epoch/epoch_record.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

constexpr std::array<std::string_view, 3> kLogKindNames = {"none", "host", "redis"};
constexpr uint32_t kChallengedBit = 256;  // Added to the record's field FAILURES if EpochRecord::challenged is set.

std::string_view take_record_field(std::string_view& rest) {
  const std::string_view field = rest.substr(0, rest.find(' '));
  rest.remove_prefix(std::min(field.size() + 1, rest.size()));
  return field;
}

// Removes the next field from `rest`, and returns it as a number. Returns 0 if the field is not a valid number.
template <typename Number>
Number take_record_number(std::string_view& rest, int base) {
  const std::string_view field = take_record_field(rest);
  Number number = 0;
  std::from_chars(field.data(), field.data() + field.size(), number, base);
  return number;
}

}  // namespace

std::string encode_epoch_record(const EpochRecord& record) {
  const std::string fields = fmt::format(
      "ragfs-epoch 1 {:016x} {} {:016x} {} {} {} {} {} ", record.epoch, record.pending ? "pending" : "active",
      record.tree_hash, kLogKindNames[std::to_underlying(record.log)], record.log_id, record.read_lease_ms,
      record.failures | (record.challenged ? kChallengedBit : 0), record.changed_at_unix_s);
  return fmt::format("{}{:016x}\n", fields, hash64(fields));
}

std::optional<EpochRecord> decode_epoch_record(std::string_view bytes) {
  if (bytes.size() > kMaxEpochRecordBytes) return std::nullopt;
  std::string_view rest = bytes;
  take_record_field(rest);  // the magic word
  take_record_field(rest);  // the version
  EpochRecord record;
  record.epoch = take_record_number<uint64_t>(rest, 16);
  record.pending = take_record_field(rest) == "pending";
  record.tree_hash = take_record_number<uint64_t>(rest, 16);
  const auto kind = std::ranges::find(kLogKindNames, take_record_field(rest));
  if (kind == kLogKindNames.end()) return std::nullopt;
  record.log = static_cast<LogKind>(kind - kLogKindNames.begin());
  record.log_id = take_record_field(rest);
  record.read_lease_ms = take_record_number<uint32_t>(rest, 10);
  record.failures = take_record_number<uint32_t>(rest, 10);
  record.challenged = (record.failures & kChallengedBit) != 0;
  record.failures &= ~kChallengedBit;
  record.changed_at_unix_s = take_record_number<uint32_t>(rest, 10);
  const bool is_printable = std::ranges::all_of(record.log_id, [](char c) { return c > ' ' && c <= '~'; });
  if (record.log_id.empty() || !is_printable || record.read_lease_ms > kMaxReadLeaseMs) return std::nullopt;
  // Encode the record again and compare the bytes. This one comparison checks the magic word, the version, the syntax
  // of each field and the checksum.
  if (encode_epoch_record(record) != bytes) return std::nullopt;
  return record;
}

}  // namespace ragfs
