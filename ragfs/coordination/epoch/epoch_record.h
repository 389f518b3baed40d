// EpochRecord: the record in a backend that names the log which all writers of a tree must use.
//
// It is one line of ASCII text, so that an operator can read it:
//
//   ragfs-epoch 1 EPOCH pending|active TREE host|redis|none LOG_ID READ_LEASE_MS FAILURES CHANGED_AT_UNIX_S CHECKSUM
//
// 1 is the version; change it with the format. EPOCH, TREE and CHECKSUM have 16 hexadecimal digits. CHECKSUM is the
// XXH3-64 of all bytes before it. A challenge adds 256 to FAILURES. With `none`, TREE and LOG_ID are a writer's claim.
// Thread safety: a value type and pure functions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace ragfs {

inline constexpr size_t kMaxEpochRecordBytes = 512;
inline constexpr uint32_t kMaxReadLeaseMs = 60'000;

enum class LogKind : uint8_t { none, host, redis };

struct EpochRecord {
  uint64_t epoch = 0;    // random
  bool pending = false;  // leases of the previous epoch may still be running
  uint64_t tree_hash = 0;
  LogKind log = LogKind::none;
  std::string log_id = "-";    // the Redis log's ID, the host_id(), or "-"; printable, without spaces
  uint32_t read_lease_ms = 0;  // of a Redis log; at most kMaxReadLeaseMs
  uint32_t failures = 0;       // logs that were abandoned in quick succession; below 256
  uint32_t changed_at_unix_s = 0;
  bool challenged = false;  // a node asks whether the log is still in use

  friend bool operator==(const EpochRecord&, const EpochRecord&) = default;
};

std::string encode_epoch_record(const EpochRecord& record);
// Returns nullopt unless `bytes` is exactly the encoding of a valid record.
std::optional<EpochRecord> decode_epoch_record(std::string_view bytes);

}  // namespace ragfs
