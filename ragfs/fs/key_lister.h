// KeyLister: lists the keys of an object store in pages that may start anywhere. The cache's scans use it.
//
// The key of /a/b is "a/b", except that each name may be encoded. Keys are ordered by their bytes.
// Thread safety: all methods may be called concurrently.
#pragma once

#include <string>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

inline constexpr size_t kKeysPerPage = 1'000;

struct ListedKey {
  std::string key;
  Path directory;  // the deepest one that contains the key
  // For a file, its entry in read_dir(). Otherwise only `kind` is set: `directory` for the marker of `directory`, and
  // `other` for a key that no path maps to.
  FileInfo info;
};

struct KeyPage {
  std::vector<ListedKey> keys;  // in ascending order
  std::string next_after;       // the page covers the keys up to this one; empty if it covers all remaining keys
  bool may_omit_keys = false;   // the page does not prove that other keys are absent
};

class KeyLister {
 public:
  virtual ~KeyLister() = default;
  // Empty for the root. Errors: invalid_path.
  virtual Result<std::string> key_of(PathView path) const = 0;
  // Returns the first keys above `after`, in one request. The page includes every write that returned before the call.
  // Errors: those of read_dir(); not_supported if the store cannot start a listing there.
  virtual Result<KeyPage> list_keys(const Context& ctx, const std::string& after) = 0;
  // True while the store limits the rate of requests, so that optional ones would delay the others.
  virtual bool is_throttled() const { return false; }
};

}  // namespace ragfs
