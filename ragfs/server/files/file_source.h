// FileSource: streams a file in parts, for responses that are too large to keep in memory.
//
// All parts come from one version of the file. If the file changes, next() fails, so the client sees a truncated
// response and never a mixture of versions. If the backend can only read whole files (encrypted mounts), the file is
// read once and kept until the source is destroyed. A remote file is read in large blocks, from which parts are cut.
// Thread-safety: not synchronized.
#pragma once

#include <optional>

#include "ragfs/file_system.h"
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
  // Errors: io if the file has changed since the first call.
  Result<void> check_unchanged();
  Result<Bytes> read(uint64_t size);
  // Reads the next block, which is empty at the end.
  Result<Bytes> next_block();
  uint64_t block_bytes();

  FileSystem& fs_;
  Context context_;
  const int64_t timeout_ms_;
  const Path path_;
  uint64_t offset_;
  std::optional<uint64_t> remaining_bytes_;
  std::optional<std::string> etag_;  // of the version that is being sent
  // True if the file is read once into content_: either a range read would cost as much as reading the whole file, or
  // the file belongs to a control backend and may have different content at each read.
  const bool reads_whole_;
  std::optional<Bytes> content_;  // the whole file, if it is kept in memory
  bool pinned_content_ = false;   // content_ came from pin() and matches etag_, so no version check is needed
  const bool is_remote_;
  std::atomic<int>& large_blocks_;
  bool has_large_block_ = false;  // this source counts in large_blocks_
  Bytes unsent_;                  // of the last block
};

}  // namespace ragfs::server
