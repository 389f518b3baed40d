// Prefetcher: predicts which entries of one mount will be read next and prefetches them on the PrefetchExecutor.
//
// Readers report their accesses through the on_*() methods, which usually cost only a few memory loads. An access that
// starts a prefetch is a *trigger*. OpenViking keeps two summaries in each directory: a short `.abstract.md` (the
// abstract) and a longer `.overview.md` (the overview). The triggers are:
// - Listing a directory prefetches the abstracts of its subdirectories, and at low priority their overviews and
//   listings.
// - Walking a tree prefetches the abstracts of its directories.
// - Reading two consecutive files of a directory prefetches the following files, and more once half of those are read.
// - In an object store, reading several files of a listed directory prefetches the other files near them (siblings),
//   the listings of the neighboring directories, and the first file of the next directory.
// - In an object store, listing several subdirectories of a listed directory prefetches the listings near them.
// - A hit on an overview prefetches the listing of its directory, and the files that the overview names.
// - A miss or a listing prefetches the hot keys of its scope: the most frequently read entries there (hot_keys.h).
//
// By default, only abstracts and siblings are prefetched, and only from remote backends
// (PrefetchConfig::defaults_only). Prefetches are ordinary fills, but count neither as hits nor as misses. Until a
// prefetched entry is read, it is among the first to be evicted (store/memory/s3_fifo.h).
// A cached file that needs a revalidation gets one instead of a fill, so an old cache is no slower than an empty one.
// Each prefetched entry is tracked. It counts as *used* when it is read, and as *waste* if it is changed or evicted
// first, or stays unread for too long. A kind of prediction whose entries are rarely used is suspended
// (prefetch_yield.h).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <vector>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/prefetch/cooldown_table.h"
#include "ragfs/cache/prefetch/prefetch_executor.h"
#include "ragfs/cache/prefetch/prefetch_yield.h"
#include "ragfs/cache/prefetch/sequential_reads.h"
#include "ragfs/cache/prefetch/sibling_reads.h"
#include "ragfs/cache/prefetch/unread_prefetches.h"
#include "ragfs/cache/read/fill_coordinator.h"
#include "ragfs/cache/read/reply_checker.h"
#include "ragfs/cache/stats/path_hints.h"

namespace ragfs {

class Prefetcher {
 public:
  Prefetcher(MountCacheState& mount, const CacheClock& clock, CacheTiers& tiers, CacheReader& reader,
             FillCoordinator& fills, ReplyChecker& replies, PathHints& hints, PrefetchExecutor& executor);
  // Waits for running tasks.
  ~Prefetcher();
  Prefetcher(const Prefetcher&) = delete;
  Prefetcher& operator=(const Prefetcher&) = delete;

  // True if the accesses to `mount` trigger prefetches.
  static bool predicts(const MountCacheState& mount, const PrefetchConfig& config) {
    return config.enabled && (!config.defaults_only || mount.backend().traits().costs.at_least(CallCost::round_trip));
  }

  // on_hit() and on_miss() report the read of a file. Batches and tree walks pass `may_trigger` = false. The read then
  // starts no prefetch, but an earlier prefetch of the file is still counted as used or wasted.
  void on_hit(PathView path, const Bytes& payload, bool may_trigger) {
    if (unread_.size() != 0) {
      if (const auto note = unread_.take(id_of(path, ObjectKind::file))) [[unlikely]] {
        count(CacheCounter::prefetch_hit_bytes, payload.size());
        count_use(path, *note, may_trigger);
      }
    }
    if (may_trigger && path.text().ends_with(kOverviewEnd)) [[unlikely]] {
      on_overview(path, payload);
    }
  }
  void on_miss(PathView path, bool may_trigger);
  // Waits for a running revalidation of the file by a prefetch, but for at most a second. Returns false if none runs.
  bool await_revalidation(PathView path, Deadline deadline);
  // These two methods report a hit and a miss of a listing, and start no prefetch. A miss of a prefetched listing means
  // that it was changed or evicted before its first read.
  void on_listing_hit(PathView path);
  void on_listing_miss(PathView path) { count_waste(path, ObjectKind::listing); }
  // Called after a successful read_dir(), hit or miss, that is not part of a batch or tree walk. May start prefetches.
  void on_listing(PathView path, const SharedListing& listing, const ReadDirOptions& options);
  // Called before a tree walk, so that the `.abstract.md` files of its directories can be prefetched. Returns the
  // maximum number of directories that the caller should then pass to on_tree(). If the result is 0, the caller should
  // not call on_tree().
  size_t begin_tree(PathView root);
  void on_tree(std::vector<Path> directories);
  // Called for a mutation of `path`. If the file or its parent's listing was prefetched and has not been read, counts
  // that prefetch as wasted. Prefetched entries below `path` cannot be found here, because only the hashes of their
  // paths are stored. Each of them is counted later, when a read misses it or when expire_unread() removes it.
  void on_change(PathView path) {
    hints_.set(hint_key(path, ObjectKind::file), 0);
    count_waste(path, ObjectKind::file);
    if (!path.is_root()) count_waste(path.parent(), ObjectKind::listing);
  }

