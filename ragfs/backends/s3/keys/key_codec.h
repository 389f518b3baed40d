// KeyCodec: converts between paths and S3 keys. URL encoding is a separate step (signature.h).
//
// A key is "prefix/" followed by the path without its leading '/'. As in upstream RAGFS, the configured characters are
// escaped as "!HH" (two upper-case hex digits). Also escaped are bytes that a key or an XML listing cannot hold
// (control characters, invalid UTF-8) and any '!' that would be mistaken for an escape. If no characters are
// configured, nothing is escaped.
//
// Other programs do not escape, so a component that is not the result of escaping is the literal spelling of its name.
// A mount of an s3:// URL also writes that spelling. See key_lookup.h.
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
// The record of the upgrade period, next to it.
inline constexpr std::string_view kTakeoverName = ".ragfs-s3-takeover";
// The file that keeps a directory in place of its marker, if the store cannot hold markers (key_probe.h).
inline constexpr std::string_view kPlaceholderName = ".ragfs-s3-directory";

// Whether s3fs created `name`, the part of a key below some directory. Other programs can use kReservedPrefix too.
bool is_own_object(std::string_view name);

// Starts the name under which a listing shows a key that no path reaches. Any access to that name is denied, so
// commands report the key instead of omitting it.
inline constexpr std::string_view kUnreadablePrefix = "ragfs-s3-unreadable-";

// Returns the name that stands for `key`, which has no final slash, in a listing.
std::string unreadable_name(std::string_view key);

// Orders the keys of one path. The fully escaped key is the longest, and so comes first.
inline bool has_precedence(std::string_view a, std::string_view b) {
  return a.size() != b.size() ? a.size() > b.size() : a < b;
}

class KeyCodec {
 public:
  KeyCodec(std::string_view prefix, std::string_view encoded_chars);

  // The common prefix of all keys of this mount: "" or "prefix/". As in upstream, a leading slash is kept.
  const std::string& base() const { return base_; }
  // Errors: invalid_path if the key exceeds kMaxKeyBytes, or if a name is reserved or could be read as "..";
  // permission_denied for an unreadable_name().
  Result<std::string> file_key(PathView path) const;
  // Like file_key(), but spells the first `plain_names` names literally, unless they need other escapes than those of
  // the configured characters.
  Result<std::string> plain_key(PathView path, size_t plain_names) const;
  // Returns `key`, a part of a key, with the escaped spelling of each name.
  std::string escaped_spelling(std::string_view key) const;
  // Whether `path` can be a file: it has a key and is not the root.
  bool has_file_key(PathView path) const { return !path.is_root() && file_key(path); }
  std::string epoch_key() const { return base_ + std::string(kEpochRecordName); }
  std::string takeover_key() const { return base_ + std::string(kTakeoverName); }
  // The prefix of the keys below a directory; base() for the root. It is empty or ends with '/'.
  Result<std::string> directory_key(PathView path) const;
  // Decodes one key component. Returns nullopt if no path maps to it, as for "", "." and "..".
  std::optional<std::string> name(std::string_view component) const;
  std::string encode(std::string_view text) const;
  bool is_escaped(PathView path) const { return encode(path.text()).size() != path.text().size(); }
  // Whether `text` is a name that is escaped, but that another program may have used in a key as it is.
  bool has_literal_spelling(std::string_view text) const { return encode(text) != text && name(text) == text; }

 private:
  std::string base_;
  bool encodes_;
  std::array<bool, 256> encoded_{};
};

}  // namespace ragfs::s3
