// ListingVersion: computes the version of a listing in an object store. The version is a hash of the listing's entries
// that does not depend on their order.
//
// Thread-safety: a value type.
#pragma once

#include <span>
#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/cache/policy.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/names.h"

namespace ragfs {

class ListingVersion {
 public:
  ListingVersion() = default;
  explicit ListingVersion(std::span<const FileInfo> entries) {
    for (const FileInfo& entry : entries) add(entry);
  }

  void add(const FileInfo& entry) {
    if (is_lock_file_name(entry.name)) return;  // normalize_listing() also omits lock files from cached listings
    uint64_t hash = hash64(entry.name);
    for (const uint64_t field :
         {entry.size, uint64_t{entry.mode}, static_cast<uint64_t>(entry.mtime_ns), static_cast<uint64_t>(entry.kind),
          uint64_t{!entry.is_cacheable()}, entry.version_hash}) {
      hash = mix64(hash ^ field);
    }
    sum_ += hash;
  }
  std::string text() const { return std::to_string(sum_); }

 private:
  uint64_t sum_ = 0;
};

}  // namespace ragfs
