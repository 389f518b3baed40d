// FileBlocks: gets and puts the cached blocks of one version of a large file.
//
// A block is identified by its path, index and version. The version is stored in the block's envelope and not in its
// key, so a block of a new version overwrites that of the old version. Otherwise a growing log file would fill the
// provider with its past versions.
//
// The caller knows the file's current version, from a valid entry or from the backend. A block with that version
// therefore counts as revalidated, whatever its age or epoch. There are two exceptions, as for any entry. A later
// commit of the path invalidates the block, which is how `cache flush` takes effect. And a racy version (see is_racy())
// does not prove that the content is unchanged.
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
  // True if `mount` caches a file with these attributes in blocks. The file must have a version, because otherwise a
  // read could combine blocks from before and after a change.
  static bool applies_to(const MountCacheState& mount, const FileMeta& meta);

  // `start` holds the stamp that put() gives to the blocks, so it must have been taken before their data was read from
  // the backend. The first three arguments must outlive this object.
  FileBlocks(const MountCacheState& mount, CacheTiers& tiers, const CacheClock& clock, PathView path, FileMeta meta,
             const ReadStart& start);

  PathView path() const { return path_; }
  const FileMeta& meta() const { return meta_; }
  // The size of a block. It is less than the configured size if the provider cannot store values that large. The last
  // block of a file may be shorter.
  uint64_t block_bytes() const { return block_bytes_; }
  uint64_t key_hash() const { return key_.hash(); }
  bool is_same_version(const FileBlocks& other) const {
    return key_ == other.key_ && meta_.version == other.meta_.version;
  }
  // True if blocks that were read through `other`, an object for the same version of the file, are still valid.
  bool accepts_data_of(const FileBlocks& other) const {
    return other.purges_ == purges_ && is_valid(other.describe(0));
  }

  // In the following methods, `offset` must be a multiple of block_bytes().

  bool is_in_memory(uint64_t offset) const;  // only a hint: get() may still miss
  // Returns the block at `offset`, or nullopt if no valid block is cached. The result shares the cache's buffer. The
  // hit protects the block from eviction only if `is_use` is true.
  // Errors: those of the provider.
  GetResult get(uint64_t offset, bool is_use, Deadline deadline) const;
  // Returns one element for each block of `extent`: the cached block, or empty Bytes if it is missing. After the first
  // error of the provider, the blocks that have not been fetched yet count as missing.
  std::vector<Bytes> get_all(Extent extent, Deadline deadline) const;
  // Returns true if all blocks of `extent`, which need not be aligned, are cached. It has to get each block, because
  // only the block's envelope shows its version. To limit that cost, it returns false without getting any block if more
  // than BlockConfig::max_ahead_bytes() of the extent are outside this process's memory.
  bool has_all(Extent extent, Deadline deadline) const;
  // Stores the complete blocks in `data`, which begins at `offset` in the file. Stores nothing if the file has been
  // mutated since `start`, or the cache has been purged. `streamed_bytes` is the number of bytes that the reader has
  // read sequentially before `offset`. Errors are ignored.
  void put(uint64_t offset, std::string_view data, uint64_t streamed_bytes, Deadline deadline) const;

 private:
  EnvelopeInfo describe(uint64_t offset) const;
  uint64_t size_at(uint64_t offset) const { return std::min(block_bytes_, meta_.size - offset); }
  Validity check(Stamp stamp) const;
  bool is_valid(const EnvelopeInfo& block) const;
  // Returns the block's data if the stored value `object` is a valid entry for the block at `offset`.
  std::optional<Bytes> accept(const std::optional<Bytes>& object, uint64_t offset, bool verify) const;
  std::optional<Bytes> get_near(const CacheKey& key, uint64_t offset, bool is_use) const;
  // Returns the block's data if `object`, a value from the provider, is a valid entry for the block at `offset`. Also
  // copies such a block to the near cache (NearTier) in this process's memory.
  std::optional<Bytes> accept_from_provider(const CacheKey& key, const std::optional<Bytes>& object,
                                            uint64_t offset) const;

  const MountCacheState& mount_;
  CacheTiers& tiers_;
  const CacheClock& clock_;
  const Path path_;
  const FileMeta meta_;
  const ReadStart start_;
  const CacheKey key_;  // the key of the file's own entry, from which the keys of its blocks are derived
  const uint64_t block_bytes_;
  const uint64_t purges_;
};

}  // namespace ragfs
