// ReadAhead: predicts which entries of one mount will be read next and prefetches them on the PrefetchExecutor.
//
// Readers report their accesses (on_*), which costs them a few loads. These accesses trigger a prefetch:
// - a listing: the `.abstract.md` of its subdirectories, and at low priority their `.overview.md` and listings;
// - two consecutive files of a directory: the following files, and more once half of those have been read;
// - a hit on `.overview.md`: the listing of its directory and the files that the overview names;
// - a miss or a listing in a scope with known hot keys: those keys.
// Prefetches are ordinary fills, but count neither as hits nor as misses. Their entries are evicted first until they
// are read (store/memory/s3_fifo.h). Predictions that have rarely been used are suspended (prefetch_yield.h).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <vector>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/coherence/fill_coordinator.h"
#include "ragfs/cache/cooldown_table.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/cache/prefetch/prefetch_executor.h"
#include "ragfs/cache/prefetch/prefetch_yield.h"
#include "ragfs/cache/prefetch/sequential_reads.h"
#include "ragfs/cache/prefetch/unread_prefetches.h"

namespace ragfs {

class ReadAhead {
 public:
  ReadAhead(MountState& mount, const DomainClock& clock, const EpochState& epochs, CacheTiers& tiers,
            CacheReader& reader, FillCoordinator& fills, PrefetchExecutor& executor);
  // Waits for running tasks.
  ~ReadAhead();
  ReadAhead(const ReadAhead&) = delete;
  ReadAhead& operator=(const ReadAhead&) = delete;

  // Without `may_trigger`, the access only updates the statistics of earlier prefetches.
  void on_hit(PathView path, const Bytes& payload, bool may_trigger) {
    if (unread_.size() != 0) {
      if (const auto note = unread_.take(id_of(path, ObjectKind::file))) [[unlikely]]
        count_use(path, *note, may_trigger);
    }
    if (may_trigger && path.text().ends_with(kOverviewEnd)) [[unlikely]]
      on_overview(path, payload);
  }
  void on_miss(PathView path, bool may_trigger);
  void on_listing_hit(PathView path);
  void on_listing_miss(PathView path) { count_waste(path, ObjectKind::listing); }
  void on_listing(PathView path, const SharedListing& listing);
  // A prefetch is wasted if its entry changes or is evicted unread. Waste below `path` is counted at the next miss.
  void on_change(PathView path) {  // called for a mutation of `path`
    count_waste(path, ObjectKind::file);
    if (!path.is_root()) count_waste(path.parent(), ObjectKind::listing);
  }

  // Loads these keys in the background. Their paths are relative to the identity's root.
  void warm(const std::vector<HotKey>& keys);

  // Starts no more tasks and waits for the running ones. Returns false at the deadline.
  bool stop(Deadline deadline);

 private:
  static constexpr std::string_view kOverviewEnd = "/.overview.md";
  static constexpr size_t kCandidatesPerObject = 4;  // lookups per backend read
  enum class Trigger : uint8_t { listing = 1, sequence, overview, scope };
  // Why an entry is prefetched. The share of used prefetches is tracked per reason. The first three follow a listing.
  // `named`: an overview names the entry. `hot`: it is a hot key of a scope being read. `warm`: warm() requested it.
  enum class Reason : uint8_t { abstract, overview, listing, sequence, named, hot, warm };
  struct Item {
    Path path;
    ObjectKind kind = ObjectKind::file;
    Reason reason = Reason::warm;
    bool marked = false;  // reading this item continues the sequence
  };
  struct Listed {
    Path directory;
    SharedListing entries;
  };

  static uint64_t id_of(PathView path, ObjectKind kind) { return hash64(path.text(), static_cast<uint64_t>(kind)); }
  // True, and counted, while the read rate is too high for prefetching.
  bool throttled() {
    if (!executor_.busy()) [[likely]]
      return false;
    count(CacheCounter::prefetch_throttled);
    return true;
  }
  // True if prefetching is possible and the cooldown of this trigger and path has passed. Restarts the cooldown.
  bool try_trigger(Trigger trigger, PathView path);
  void submit(PrefetchPriority priority, std::function<void()> task);
  bool is_worthwhile(Reason reason);

  void count_waste(PathView path, ObjectKind kind) {
    if (unread_.take(id_of(path, kind))) count(CacheCounter::prefetch_waste);
  }
  void count_use(PathView path, UnreadPrefetches::Note note, bool may_trigger);
  void on_overview(PathView path, const Bytes& payload);
  void detect_sequence(PathView path);
  void continue_sequence(PathView path);
  void enter_scope(PathView path);  // prefetches the hot keys of the path's scope, once per cooldown

  // These run on the executor's threads.
  // For each subdirectory: its abstract if `urgent`, otherwise its overview and listing.
  std::vector<Item> items_below(const Listed& listed, bool urgent);
  void read_hot(const Path& scope);
  void read_sequence(const Path& directory, const std::string& before, const std::string& name);
  void read_below_overview(const Path& directory, const Bytes& overview);
  // Looks up all items with one get_many and reads up to max_objects of the missing ones.
  void read_items(const std::vector<Item>& items);
  // Reads one item from the backend into the cache. Returns false if the read fails.
  bool read_item(const Context& ctx, const Item& item, const MountPath& target);
  std::vector<Item> items_of(const std::vector<HotKey>& keys, Reason reason) const;
  // From the cache, after a prefetch if necessary. nullptr if that fails.
  SharedListing listing_of(const Path& directory, Reason reason);
  SharedListing cached_listing(const MountPath& target);
  bool may_read(PathView path, ObjectKind kind) const;
  bool provider_available() const;
  void count(CacheCounter counter, uint64_t by = 1) { mount_.counters().add(counter, by); }
  void count_fill(const Item& item, uint64_t bytes);
  void expire_unread();
  int64_t now_ms() const { return clock_.monotonic_ns() / kNsPerMs; }

  MountState& mount_;
  const DomainClock& clock_;
  const EpochState& epochs_;
  CacheTiers& tiers_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  PrefetchExecutor& executor_;
  const bool predicts_;  // false: only warm() prefetches
  CooldownTable cooldown_;
  UnreadPrefetches unread_;
  PrefetchYield yield_;
  SequentialReads sequences_;
  std::atomic<int64_t> swept_ms_{0};
};

}  // namespace ragfs
