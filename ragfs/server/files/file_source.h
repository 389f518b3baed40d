// FileSource: streams a file in parts, for responses that are too large to keep in memory.
//
// Parts are cut from the chunks of a FileReader. If the file changes before its last chunk is read, next() fails, so
// the client sees a truncated response and never a mixture of versions. A remote file is read in large chunks. An
// encrypted file or a control file is a single chunk.
// Thread-safety: not synchronized.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <optional>

#include "ragfs/fs/file_reader.h"
#include "ragfs/server/files/etag.h"
#include "ragfs/server/http/http_message.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

// Allows a request to hold FileSource::kLargeChunkBytes. Empty if too many others do.
struct ReleaseLargeChunk {
  void operator()(std::atomic<int>* count) const { --*count; }
};
using LargeChunkPermit = std::unique_ptr<std::atomic<int>, ReleaseLargeChunk>;
LargeChunkPermit try_acquire_large_chunk(Services& services);

// Whether `path` is in S3 or SQL, where one read should yield a file's size, its version and its first bytes.
bool has_costly_reads(Services& services, PathView path);

class FileSource final : public BodySource {
 public:
  static constexpr uint64_t kPartBytes = 256 << 10;
  static constexpr uint64_t kLargeChunkBytes = 8 << 20;
  static constexpr int kMaxLargeChunks = 16;  // in one server; further sources read one part at a time

  // Sends `length` bytes from `offset`, or the rest of the file if `length` is absent. Each call of next() has its own
  // request_timeout_ms.
  FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> length);
  FileSource(const FileSource&) = delete;
  FileSource& operator=(const FileSource&) = delete;

  // Sends the version that `file` describes, not the one found by the first next(). Call it before next(). If `file`
  // includes the content (a small file; see etag.h), all parts come from that copy and the file is not read again.
  void pin(TaggedFile file);
  // After pin(): takes the first bytes of that version, which the caller has read. Requires a `length` that covers
  // them.
  void start_with(FileContent chunk, LargeChunkPermit permit);

  Result<Bytes> next() override;
  bool is_ready() const override { return !unsent_.empty() || remaining_bytes_ == 0U; }

 private:
  uint64_t chunk_bytes();
  void add_chunk(FileContent chunk);

  Services& services_;
  Context context_;
  const int64_t timeout_ms_;
  const Path path_;
  const uint64_t offset_;
  std::optional<uint64_t> remaining_bytes_;  // not yet read
  FileReader reader_;
  const bool reads_whole_;
  const bool is_remote_;
  LargeChunkPermit permit_;
  std::deque<Bytes> unsent_;  // the rest of the last chunk
};

}  // namespace ragfs::server
