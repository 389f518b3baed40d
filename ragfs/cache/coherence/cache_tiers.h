// CacheTiers: holds the two places that store entries, and computes their keys. The places are the provider and the
// optional near cache, which keeps copies of a remote provider's entries in this process's memory.
//
// It does not validate entries.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/cache/coherence/backend_cache_state.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/cache/stats/path_hints.h"
#include "ragfs/cache/tiers/guarded_provider.h"
#include "ragfs/cache/tiers/near_tier.h"

namespace ragfs {

class CacheTiers {
 public:
  // `near` stores the near cache, the local copies of a remote provider's entries. It is nullptr if there is none.
  CacheTiers(std::string_view name_space, std::shared_ptr<CacheProvider> provider, const GuardConfig& guard,
             std::shared_ptr<CacheProvider> near);

  const KeySpace& keys() const { return keys_; }
  GuardedProvider& provider() { return provider_; }
  NearTier* near() const { return near_.get(); }  // nullptr if there is no near cache

  CacheKey key(const CachePath& at, ObjectKind kind) const {
    return keys_.key(kind, at.backend->identity_hash, at.path);
  }
  // Returns the hash of the entry's key. The result equals key().hash(), but is computed four times faster.
  uint64_t key_hash(const CachePath& at, ObjectKind kind) const {
    return keys_.key_hash(kind, at.backend->identity_hash, at.path);
  }

  // Returns the number of entries of all mounts. Returns nullopt unless the provider keeps its entries only in this
  // process's memory.
  std::optional<size_t> entry_count() const;
  // True if entries can be found in this process's memory, without blocking.
  bool has_memory_tier() const { return near_ != nullptr || provider_.capabilities().by_hash; }
  // True if this process's memory probably holds the entry. The entry may be invalid.
  bool may_hold_in_memory(const CachePath& at, ObjectKind kind) const noexcept {
    const uint64_t hash = key_hash(at, kind);
    return near_ ? near_->may_hold(hash) : provider_.may_hold(hash);
  }

  // Stores an entry in the near cache (this process's copies of a remote provider's entries), if there is one. Does
  // nothing if `stamp` is empty, which means that the fill had no usable log. The copy would be of no use, because
  // CacheReader skips the near cache while there is no usable log.
  void put_near(Stamp stamp, const CacheKey& key, const ValueParts& value, const PutOptions& options);
  void clear_near();
  // Deletes the entry of a file from the provider and from the near cache in this process's memory. Returns false if
  // the provider may still have it.
  bool erase_file(const CachePath& at, Deadline deadline);
  // Deletes all entries of an account (the first component of their paths) and returns their number. Errors:
  // not_supported, timeout, the provider's.
  Result<uint64_t> purge_account(std::string_view account, Deadline deadline);
  uint64_t purges() const { return purges_.load(); }  // the number of purge_account() calls that have begun

  // Records that the cache may hold blocks of the large file `file` with an index below `end`. erase_blocks() uses this
  // record, so that it makes no provider call for a file without blocks.
  void note_blocks(const CacheKey& file, uint64_t end);
  // Deletes up to kMaxErasedBlocks of the blocks that note_blocks() has recorded for a large file. Errors are ignored,
  // because this only frees space.
  void erase_blocks(const CacheKey& file, Deadline deadline);

 private:
  static constexpr uint64_t kMaxErasedBlocks = 4096;

  const KeySpace keys_;
  GuardedProvider provider_;
  const std::unique_ptr<NearTier> near_;
  std::atomic<uint64_t> purges_{0};
  PathHints block_counts_;
};

}  // namespace ragfs
