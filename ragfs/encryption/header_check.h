// Detects that a file of an encrypted mount is damaged, before it is returned as plaintext or replaces another file.
// Thread safety: no shared state.
#pragma once

#include <functional>
#include <span>
#include <string_view>

#include "ragfs/file_system.h"

namespace ragfs {

// Checks, without a key, that the file has not lost its encryption header. `stored` is the whole stored file, or at
// least its first 512 bytes. Errors: invalid_data, which names `path`.
Result<void> check_header(PathView path, std::string_view stored);

// Checks the sources of copies and moves, which take the stored bytes of `storage` without decrypting them.
struct SourceCheck {
  // A source that is no readable file passes, because the copy reports it. Errors: those of `unseal` and `storage`.
  Result<void> before_copy(PathView from) const;
  // Whether before_copy() fails for any of `items`.
  bool fails_for_any(std::span<const CopyItem> items) const;
  // A damaged file may move to a new name, but must not replace a file. Errors: as before_copy().
  Result<void> before_move(PathView from, PathView to) const;

  FileSystem& storage;
  Context ctx;  // must bypass the cache, as the copy does
  std::function<Result<Bytes>(PathView, const Bytes& stored)> unseal;
};

}  // namespace ragfs