  // Loads these keys in the background.
  void warm(const std::vector<HotKey>& keys);

  // Starts no more tasks, interrupts the running tasks and waits for them. Returns false if some are still running at
  // the deadline.
  bool stop(Deadline deadline);

 private:
  static constexpr std::string_view kOverviewEnd = "/.overview.md";
  // A task reads at most PrefetchConfig::max_objects entries from the backend. It looks up kCandidatesPerObject times
  // that number of entries in the cache, because some of them are already cached.
  static constexpr size_t kCandidatesPerObject = 4;
  enum class Trigger : uint8_t { listing = 1, sequence, overview, scope, tree, sibling };
  // The heuristic that has chosen an entry for prefetching. The share of prefetched entries that are then read is
  // tracked separately for each heuristic.
  // - `abstract`, `overview`, `listing`: the entry is the `.abstract.md`, `.overview.md` or listing of a directory that
  //   has just appeared in a listing. `listing` also covers the neighbors of a directory whose files are being read.
  // - `sequence`: the files of the entry's directory are being read in the order of the listing.
  // - `named`: an `.overview.md` that was just read mentions the entry.
  // - `hot`: a subtree (a scope, see hot_keys.h) is being read, and the entry is among its most frequently read ones.
  // - `warm`: warm() has requested the entry.
  // - `sibling`: several files of the entry's directory are being read, in any order.
  enum class Reason : uint8_t { abstract, overview, listing, sequence, named, hot, warm, sibling };
  struct Item {
    Path path;
    ObjectKind kind = ObjectKind::file;
    Reason reason = Reason::warm;
    bool marked = false;  // if true, a read of this file starts the prefetch of further files of its directory
    std::optional<CacheHit> old = std::nullopt;  // the cached file, if it only needs a revalidation
  };
  struct Listed {
    Path directory;
    SharedListing entries;
  };
  struct Candidates;
  // The backend reads of one task, which several threads may share.
  struct Reads {
    std::vector<Item> items;
    std::atomic<size_t> next{0};
  };

  uint64_t hint_key(PathView path, ObjectKind kind) const {
    return hash64(path.text(), mount_.cache_path(path).absence_id() + static_cast<uint64_t>(kind));
  }
  static uint64_t id_of(PathView path, ObjectKind kind) { return hash64(path.text(), static_cast<uint64_t>(kind)); }
  // Returns true while the read rate is too high for prefetching, and then counts one skipped prefetch.
  bool throttled() {
    if (!executor_.busy()) [[likely]] {
      return false;
    }
    count(CacheCounter::prefetch_throttled);
    return true;
  }
  // Returns true if an access of the kind `trigger` to `path` may start a prefetch now. That requires that prefetching
  // is possible, and that no such access has started one within the last PrefetchConfig::cooldown_ms.
  // A result of true starts that period anew.
  bool try_trigger(Trigger trigger, PathView path);
  void submit(PrefetchPriority priority, std::function<void()> task);
  // Returns false while the heuristic `reason` is suspended, because too few of the entries that it prefetched were
  // read.
  bool is_worthwhile(Reason reason);

  void count_waste(PathView path, ObjectKind kind) {
    if (unread_.take(id_of(path, kind))) count(CacheCounter::prefetch_waste);
  }
  void count_use(PathView path, UnreadPrefetches::Note note, bool may_trigger);
  void on_overview(PathView path, const Bytes& payload);
  void detect_sequence(PathView path);
  void detect_siblings(PathView path, bool was_prefetched);
  void detect_sibling_listings(PathView path, const std::vector<FileInfo>& entries);
  void continue_sequence(PathView path);
  // Prefetches the most frequently read entries of the scope that contains `path`, at most once per `cooldown_ms`. A
  // scope is one of OpenViking's units of data, such as a resource (scope_length()).
  void enter_scope(PathView path);

