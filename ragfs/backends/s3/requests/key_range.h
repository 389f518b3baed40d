// KeyRange: one flat listing of the range of a batch's keys, which replaces a request for each of them.
//
// The range may contain many unrelated keys, so only as many pages are read as the batch's own keys would fill. The
// listing may also fail. The caller therefore sends its own request for each key about which the listing says nothing.
// Thread safety: immutable.
#pragma once

#include <map>
#include <set>
#include <string>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

class KeyRange {
 public:
  // `keys` are keys or prefixes. A hierarchical store is not listed, because it needs a request for each directory.
  KeyRange(const Bucket& bucket, const Context& ctx, const std::set<std::string>& keys);

  // Returns nullptr if `key` was not listed, which does not prove that it is missing.
  const ListedObject* find(const std::string& key) const;
  // Whether certainly no key starts with `directory_key`, which is one of the given keys, or one with a slash added.
  bool proves_unused(const std::string& directory_key) const;

 private:
  std::map<std::string, ListedObject> listed_;
  bool is_complete_ = false;
  bool is_sorted_ = false;
};

}  // namespace ragfs::s3
