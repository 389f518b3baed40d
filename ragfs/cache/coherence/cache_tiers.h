// CacheTiers: where entries are stored: the provider, the optional near cache in front of it, and the keys of both.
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
  // `near`: the memory of the near cache, or nullptr.
  CacheTiers(std::string_view name_space, std::shared_ptr<CacheProvider> provider, const GuardConfig& guard,
             std::shared_ptr<CacheProvider> near);

  const KeySpace& keys() const { return keys_; }
  GuardedProvider& provider() { return provider_; }
  NearTier* near() const { return near_.get(); }  // nullptr if there is no near cache

  CacheKey key(const CachePath& at, ObjectKind kind) const {
    return keys_.key(kind, at.backend->identity_hash, at.path);
  }
  // Equals key().hash() and is four times faster.
  uint64_t key_hash(const CachePath& at, ObjectKind kind) const {
    return keys_.key_hash(kind, at.backend->identity_hash, at.path);
  }

  // The number of entries of all mounts. Empty unless they are only in this process's memory.
  std::optional<size_t> entry_count() const;
  // True if entries can be found in this process's memory, without blocking.
  bool has_memory_tier() const { return near_ != nullptr || provider_.capabilities().by_hash; }
  // True if that memory probably holds the entry, valid or not.
  bool may_hold_in_memory(const CachePath& at, ObjectKind kind) const noexcept {
    const uint64_t hash = key_hash(at, kind);
    return near_ ? near_->may_hold(hash) : provider_.may_hold(hash);
  }

  // Stores an entry in the near cache, if there is one. Does nothing if the stamp is empty: such an entry is
  // revalidated on every read, and CacheReader does not look for it in the near cache.
  void put_near(Stamp stamp, const CacheKey& key, const ValueParts& value, const PutOptions& options);
  void clear_near();
  // Deletes the entry of a file from both tiers. Returns false if the provider may still have it.
  bool erase_file(const CachePath& at, Deadline deadline);
  // Deletes all entries of an account and returns their number. Errors: not_supported, timeout, the provider's.
  Result<uint64_t> purge_account(std::string_view account, Deadline deadline);
  uint64_t purges() const { return purges_.load(); }  // how many have begun

  // Records that a file may have blocks below the index `end`. Mutations of other files then need no provider call.
  void note_blocks(const CacheKey& file, uint64_t end);
  // Deletes the recorded blocks of a file, at most kMaxErasedBlocks. Best effort: it only frees space.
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
