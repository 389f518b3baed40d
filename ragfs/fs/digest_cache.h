// DigestCache: remembers the digest of one version of each file, so that a comparison need not read the file.
//
// A record stays true when the file changes, because it names the version. The cache may therefore be lost, outdated or
// overwritten by another process: that only costs reads. docs/internals/formats.md describes the encoding.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"

namespace ragfs {

class DigestCache {
 public:
  static constexpr size_t kMaxRecords = 10'000'000;  // about 60 bytes each; further files are read every time

  // `file` identifies the tree and the path. Each file has at most one record.
  std::optional<uint64_t> find(uint64_t file, uint64_t version_hash);
  void add(uint64_t file, uint64_t version_hash, uint64_t digest);
  // Drops the records that were not found or added since the previous call. Call it after a complete comparison.
  void drop_unused();
  size_t size() const;

  // Whether records were added or dropped since the last encode().
  bool is_dirty() const;
  // The digests are those of the plaintext, so protect the result like the files.
  std::string encode();
  // Adds the records of an encode() for the files that have none. Errors: invalid_data, which adds nothing.
  Result<void> merge(std::string_view encoded);

 private:
  struct Record {
    uint64_t version_hash = 0;
    uint64_t digest = 0;
    bool is_used = false;
  };

  mutable Mutex mutex_;
  std::unordered_map<uint64_t, Record> records_ RAGFS_GUARDED_BY(mutex_);
  bool is_dirty_ RAGFS_GUARDED_BY(mutex_) = false;
};

}  // namespace ragfs
