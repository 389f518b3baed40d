// Entity tags of files, and the conditions If-Match and If-None-Match (RFC 9110 section 13).
//
// A file of up to kMaxHashedBytes is tagged with a hash of its content. That tag is the same for a cache hit and a
// backend read, and a hit needs no further lookup. A larger file is tagged with its backend version, so that reading a
// range does not require reading the whole file. All tags are strong.
// Thread-safety: values and pure functions.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/file_system.h"
#include "ragfs/server/http/http_message.h"

namespace ragfs::server {

inline constexpr uint64_t kMaxHashedBytes = 1 << 20;

// The quoted tag of a file of up to kMaxHashedBytes.
std::string content_etag(std::string_view content);
// The quoted tag of a larger file: a hash of its version, or of its size and modification time if it has none.
std::string version_etag(const FileMeta& meta);

// The metadata and entity tag of a file or directory.
struct TaggedFile {
  FileInfo info;
  std::string etag;              // quoted; empty for a directory
  std::optional<Bytes> content;  // the bytes that `etag` describes; absent for directories and most large files
  FileMeta meta = {};            // the version that `etag` describes, for a large file
};

// Reads a small file, or the version of a large one. If a large file was just modified, sleeps up to 20 ms until the
// file system's timestamp has advanced. Otherwise a second write could leave the version, and so the tag, unchanged.
// Errors: those of stat() and read().
Result<TaggedFile> read_tagged(FileSystem& fs, const Context& ctx, PathView path);

class Preconditions {
 public:
  enum class Outcome : uint8_t { passed, if_match_failed, if_none_match_failed };

  // Errors: invalid_argument for a header that is neither "*" nor a list of quoted tags.
  static Result<Preconditions> parse(const HttpRequest& request);

  bool empty() const { return !if_match_ && !if_none_match_; }
  // `etag` is that of the existing file or directory, or nullptr if the path does not exist.
  Outcome evaluate(const std::string* etag) const;

 private:
  using Tags = std::vector<std::string>;  // as sent: *, "tag" or W/"tag"

  std::optional<Tags> if_match_;
  std::optional<Tags> if_none_match_;
};

// The 412 response.
HttpResponse precondition_failed(PathView path);

}  // namespace ragfs::server