  // The following methods run on the executor's threads.
  //
  // Returns the entries to prefetch for the subdirectories of `listed`: their `.abstract.md` files if `urgent`, and
  // otherwise their `.overview.md` files and listings.
  std::vector<Item> items_below(const Listed& listed, bool urgent);
  void read_hot(const Path& scope);
  // Prefetches the files that follow `name` in the listing of `directory`, if the files are being read in that order.
  // That is assumed if `before`, the file that was read previously, directly precedes `name` in the listing. A caller
  // that has already detected the order passes an empty `before`.
  void read_sequence(const Path& directory, const std::string& before, const std::string& name);
  // Prefetches the neighbors of `path` in its parent's listing: the nearest files if `kind` is `file`, and otherwise
  // the listings of the nearest directories.
  void read_around(PathView path, ObjectKind kind, Reason reason);
  void read_first_file_after(PathView directory);
  void read_below_overview(const Path& directory, const Bytes& overview);
  // Looks up all items with one get_many and reads up to PrefetchConfig::max_objects of the missing ones.
  void read_items(const std::vector<Item>& items, PrefetchPriority priority);
  void select_candidates(const std::vector<Item>& items, Candidates& candidates);
  // Returns those of the `candidates` for a prefetch that need a backend read. `found` has the results of their cache
  // lookups. If a lookup has copied an entry to the near cache (NearTier), that counts as a finished prefetch.
  std::vector<Item> select_missing(const Candidates& candidates, const std::vector<LookupResult>& found,
                                   Deadline deadline);
  // Reads items until none is left or PrefetchExecutor::may_continue() returns false. Several tasks may share `reads`.
  void read_remaining(Reads& reads);
  // True if a cached listing or an earlier prefetch has shown that the entry is missing or too large to be cached.
  bool is_futile(const Item& item);
  // True if this process's memory has an entry that a reader could use without a request.
  bool is_ready(const CachePath& target, ObjectKind kind);
  // Revalidates `item.old`, and reads the file if it has changed.
  void revalidate_item(const Item& item, const CachePath& target);
  static FlightKey revalidation_key(PathView path) { return {id_of(path, ObjectKind::file), 0, path.text()}; }
  // Fills one entry, unless another caller is already reading it. Returns false if the backend read failed.
  bool read_item(const Item& item, const CachePath& target);
  std::vector<Item> items_of(const std::vector<HotKey>& keys, Reason reason) const;
  // Returns the cached listing of `directory`, and prefetches it first if it is not cached. Returns nullptr if that
  // fails.
  SharedListing listing_of(const Path& directory, Reason reason);
  SharedListing cached_listing(const CachePath& target);
  // True if the mount caches `path` and its cache policy allows prefetching it.
  bool may_read(PathView path, ObjectKind kind) const;
  // Returns false while the provider's circuit breaker is open, or while every hit must be revalidated. A prefetch
  // would then save no backend call.
  bool can_fill() const;
  void count(CacheCounter counter, uint64_t by = 1) { mount_.counters().add(counter, by); }
  // Counts a finished prefetch and remembers it in unread_.
  void count_fill(const Item& item, uint64_t bytes);
  // Removes the entries that have stayed unread for too long from unread_, and counts them as waste. Does nothing if it
  // has run during the last minute.
  void expire_unread();
  int64_t now_ms() const { return clock_.monotonic_ns() / kNsPerMs; }

  MountCacheState& mount_;
  const CacheClock& clock_;
  CacheTiers& tiers_;
  CacheReader& reader_;
  FillCoordinator& fills_;
  ReplyChecker& replies_;
  // Holds the value 1 for the hint_key() of each entry that a prefetch has found missing, unreadable or too large.
  PathHints& hints_;
  PrefetchExecutor& executor_;
  const bool predicts_;  // if false, reads start no prefetches, and only warm() does
  // If false, reads prefetch only `.abstract.md` files and the neighbors of files that are being read.
  const bool predicts_all_;
  const bool predicts_siblings_;
  Cancellation stop_;
  CooldownTable cooldown_;
  UnreadPrefetches unread_;
  PrefetchYield yield_;
  SequentialReads sequences_;
  SiblingReads siblings_;
  InflightTable<bool> revalidations_;  // only their ends matter, because a reader then looks up the entry again
  std::atomic<int64_t> swept_ms_{0};   // when expire_unread() last went through unread_
};

}  // namespace ragfs
