// FileSource: streams a file in parts, for responses that are too large to keep in memory.
//
// Parts are cut from the blocks of a FileReader. If the file changes before its last block is read, next() fails, so
// the client sees a truncated response and never a mixture of versions. A remote file is read in large blocks. An
// encrypted file or a control file is a single block.
// Thread-safety: not synchronized.
#pragma once

#include <optional>

#include "ragfs/fs/file_reader.h"
#include "ragfs/server/files/etag.h"
#include "ragfs/server/http/http_message.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

class FileSource final : public BodySource {
 public:
  static constexpr uint64_t kPartBytes = 256 << 10;
  static constexpr uint64_t kLargeBlockBytes = 8 << 20;
  static constexpr int kMaxLargeBlocks = 16;  // in one server; further sources read one part at a time

  // Sends `length` bytes from `offset`, or the rest of the file if `length` is absent. Each call of next() has its own
  // request_timeout_ms.
  FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> length);
  ~FileSource() override;
  FileSource(const FileSource&) = delete;
  FileSource& operator=(const FileSource&) = delete;

  // Sends the version that `file` describes, not the one found by the first next(). Call it before next(). If `file`
  // includes the content (a small file; see etag.h), all parts come from that copy and the file is not read again.
  void pin(TaggedFile file);

  Result<Bytes> next() override;

 private:
  uint64_t block_bytes();

  Context context_;
  const int64_t timeout_ms_;
  const Path path_;
  const uint64_t offset_;
  std::optional<uint64_t> remaining_bytes_;  // not yet read
  FileReader reader_;
  const bool reads_whole_;
  const bool is_remote_;
  std::atomic<int>& large_blocks_;
  bool has_large_block_ = false;  // this source counts in large_blocks_
  Bytes unsent_;                  // of the last block
};

}  // namespace ragfs::server
