// The last-writer record: a file that holds the ID of the last run that may have modified a backend of the namespace.
//
// A start is warm only if the epoch pointer holds the same run ID. This detects runs that wrote without the cache or
// with another provider. The record stores the identity of its own file and directory, so a copy or restored backup is
// rejected. The file is named "witness"; docs/formats.md describes it under "Recovery records".
// Thread-safety: not thread-safe. Several objects or processes may write the same file; the last write wins.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/cache/recovery/state_dir.h"
#include "ragfs/error.h"

namespace ragfs {

struct LastWriterRecord {
  uint64_t run_id = 0;
  uint64_t location = 0;      // hash of the inodes and birth times of the file and its directory
  int64_t written_at_ns = 0;  // wall clock
  std::string writer;         // for the operator: "pid 4711 on host"
  friend bool operator==(const LastWriterRecord&, const LastWriterRecord&) = default;
};

std::string encode_last_writer(const LastWriterRecord& record);
// Returns nullopt if `text` is not an intact record.
std::optional<LastWriterRecord> decode_last_writer(std::string_view text);

class LastWriterFile {
 public:
  // `directory` must outlive this object.
  explicit LastWriterFile(const StateDir& directory) : directory_(directory) {}

  // False if there is no state directory.
  bool configured() const { return directory_.configured(); }
  // Returns the run ID, 0 if the file is damaged or a copy, or nullopt if it is missing. Errors: system errors.
  Result<std::optional<uint64_t>> read() const;
  // Replaces the record atomically and durably, creating the directory if necessary.
  // Errors: system errors, after which the file may hold the old or the new record.
  Result<void> write(uint64_t run_id, std::string_view writer);

  // True if the last write() succeeded and require_rewrite() has not been called since.
  bool is_current() const { return current_; }
  // Makes RecoveryManager write a new run ID before the next mutation. That ID does not match the epoch pointer, so an
  // existing clean marker can no longer cause a warm start.
  void require_rewrite() { current_ = false; }

 private:
  const StateDir& directory_;
  bool current_ = false;
};

}  // namespace ragfs
