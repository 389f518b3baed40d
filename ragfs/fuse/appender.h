// Appender: uploads the data at the end of a file. Each part is stored exactly once, or is reported as unknown.
//
// After a request without a clear answer, only an unchanged version proves anything: the request has not been applied.
// It is then sent again on the condition of that version, so that only one of the two succeeds if the first is late.
// The stored bytes prove nothing, because another host may have appended equal ones, or moved ours away with the file.
// In all other cases, the part is therefore kept in the staging directory, logged and counted. Later parts go on.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/fuse/file_contents.h"
#include "ragfs/fuse/mount_monitor.h"

namespace ragfs::fuse {

inline constexpr uint64_t kMaxAppendBytes = 64 << 20;  // of one call, which needs its data in memory

class Appender {
 public:
  // The arguments must outlive the object.
  Appender(ExportedTree& tree, StoredFile& stored, const FileContents& contents, MountMonitor& monitor)
      : tree_(tree), stored_(stored), contents_(contents), monitor_(monitor) {}

  // Declares that the storage has all of the present contents.
  void reset();
  // The offset in the contents at which the pending data begins.
  uint64_t saved_bytes() const { return saved_bytes_; }
  bool is_done() const { return saved_bytes_ >= contents_.size() && stored_.state() != StoredFile::State::absent; }
  bool is_in_doubt() const { return in_doubt_.has_value(); }
  uint64_t unknown_outcomes() const { return unknown_outcomes_; }

  // Must precede upload_part() while is_in_doubt(). Errors: those of the storage.
  Result<void> check_outcome(PathView path);
  // Until the stored file is superseded, it appends only to that version, so that the kernel's pages stay right.
  // Errors: stale_handle, not_found or already_exists if that condition fails; afterwards, would_block for a lost race;
  // those of the storage.
  Result<void> upload_part(PathView path);

 private:
  enum class Method : uint8_t { create, append };
  struct Request {
    Bytes data;
    Method method = Method::create;
    FileInfo stored = {};  // before the request
    std::string expected_version = {};
    bool is_reported = false;
  };

  Result<Request> next_request(PathView path);
  Result<void> send(PathView path, const Request& request);
  bool is_unchanged(const Request& request, const FileInfo& now) const;
  void report_unknown(PathView path, std::string_view hint);
  void on_applied(PathView path, uint64_t bytes, const FileMeta& meta);

  ExportedTree& tree_;
  StoredFile& stored_;
  const FileContents& contents_;
  MountMonitor& monitor_;
  uint64_t unknown_outcomes_ = 0;
  uint64_t saved_bytes_ = 0;
  std::optional<Request> in_doubt_;  // the repetition of a request whose outcome is unknown
};

}  // namespace ragfs::fuse
