// ObjectLockSupport: the shortcuts that an object store offers for lock files (BackendServices::object_locks).
// A backend that offers them must also delete the lock files of a renamed directory, instead of copying them.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <string_view>

#include "ragfs/file_system.h"

namespace ragfs {

class ObjectLockSupport {
 public:
  // Returns the kind of `path`, or nothing if it is missing. This normally takes one round trip, whereas stat() needs
  // two unless the path is a file. For a file, however, it sends one more request than stat(). Errors: those of stat().
  virtual Result<std::optional<FileKind>> kind_of(const Context& ctx, PathView path) const = 0;
  // Whether the store is known to enforce the condition of compare_and_remove(). A late or repeated request then cannot
  // remove another token. Sends no request.
  virtual bool enforces_removal_condition() const = 0;
  // Whether compare_and_write() may create a file that is removed during the call. May send requests to test the store,
  // and returns true if that test fails.
  virtual bool may_recreate_on_replace(const Context& ctx) const = 0;
  // Checks that the credentials may remove the files in `dir`. Sends a request until it has succeeded once.
  // Errors: permission_denied; those of the store.
  virtual Result<void> check_right_to_remove(const Context& /*ctx*/, PathView /*dir*/) const { return {}; }
  // Like compare_and_remove(), for a caller that already knows that the lock file holds `token`. Where possible, it
  // omits the GET that would compare the file's content before the DELETE.
  virtual FlaggedResult<bool> remove_known_token(const Context& ctx, PathView file, std::string_view token) = 0;

 protected:
  ~ObjectLockSupport() = default;
};

}  // namespace ragfs
