// Appender: uploads the data at the end of a file, and applies it at most once.
//
// If an append fails with an unknown outcome, resolve() looks for its data in the stored file. Only if it is not there
// is it sent again, on the condition that the file is still as resolve() found it. So if the first request arrives
// late, only one of the two succeeds. That needs a record of each request, so append_or_create() does not fit here.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/fuse/file_contents.h"

namespace ragfs::fuse {

inline constexpr uint64_t kMaxAppendBytes = 64 << 20;  // of one call, which needs its data in memory

class Appender {
 public:
  // The arguments must outlive the object.
  Appender(ExportedTree& tree, StoredFile& stored, const FileContents& contents)
      : tree_(tree), stored_(stored), contents_(contents) {}

  // Declares that the storage has all of the present contents.
  void reset();
  // The offset in the contents at which the pending data begins.
  uint64_t saved_bytes() const { return saved_bytes_; }
  bool is_done() const { return saved_bytes_ >= contents_.size() && stored_.state() != StoredFile::State::absent; }
  bool is_in_doubt() const { return in_doubt_.has_value(); }

  // Must precede upload_part() while is_in_doubt(). Errors: those of the storage.
  Result<void> resolve(PathView path);
  // Until the stored file is superseded, it appends only to that version, so that the kernel's pages stay right.
  // Errors: stale_handle, not_found or already_exists if that condition fails; afterwards, would_block for a lost race,
  // and stale_handle if an outcome can never be known; those of the storage.
  Result<void> upload_part(PathView path);

 private:
  enum class Method : uint8_t { create, append, give_up };
  struct Request {
    Bytes data;
    Method method = Method::create;
    FileInfo stored = {};  // before the request
    std::string expected_version = {};
  };

  Result<Request> next_request(PathView path);
  Result<void> send(PathView path, const Request& request);
  Result<bool> may_be_successor(PathView path, const FileInfo& before, const FileInfo& now) const;
  void on_applied(PathView path, uint64_t bytes, const FileMeta& meta);

  ExportedTree& tree_;
  StoredFile& stored_;
  const FileContents& contents_;
  uint64_t saved_bytes_ = 0;
  std::optional<Request> in_doubt_;  // the repetition of a request whose outcome is unknown
};

}  // namespace ragfs::fuse
