// KeyCodec: converts between paths and S3 keys. URL encoding is a separate step (signature.h).
//
// A key is "prefix/" followed by the path without its leading '/'. As in upstream RAGFS, the configured characters are
// escaped as "!HH" (two upper-case hex digits). Also escaped are bytes that a key or an XML listing cannot hold
// (control characters, invalid UTF-8) and any '!' that would be mistaken for an escape. If no characters are
// configured, nothing is escaped.
// Thread-safety: immutable.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs::s3 {

inline constexpr size_t kMaxKeyBytes = 1024;
// Starts the names of s3fs's own objects (directory_move.h, condition_probe.h). No path maps to them.
inline constexpr std::string_view kReservedPrefix = ".ragfs-s3-";
// The epoch record (coordination/epoch_store.h), in the root of a mount.
inline constexpr std::string_view kEpochRecordName = ".ragfs-s3-epoch";
static_assert(kEpochRecordName.starts_with(kReservedPrefix));

class KeyCodec {
 public:
  KeyCodec(std::string_view prefix, std::string_view encoded_chars);

  // The common prefix of all keys of this mount: "" or "prefix/".
  const std::string& base() const { return base_; }
  // Errors: invalid_path if the key exceeds kMaxKeyBytes, or if a name is reserved.
  Result<std::string> file_key(PathView path) const;
  // The prefix of the keys below a directory; base() for the root. It is empty or ends with '/'.
  Result<std::string> directory_key(PathView path) const;
  // Decodes one key component. Returns nullopt if no path maps to it: "", ".", "..", or a name that another program
  // wrote with a different encoding.
  std::optional<std::string> name(std::string_view component) const;

 private:
  std::string encode(std::string_view text) const;

  std::string base_;
  bool encodes_;
  std::array<bool, 256> encoded_{};
};

}  // namespace ragfs::s3
