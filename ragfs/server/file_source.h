// FileSource: a file's bytes in parts, for answers that are too large to hold.
//
// All parts are of one version of the file: when it changed since the first, next() fails and the client sees an answer
// that is cut off, never a mixture. Where a part costs what the whole file does (encrypted mounts) the file is read
// once and held until the source goes. Thread-safety: not synchronised.
#pragma once

#include <optional>

#include "ragfs/file_system.h"
#include "ragfs/server/etag.h"
#include "ragfs/server/http_message.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

class FileSource final : public BodySource {
 public:
  static constexpr uint64_t kPartBytes = 256 << 10;

  // `left` = bytes from offset on; absent = to the end of the file. Each part has request_timeout_ms.
  FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> left);

  // Sends the version that `file` describes, not the one found by the first next().
  void pin(TaggedFile file);

  Result<Bytes> next() override;

 private:
  // Errors: io if the file has changed since the first call.
  Result<void> check_unchanged();
  Result<Bytes> read(uint64_t size);

  FileSystem& fs_;
  Context context_;
  const int64_t timeout_ms_;
  const Path path_;
  uint64_t offset_;
  std::optional<uint64_t> left_;
  std::optional<std::string> first_;
  const bool reads_whole_;
  std::optional<Bytes> whole_;
  bool pinned_content_ = false;  // whole_ came from pin()
};

}  // namespace ragfs::server
