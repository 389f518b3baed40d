#include "ragfs/cache/read/batch_reader.h"

#include <atomic>
#include <deque>
#include <map>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/listing_codec.h"

namespace ragfs {
namespace {

// Means that a path has no lookup in the batch, because it bypasses the cache or was served from memory.
constexpr size_t kNoSlot = SIZE_MAX;

// Calls `load(i)`, which sets `results[i]`, for each of `indices`. After a few timeouts, the remaining items fail
// without being tried. Otherwise an unresponsive backend would cost one timeout per item.
template <typename T, typename Load>
void load_all(ReadExecutor& executor, const MountCacheState& mount, const std::vector<size_t>& indices,
              std::vector<Result<T>>& results, const Load& load) {
  constexpr int kMaxTimeouts = 4;
  std::atomic<int> timeouts{0};
  executor.for_each_read(mount, indices.size(), [&](size_t n) {
    Result<T>& result = results[indices[n]];
    if (timeouts >= kMaxTimeouts) {
      result = fail(ErrorCode::timeout, "not read, because other reads of the same batch timed out");
      return;
    }
    load(indices[n]);
    if (!result && result.error().code == ErrorCode::timeout) ++timeouts;
  });
}

}  // namespace

// The cache lookups of one batch. add() returns a slot, the index of its result; run() then fetches all entries.
class BatchReader::Lookups {
 public:
  Lookups(const MountCacheState& mount, ReadPath& reads) : mount_(mount), reads_(reads) {}

  size_t add(PathView path, ObjectKind kind) {
    keys_.push_back({&targets_.emplace_back(mount_.cache_path(path)), kind});
    return keys_.size() - 1;
  }
  // Use this instead of add() for a file whose content must be checked.
  size_t add_checked(PathView path) {
    keys_.push_back({&targets_.emplace_back(mount_.checked_path(path)), ObjectKind::file});
    targets_.back().skip_lease_wait();
    return keys_.size() - 1;
  }
  void run(CacheReader& reader, Deadline deadline) {
    if (!keys_.empty()) results_ = reader.lookup_many(keys_, deadline);
  }

  const CachePath& target(size_t slot) const { return targets_[slot]; }
  // Returns the entry that the lookup with the index `slot` has found, if it can be served without a backend call.
  // Returns nullptr otherwise, and for kNoSlot.
  const CacheHit* hit(size_t slot) const {
    if (slot == kNoSlot || !results_[slot].hit) return nullptr;
    return &*results_[slot].hit;
  }
  bool is_in_blocks(size_t slot) const {
    const std::optional<CacheHit>& entry = results_[slot].hit ? results_[slot].hit : results_[slot].unconfirmed;
    return entry && !entry->has_content();
  }
  bool needs_revalidation(size_t slot) const { return results_[slot].unconfirmed.has_value(); }
  // Returns the entry that the lookup with the index `slot` has found, after revalidating it if necessary. This moves
  // the entry out, so call it only once for each slot.
  ReadPath::Found accept(const Context& ctx, size_t slot) {
    return reads_.accept(ctx, targets_[slot], std::move(results_[slot]));
  }
  // Use this instead of accept() for a file whose content must be checked.
  Result<Bytes> read_checked(const Context& ctx, size_t slot) {
    RAGFS_ASSIGN_OR_RETURN(FileContent content, reads_.read_checked(ctx, targets_[slot], {}, std::move(results_[slot]),
                                                                    /*triggers_prefetch=*/false));
    return std::move(content.data);
  }

