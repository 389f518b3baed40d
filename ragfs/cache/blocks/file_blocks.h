// FileBlocks: gets and puts the cached blocks of one version of a large file.
//
// A block is identified by path, index and version. The version is in its envelope and not in its key, so a new version
// replaces the old one. A growing log would otherwise fill a provider with its past versions.
//
// The caller knows the version from a valid entry or from the backend. A block of that version therefore counts as
// revalidated, whatever its age or epoch. The exceptions are those of any entry: a later commit of the path invalidates
// it, which makes `cache flush` work, and a racy version confirms nothing.
// Thread-safety: an immutable value; its methods may be called from any thread.
#pragma once

#include <algorithm>
#include <optional>
#include <string_view>
#include <vector>

#include "ragfs/cache/coherence/cache_tiers.h"
#include "ragfs/cache/format/envelope.h"
#include "ragfs/cache/mount_cache_state.h"

namespace ragfs {

class FileBlocks {
 public:
  // True if `mount` can cache such a file in blocks. Without a version, blocks could come from different contents.
  static bool applies_to(const MountCacheState& mount, const FileMeta& meta);

  // `start` must precede the backend reads whose data is put. The first three arguments must outlive this object.
  FileBlocks(const MountCacheState& mount, CacheTiers& tiers, const CacheClock& clock, PathView path, FileMeta meta,
             const ReadStart& start);

  PathView path() const { return path_; }
  const FileMeta& meta() const { return meta_; }
  // Less than configured if the provider limits its values. The last block of a file may be shorter.
  uint64_t block_bytes() const { return block_bytes_; }
  uint64_t key_hash() const { return key_.hash(); }
  bool is_same_version(const FileBlocks& other) const {
    return key_ == other.key_ && meta_.version == other.meta_.version;
  }
  // True if data that was read for `other`, which has the same version, is still valid.
  bool accepts_data_of(const FileBlocks& other) const {
    return other.purges_ == purges_ && is_valid(other.describe(0));
  }

  // Below, `offset` is a multiple of block_bytes().

  bool is_in_memory(uint64_t offset) const;  // a hint
  // Shares the cache's buffer. Only with `is_use` does the hit protect the block from eviction.
  // Errors: the provider's.
  GetResult get(uint64_t offset, bool is_use, Deadline deadline) const;
  // Returns each block of `extent`, or empty Bytes in its place. After an error, the provider is not asked again.
  std::vector<Bytes> get_all(Extent extent, Deadline deadline) const;
  // Whether all of `extent`, which need not be aligned, is known to be cached. Only a block itself names its version,
  // so this gets each one. It gives up if more than BlockConfig::max_ahead_bytes() are outside this process's memory.
  bool has_all(Extent extent, Deadline deadline) const;
  // Stores the complete blocks in `data`, unless a mutation or a purge has intervened. `streamed_bytes` is how much the
  // reader has read sequentially before `offset`. Best effort.
  void put(uint64_t offset, std::string_view data, uint64_t streamed_bytes, Deadline deadline) const;

 private:
  EnvelopeInfo describe(uint64_t offset) const;
  uint64_t size_at(uint64_t offset) const { return std::min(block_bytes_, meta_.size - offset); }
  Validity check(Stamp stamp) const;
  bool is_valid(const EnvelopeInfo& block) const;
  // Returns the payload if `object` is the valid block at `offset`.
  std::optional<Bytes> accept(const std::optional<Bytes>& object, uint64_t offset, bool verify) const;
  std::optional<Bytes> get_near(const CacheKey& key, uint64_t offset, bool is_use) const;
  // Like accept(), and copies a valid block to the near cache.
  std::optional<Bytes> accept_from_provider(const CacheKey& key, const std::optional<Bytes>& object,
                                            uint64_t offset) const;

  const MountCacheState& mount_;
  CacheTiers& tiers_;
  const CacheClock& clock_;
  const Path path_;
  const FileMeta meta_;
  const ReadStart start_;
  const CacheKey key_;  // of the file's own entry
  const uint64_t block_bytes_;
  const uint64_t purges_;
};

}  // namespace ragfs
