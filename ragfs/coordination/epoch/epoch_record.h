// EpochRecord: the record in a backend that names the log which all writers of a tree must use.
//
// It is one line of ASCII text, so that an operator can read it:
//
//   ragfs-epoch 1 EPOCH pending|active TREE host|redis|none LOG_ID READ_LEASE_MS FAILURES CHANGED_AT_UNIX_S CHECKSUM
//
// The 1 is the format's version; change it whenever the format changes. EPOCH, TREE and CHECKSUM have 16 hexadecimal
// digits. CHECKSUM is the XXH3-64 of all bytes before it. If `challenged` is set, 256 is added to FAILURES. If the kind
// of log is `none`, TREE and LOG_ID hold a "claim": the log that a writer would like to use. record_log_source.cc
// explains challenges and claims.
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
  uint64_t epoch = 0;    // A random number that identifies the epoch.
  bool pending = false;  // True while leases of the previous epoch may still be running.
  uint64_t tree_hash = 0;
  LogKind log = LogKind::none;
  // Identifies the log. For a Redis log, it is the log's ID; for a log in shared memory, the host_id() of its host; and
  // otherwise "-", or the ID of the log that a writer proposes. It must be printable and have no spaces.
  std::string log_id = "-";
  // How long a reader may serve hits after a poll of the Redis log. At most kMaxReadLeaseMs.
  uint32_t read_lease_ms = 0;
  uint32_t failures = 0;  // How many logs were abandoned in quick succession. Below 256.
  uint32_t changed_at_unix_s = 0;
  bool challenged = false;  // Set by a node that cannot use the log, to ask whether any node still uses it.

  friend bool operator==(const EpochRecord&, const EpochRecord&) = default;
};

std::string encode_epoch_record(const EpochRecord& record);
// Returns nullopt unless `bytes` is exactly the encoding of a valid record.
std::optional<EpochRecord> decode_epoch_record(std::string_view bytes);

}  // namespace ragfs