 private:
  const MountCacheState& mount_;
  ReadPath& reads_;
  std::deque<CachePath> targets_;  // a deque, because `keys_` points into it
  std::vector<LookupKey> keys_;
  std::vector<LookupResult> results_;
};

std::vector<Result<Bytes>> BatchReader::read_many(const Context& ctx, std::span<const PathView> paths,
                                                  ReadPurpose purpose) {
  std::vector<Result<Bytes>> results(paths.size());
  std::vector<size_t> slots(paths.size(), kNoSlot);
  std::vector<size_t> for_backend;
  Lookups lookups(mount_, reads_);
  const auto serve = [&](size_t i, Bytes payload, bool waited) {
    reads_.count_served_file(paths[i], payload, waited, /*triggers_prefetch=*/false);
    results[i] = std::move(payload);
  };

  // Step 1: serve from memory.
  for (size_t i = 0; i < paths.size(); ++i) {
    if (ctx.bypass.cache || !mount_.serves(paths[i], ObjectKind::file)) {
      for_backend.push_back(i);
    } else if (reads_.needs_check(paths[i], purpose)) {
      slots[i] = lookups.add_checked(paths[i]);
    } else if (std::optional<Bytes> payload = reads_.try_payload(mount_.cache_path(paths[i]))) {
      serve(i, *std::move(payload), /*waited=*/false);
    } else {
      slots[i] = lookups.add(paths[i], ObjectKind::file);
    }
  }

  // Step 2: serve from the provider.
  lookups.run(reader_, ctx.deadline);
  for (size_t i = 0; i < paths.size(); ++i) {
    if (slots[i] == kNoSlot) continue;
    if (reads_.needs_check(paths[i], purpose)) {
      for_backend.push_back(i);
    } else if (lookups.is_in_blocks(slots[i])) {
      slots[i] = kNoSlot;  // A large file, which is cached in blocks, goes through ReadPath::read().
      for_backend.push_back(i);
    } else if (lookups.hit(slots[i]) != nullptr) {
      ReadPath::Found found = lookups.accept(ctx, slots[i]);
      serve(i, std::move(*found.entry).payload(), found.waited);
    } else if (reads_.is_known_absent(ctx, lookups.target(slots[i]))) {
      results[i] = fail_at(ErrorCode::not_found, paths[i]);
    } else {
      for_backend.push_back(i);
    }
  }

  // Step 3: revalidate or load the rest in parallel.
  load_all(executor_, mount_, for_backend, results, [&](size_t i) {
    if (slots[i] == kNoSlot) {
      results[i] = reads_.read(ctx, paths[i], 0, 0, purpose);
      return;
    }
    if (reads_.needs_check(paths[i], purpose)) {
      results[i] = lookups.read_checked(ctx, slots[i]);
      return;
    }
    ReadPath::Found found = lookups.accept(ctx, slots[i]);
    if (found.entry) return serve(i, std::move(*found.entry).payload(), found.waited);
    if (found.error) {
      reads_.count_miss(paths[i], /*triggers_prefetch=*/false);
      results[i] = std::unexpected(*std::move(found.error));
      return;
    }
    if (reads_.is_unlisted(ctx, lookups.target(slots[i]), found.waited)) {
      results[i] = fail_at(ErrorCode::not_found, paths[i]);
      return;
    }
    reads_.count_miss(paths[i], /*triggers_prefetch=*/false);
    results[i] = reads_.load_file(ctx, lookups.target(slots[i]));
  });
  return results;
}

void BatchReader::revalidate(const Context& ctx, std::span<const PathView> paths) {
  if (!mount_.backend().traits().costs.at_least(CallCost::round_trip)) return;
  Lookups lookups(mount_, reads_);
  std::vector<size_t> slots;
  for (const PathView path : paths) {
    if (mount_.serves(path, ObjectKind::file)) slots.push_back(lookups.add(path, ObjectKind::file));
  }
  lookups.run(reader_, ctx.deadline);
  std::erase_if(slots, [&](size_t slot) { return !lookups.needs_revalidation(slot); });
  if (slots.size() < 2) return;
  // Stop after the first timeout. Otherwise an unresponsive backend would cost one timeout per file.
  std::atomic<bool> has_timed_out{false};
  executor_.for_each_read(mount_, slots.size(), [&](size_t i) {
    if (has_timed_out) return;
    const std::optional<Error> error = lookups.accept(ctx, slots[i]).error;
    if (error && error->code == ErrorCode::timeout) has_timed_out = true;
  });
}

// The lookups of stat_many(). A path is answered by its own entry, or else by its parent's listing.
// `i` is an index into `paths`. After run(), different paths may be served concurrently.
class BatchReader::StatLookups {
 public:
  StatLookups(const MountCacheState& mount, ReadPath& reads, std::span<const PathView> paths)
      : mount_(mount), reads_(reads), paths_(paths), slots_(paths.size()), lookups_(mount, reads) {}

  void add(size_t i) {
    slots_[i].file = lookups_.add(paths_[i], ObjectKind::file);
    const PathView parent = paths_[i].parent();
    if (!mount_.serves(parent, ObjectKind::listing)) return;
    const auto [slot, is_new] = listing_slots_.try_emplace(parent.text(), 0);
    if (is_new) slot->second = lookups_.add(parent, ObjectKind::listing);
    slots_[i].listing = slot->second;
  }
  void run(CacheReader& reader, Deadline deadline) { lookups_.run(reader, deadline); }

  bool contains(size_t i) const { return slots_[i].file != kNoSlot; }
  bool needs_revalidation(size_t i) const { return contains(i) && lookups_.needs_revalidation(slots_[i].file); }
  // True if serve() has found the path missing, and the backend must confirm that.
  bool needs_check(size_t i) const { return slots_[i].needs_check; }

  // Answers the stat of path `i` from the file's entry or from its parent's listing, and sets `result`. Returns false
  // if neither can answer, or if the listing's answer needs a check. May call the backend if the file's entry needs a
  // revalidation.
  bool serve(const Context& ctx, size_t i, Result<FileInfo>& result) {
    const ReadPath::Found file = lookups_.accept(ctx, slots_[i].file);
    if (file.error) {
      result = std::unexpected(*file.error);
    } else if (file.entry) {
      result = ReadPath::stat_from_file(paths_[i], *file.entry);
    } else {
      const CacheHit* const listing = lookups_.hit(slots_[i].listing);
      if (listing == nullptr) return false;
      CachedStat listed = reads_.stat_from_listing(paths_[i], *listing);
      slots_[i].needs_check = reads_.needs_check(lookups_.target(slots_[i].file), listed);
      if (!listed || slots_[i].needs_check) return false;
      result = *std::move(listed);
    }
    reads_.count_served_stat(file.waited);
    return true;
  }

