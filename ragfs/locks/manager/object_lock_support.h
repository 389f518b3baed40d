// ObjectLockSupport: the shortcuts that an object store offers for lock files (BackendServices::object_locks).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <string_view>

#include "ragfs/file_system.h"

namespace ragfs {

class ObjectLockSupport {
 public:
  // Returns nothing if `path` is missing. Takes one round trip, whereas stat() needs two for anything but a file. It
  // costs a file one more request than stat(). Errors: those of stat().
  virtual Result<std::optional<FileKind>> kind_of(const Context& ctx, PathView path) const = 0;
  // Whether the store is known to enforce the condition of compare_and_remove(). A late or repeated request then cannot
  // remove another token. Sends no request.
  virtual bool enforces_removal_condition() const = 0;
  // Like compare_and_remove(), for a caller that knows that the lock file holds `token`. It omits the GET if it can.
  virtual FlaggedResult<bool> remove_known_token(const Context& ctx, PathView file, std::string_view token) = 0;

 protected:
  ~ObjectLockSupport() = default;
};

}  // namespace ragfs
