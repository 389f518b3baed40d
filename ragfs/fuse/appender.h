// Appender: uploads the data that programs have appended to a file, in one or more parts. Each part is either stored
// exactly once, or its outcome is reported as unknown.
//
// If a request gets no clear answer, the Appender looks at the stored file:
// - If its version is unchanged, the request has not been applied so far. The part is sent again, on the condition that
//   the file still has that version. If the first request arrives late, only one of the two can therefore succeed.
// - If its version has changed, the outcome is unknown. The stored bytes prove nothing, because another host may have
//   appended equal bytes, or may have moved the file away after our append. The part is not sent again. It is kept in
//   the staging directory, logged and counted, and the upload continues with the next part.
// - If the request was to create the file and the path is missing, the outcome is reported as unknown too, but the
//   request is sent again.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/fuse/file_contents.h"
#include "ragfs/fuse/mount_monitor.h"

namespace ragfs::fuse {

// The largest part that one request appends. It is limited because the request needs all of its data in memory.
inline constexpr uint64_t kMaxAppendBytes = 64 << 20;

class Appender {
 public:
  // The arguments must outlive the object.
  Appender(ExportedTree& tree, StoredFile& stored, const FileContents& contents, MountMonitor& monitor)
      : tree_(tree), stored_(stored), contents_(contents), monitor_(monitor) {}

  // Declares that the backend already has all of the file's present contents, so that no data is left to append.
  void reset();
  // The offset in the file at which the appended data that is not uploaded yet begins.
  uint64_t saved_bytes() const { return saved_bytes_; }
  bool is_done() const { return saved_bytes_ >= contents_.size() && stored_.state() != StoredFile::State::absent; }
  bool is_in_doubt() const { return in_doubt_.has_value(); }
  uint64_t unknown_outcomes() const { return unknown_outcomes_; }

  // Reads the stored file to find out whether the last append request, which got no clear answer, was applied. While
  // is_in_doubt() is true, call this before upload_part(). Errors: those of the backend.
  Result<void> check_outcome(PathView path);
  // Uploads the next part of the appended data. The append is normally conditional on the stored version that this
  // mount knows. This detects another writer's change, after which the kernel's cached pages differ from the stored
  // file. Once such a change is known (StoredFile::State::superseded), appends are sent without the condition.
  // Errors: those of the backend. A failed condition gives stale_handle, not_found or already_exists. In the state
  // `superseded`, a lost race with another writer gives would_block instead, so that the caller retries.
  Result<void> upload_part(PathView path);

 private:
  enum class Method : uint8_t { create, append };
  struct Request {
    Bytes data;
    Method method = Method::create;
    FileInfo stored = {};                              // the attributes of the stored file before the request
    std::optional<std::string> expected_version = {};  // unset if the request has no condition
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
  std::optional<Request> in_doubt_;  // a request whose outcome is unknown, saved so that it can be sent again
};

}  // namespace ragfs::fuse