 private:
  struct Slots {
    size_t file = kNoSlot;
    size_t listing = kNoSlot;
    bool needs_check = false;
  };

  const MountCacheState& mount_;
  ReadPath& reads_;
  const std::span<const PathView> paths_;
  std::vector<Slots> slots_;
  std::map<std::string_view, size_t> listing_slots_;  // each directory is looked up once
  Lookups lookups_;
};

std::vector<Result<FileInfo>> BatchReader::stat_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Result<FileInfo>> results(paths.size());
  std::vector<size_t> for_backend;
  StatLookups lookups(mount_, reads_, paths);

  // Step 1: serve from memory.
  for (size_t i = 0; i < paths.size(); ++i) {
    const PathView path = paths[i];
    if (path.is_root() || ctx.bypass.cache || !mount_.serves(path, ObjectKind::file)) {
      for_backend.push_back(i);
    } else if (std::optional<FileInfo> info = reads_.try_stat(ctx, path)) {
      results[i] = *std::move(info);
    } else {
      lookups.add(i);
    }
  }

  // Step 2: serve from the provider.
  lookups.run(reader_, ctx.deadline);
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!lookups.contains(i)) continue;
    // As in ReadPath::stat(), the file's own entry takes precedence over the listing, even if the entry needs
    // revalidation.
    if (lookups.needs_revalidation(i) || !lookups.serve(ctx, i, results[i])) for_backend.push_back(i);
  }

  // Step 3: revalidate or load the rest in parallel.
  load_all(executor_, mount_, for_backend, results, [&](size_t i) {
    if (lookups.needs_revalidation(i) && lookups.serve(ctx, i, results[i])) return;
    if (lookups.needs_check(i)) {
      results[i] = reads_.check_missing(ctx, mount_.cache_path(paths[i]));
    } else {
      results[i] = paths[i].is_root() ? reads_.stat(ctx, paths[i]) : reads_.load_stat(ctx, paths[i]);
    }
  });
  return results;
}

std::vector<std::optional<std::vector<FileInfo>>> BatchReader::cached_listings(const Context& ctx,
                                                                               std::span<const PathView> paths) {
  std::vector<std::optional<std::vector<FileInfo>>> results(paths.size());
  if (ctx.bypass.cache) return results;
  std::vector<size_t> slots(paths.size(), kNoSlot);
  Lookups lookups(mount_, reads_);
  const auto serve = [&](size_t i, const CacheHit& hit, bool waited) {
    const auto view = ListingView::parse(hit.envelope.payload);
    if (!view) return;
    reads_.count_served_listing(paths[i], waited);
    results[i] = view->entries();
  };
  for (size_t i = 0; i < paths.size(); ++i) {
    if (!mount_.serves(paths[i], ObjectKind::listing)) continue;
    if (const auto hit = reads_.try_find(mount_.cache_path(paths[i]), ObjectKind::listing)) {
      serve(i, *hit, /*waited=*/false);
    }
    if (!results[i]) slots[i] = lookups.add(paths[i], ObjectKind::listing);
  }
  lookups.run(reader_, ctx.deadline);
  for (size_t i = 0; i < paths.size(); ++i) {
    if (lookups.hit(slots[i]) == nullptr) continue;
    const ReadPath::Found found = lookups.accept(ctx, slots[i]);
    serve(i, *found.entry, found.waited);
  }
  return results;
}

std::vector<Result<std::vector<FileInfo>>> BatchReader::read_dir_many(const Context& ctx,
                                                                      std::span<const PathView> paths) {
  std::vector<Result<std::vector<FileInfo>>> results(paths.size());
  std::vector<std::optional<std::vector<FileInfo>>> cached = cached_listings(ctx, paths);
  std::vector<size_t> for_backend;
  for (size_t i = 0; i < paths.size(); ++i) {
    if (cached[i]) {
      results[i] = *std::move(cached[i]);
    } else {
      for_backend.push_back(i);
    }
  }
  load_all(executor_, mount_, for_backend, results, [&](size_t i) {
    if (ctx.bypass.cache || !mount_.serves(paths[i], ObjectKind::listing)) {
      results[i] = reads_.read_dir(ctx, paths[i], /*triggers_prefetch=*/false);
    } else if (const Result<SharedListing> listing = reads_.load_listing(ctx, mount_.cache_path(paths[i]))) {
      results[i] = **listing;
    } else {
      results[i] = std::unexpected(listing.error());
    }
  });
  return results;
}

}  // namespace ragfs
