// KeyCodec: paths of the tree to keys of the bucket and back.
//
// A key is "prefix/" and the path without its first '/'. In names, the configured characters are written as "!HH" (two
// upper-case hex digits), as the original does; so are bytes that a key or a listing's XML cannot carry (control
// characters, what is not UTF-8) and a '!' that would read as such a code. With no characters configured names stand in
// keys as they are. Not for: the encoding of URLs (signature.h).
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

class KeyCodec {
 public:
  KeyCodec(std::string_view prefix, std::string_view encoded_chars);

  // What every key of this mount begins with: "" or "prefix/".
  const std::string& base() const { return base_; }
  // Errors: invalid_path when the key is longer than S3 takes.
  Result<std::string> file_key(PathView path) const;
  // Of a directory: what the keys below it begin with; base() for the root. Ends with '/' or is empty.
  Result<std::string> directory_key(PathView path) const;
  // The name that one component of a key stands for; nothing where no path leads to it: "", ".", "..", and names that
  // another program wrote in another encoding.
  std::optional<std::string> name(std::string_view component) const;

 private:
  std::string encode(std::string_view text) const;

  std::string base_;
  bool encodes_;
  std::array<bool, 256> encoded_{};
};

}  // namespace ragfs::s3
