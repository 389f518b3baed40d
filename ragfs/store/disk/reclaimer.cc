#include "ragfs/store/disk/reclaimer.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <functional>
#include <memory>
#include <new>
#include <optional>
#include <string_view>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/size_text.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/disk/file_names.h"
#include "ragfs/store/index/change_tracker.h"

namespace ragfs {
namespace {

constexpr int64_t kSpaceTimeoutMs = 2'000;
constexpr int64_t kEvictRetryMs = 500;
constexpr int64_t kQuotaDurationNs = int64_t{60} * 1'000'000'000;
constexpr int64_t kQuotaUpdateIntervalNs = int64_t{1} * 1'000'000'000;
constexpr size_t kPurgeChunkBytes = size_t{1} << 20;

bool contains_any(std::string_view bytes, std::span<const std::string> texts) {
  return std::ranges::any_of(texts, [&](const std::string& text) {
    const std::boyer_moore_horspool_searcher searcher(text.begin(), text.end());
    return std::search(bytes.begin(), bytes.end(), searcher) != bytes.end();
  });
}

}  // namespace

// --- space accounting ---

uint64_t Reclaimer::used_bytes() const {
  return buckets_.bytes() + files_.quarantined_bytes() + tombstones_.records() * sizeof(Tombstone);
}

uint64_t Reclaimer::measure_free_bytes() {
  uint64_t free = UINT64_MAX;
  io_.free_bytes(free);  // if this call fails, only the configured capacity limits the space
  free_bytes_.store(free);
  return free;
}

// A disk whose own buckets fill the file system works as intended, so their space counts as available. During recovery,
// that space is not known yet.
std::string Reclaimer::shortage() const {
  const uint64_t free = free_bytes_.load();
  const uint64_t needed = config_.min_free_bytes + margin_bytes();
  if (status_.recovering() || free >= needed || free + used_bytes() >= needed) return "";
  return fmt::format("its file system has {} free, but min_free_bytes is {}, and the cache needs {} beyond that",
                     format_bytes(free), format_bytes(config_.min_free_bytes), format_bytes(margin_bytes()));
}

bool Reclaimer::has_space(uint64_t bytes) {
  const uint64_t free = measure_free_bytes();
  const uint64_t used = used_bytes();
  const bool limited = config_.clock->monotonic_ns() < quota_until_ns_.load();
  const uint64_t capacity = limited ? std::min(config_.capacity_bytes, quota_bytes_.load()) : config_.capacity_bytes;
  return used + bytes <= capacity && free >= config_.min_free_bytes + bytes;
}

// After a write has exceeded the disk quota, lowers the tier's capacity to its current usage, but at most once per
// second. Each lowering causes an eviction, which reduces the usage to which the next call would lower the capacity.
// Without the rate limit, a burst of failing writes would therefore evict everything.
void Reclaimer::on_quota_exceeded() {
  const int64_t now_ns = config_.clock->monotonic_ns();
  // Return if the capacity was lowered less than kQuotaUpdateIntervalNs ago. The time of that last update is
  // quota_until_ns_ - kQuotaDurationNs.
  if (now_ns < quota_until_ns_.load() - kQuotaDurationNs + kQuotaUpdateIntervalNs) return;
  quota_bytes_.store(used_bytes());
  quota_until_ns_.store(now_ns + kQuotaDurationNs);
  wake();
}

bool Reclaimer::wait_for_space(uint64_t bytes) {
  if (has_space(bytes)) return true;
  const Deadline deadline = Deadline::in_ms(kSpaceTimeoutMs);
  while (status_.usable() && !deadline.expired()) {
    {
      const MutexLock lock(mutex_);
      const uint64_t before = passes_completed_;
      requested_bytes_ = std::max(requested_bytes_, bytes);
      wake();
      while (passes_completed_ == before && !status_.closing_or_fenced()) {
        if (!changed_.wait_until(mutex_, deadline)) break;
      }
    }
    if (has_space(bytes)) return true;
  }
  return false;
}

// --- the background thread ---

void Reclaimer::wait_for_probe(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (prober_.has_request() && status_.usable()) {
    if (!changed_.wait_until(mutex_, deadline)) return;
  }
}

void Reclaimer::on_recovered() {
  if (buckets_.count() > 0 && !status_.closing_or_fenced() && !has_space(0)) wake();
}

void Reclaimer::on_status_change() {
  const MutexLock lock(mutex_);
  changed_.notify_all();
}

Deadline Reclaimer::run_pass() {
  if (!status_.usable()) return status_.closing_or_fenced() ? Deadline::never() : Deadline::in_ms(kEvictRetryMs);
  uint64_t requested = 0;
  {
    const MutexLock lock(mutex_);
    requested = std::exchange(requested_bytes_, 0);
  }
  prober_.probe_if_due();
  // Evict until there is room for the bytes that the writers have requested, plus an eighth of a bucket. Without this
  // margin, nothing would be evicted after on_quota_exceeded(), which sets the capacity to exactly the current usage,
  // unless a writer had requested space.
  const uint64_t target = requested + margin_bytes();
  bool enough = has_space(target);
  // Limit the evictions by the current number of buckets, so that the loop ends even if writers keep adding buckets.
  for (size_t left = buckets_.count() + 1; !enough && left > 0 && status_.usable(); --left) {
    if (!evict_oldest()) break;
    enough = has_space(target);
  }
  while (buckets_.count() > config_.max_buckets && status_.usable() && evict_oldest()) {
  }
  if (tombstones_.records() > config_.max_tombstones) compact_log();
  const MutexLock lock(mutex_);
  ++passes_completed_;
  changed_.notify_all();
  return Deadline::never();
}

// Asks the log of deletes to drop the entries (tombstones) that are no longer needed. Records and tombstones are
// ordered by a generation number, and a tombstone deletes only records up to its own generation. It is therefore not
// needed once every record in a bucket, and every record that is being written, has a higher generation.
void Reclaimer::compact_log() {
  if (files_.has_strays()) remove_strays();
  if (files_.has_strays() || status_.recovering()) return;
  // The compaction drops the logged deletes (tombstones) whose generation number is below the minimum that is computed
  // here. It runs later, on the log's thread, and must keep the tombstones that are added in the meantime. Those have
  // at least the generation `latest`, so the minimum includes `latest`.
  const uint64_t latest = index_.latest_generation();
  // The compaction must keep every delete that may apply to a record, whether that record is in a bucket or still being
  // written. Ask for the oldest generation of the writes in progress first, and for that of the buckets second. A write
  // counts as in progress until its bucket is in buckets_, so in this order, a write that finishes between the two
  // calls is seen by at least one of them.
  const uint64_t oldest_in_progress = index_.pending_tombstones().oldest_generation();
  tombstones_.request_compaction(std::min({latest, oldest_in_progress, buckets_.oldest_generation()}));
  RAGFS_PAUSE_POINT("disk.compact");
  // Logged deletes (tombstones) cannot be dropped while a bucket with older records exists. If the log has grown to
  // twice its limit, evict the oldest bucket, so that a later compaction can drop more tombstones.
  if (tombstones_.records() > 2 * config_.max_tombstones) evict_oldest();
}

// A stray bucket is on the disk but not in the index, and a later run could load it. While a stray exists, all logged
// deletes (tombstones) must therefore be kept, and their log keeps growing. If the strays cannot be deleted, fence the
// disk before the log fills it.
void Reclaimer::remove_strays() {
  const int result = files_.remove_strays();
  if (result < 0 && tombstones_.records() > 4 * config_.max_tombstones) {
    fence_.fence("buckets cannot be removed", DiskOp::unlink, -result);
  }
}

// --- eviction ---

bool Reclaimer::evict_oldest() {
  if (files_.remove_one_quarantined()) return true;
  const std::shared_ptr<Bucket> bucket = buckets_.oldest();
  if (bucket == nullptr) return false;
  RAGFS_PAUSE_POINT("disk.evict");
  std::optional<BucketMeta> meta;
  files_.read_meta(bucket->id, meta);
  std::vector<DiskRecord> hot;
  const uint64_t ticket = events_.before_reinsert ? events_.before_reinsert() : 0;
  // Keep the records that had a hit, but only up to a quarter of the bucket size. These records are written again, so
  // without a limit the eviction might free no space.
  if (meta && events_.reinsert) hot = read_records(*bucket, *meta, Select::hot, config_.bucket_bytes / 4);
  remove_bucket(*bucket, meta ? &*meta : nullptr);
  counters_.add(DiskCounter::records_reinserted, hot.size());
  for (DiskRecord& record : hot) events_.reinsert(std::move(record), ticket);
  return true;
}

// Drops the bucket's index entries only after it has durably deleted the meta file, from which a restart would load the
// records. As long as a restart could still load a record, erase() therefore finds the record in the index and logs the
// delete.
//
// If the meta file or the data file cannot be deleted, the bucket is registered as a stray (bucket_files.h), so that
// the deletion is tried again. A data file without a meta file is never loaded, but it still contains the data, so a
// purge must not report success while it remains.
void Reclaimer::remove_bucket(const Bucket& bucket, const BucketMeta* meta) {
  int result = io_.unlink(bucket_meta_name(bucket.id));
  if (result == -ENOENT) result = 0;
  if (result == 0) result = io_.fsync_directory();
  if (result < 0) files_.keep_as_stray(bucket.id, result);
  RAGFS_PAUSE_POINT("disk.evict_unlink");
  uint64_t dropped = 0;
  if (meta != nullptr) {
    for (const MetaEntry& entry : meta->entries) dropped += index_.drop(entry.hash, bucket.id) ? 1 : 0;
  }
  counters_.add(DiskCounter::records_evicted, dropped);
  if (result == 0) {
    result = io_.unlink(bucket_data_name(bucket.id));
    if (result < 0 && result != -ENOENT) files_.keep_as_stray(bucket.id, result);
  }
  buckets_.remove(bucket.id);
  counters_.add(DiskCounter::buckets_evicted);
}

std::vector<DiskRecord> Reclaimer::read_records(const Bucket& bucket, const BucketMeta& meta, Select select,
                                                uint64_t max_bytes) try {
  std::vector<DiskRecord> records;
  uint64_t bytes = 0;
  int result = 0;
  const std::shared_ptr<OwnedFd> fd = buckets_.descriptor(bucket, result);
  if (fd == nullptr) return records;
  const std::string name = bucket_data_name(bucket.id);
  for (const MetaEntry& entry : meta.entries) {
    const auto found = index_.peek(entry.hash);
    if (!found || found->bucket != bucket.id || (select == Select::hot && found->hits == 0)) continue;
    bytes += entry.size;
    if (bytes > max_bytes || !status_.usable()) break;
    const uint64_t start = entry.offset / kBlockBytes * kBlockBytes;
    AlignedBuffer buffer(entry.offset + entry.size - start);
    const ssize_t got = io_.read(fd->get(), buffer.data(), buffer.capacity(), start, name);
    const size_t at = entry.offset - start;
    if (got < static_cast<ssize_t>(at + entry.size)) continue;
    const auto record = decode_record({buffer.data() + at, entry.size});
    if (!record || record->info.generation != entry.generation) continue;
    records.push_back({.hash = entry.hash,
                       .key = std::string(record->key),
                       .generation = entry.generation,
                       .expires_at_ms = record->info.expires_at_ms,
                       .flags = record->info.flags,
                       .value = Bytes::copy(record->value)});
  }
  return records;
} catch (const std::bad_alloc&) {
  return {};  // The records are evicted with their bucket.
}

// --- purging ---

// Searches the raw bytes of each data file for the prefixes, because a deleted record is no longer in the index but is
// still in its data file. If a value happens to contain a prefix, its bucket is removed unnecessarily, which is
// harmless.
Result<uint64_t> Reclaimer::purge(std::span<const std::string> prefixes, Deadline deadline) {
  uint64_t purged = 0;
  for (const std::shared_ptr<Bucket>& bucket : buckets_.all()) {
    RAGFS_ASSIGN_OR_RETURN(const bool matches, data_contains_any(*bucket, prefixes, deadline));
    if (matches) purged += purge_bucket(*bucket, prefixes);
  }
  while (files_.remove_one_quarantined()) {
  }
  if (files_.has_strays()) remove_strays();
  if (files_.has_strays() || files_.has_quarantined() || files_.quarantined_bytes() > 0) {
    return fail(ErrorCode::io, fmt::format("{}: files cannot be removed; see the log", config_.directory));
  }
  return purged;
}

Result<bool> Reclaimer::data_contains_any(const Bucket& bucket, std::span<const std::string> prefixes,
                                          Deadline deadline) {
  int result = 0;
  const std::shared_ptr<OwnedFd> fd = buckets_.descriptor(bucket, result);
  if (fd == nullptr && (result == -ENOENT || bucket.gone.load())) return false;  // evicted concurrently
  const std::string name = bucket_data_name(bucket.id);
  const auto unreadable = [&](int error) {
    return fail(ErrorCode::io, fmt::format("{}/{} cannot be read ({})", config_.directory, name, errno_name(error)));
  };
  if (fd == nullptr) return unreadable(-result);
  // Chunks overlap because a key may span a chunk boundary.
  constexpr size_t kOverlap = kBlockBytes;
  AlignedBuffer buffer(kOverlap + kPurgeChunkBytes);
  for (uint64_t at = 0; at < bucket.data_bytes; at += kPurgeChunkBytes) {
    if (deadline.expired()) {
      return fail(ErrorCode::timeout, fmt::format("{}: the purge timed out; run it again", config_.directory));
    }
    if (!status_.usable()) return status_.unavailable();
    const uint64_t bytes = std::min<uint64_t>(buffer.capacity(), round_up(bucket.data_bytes - at, kBlockBytes));
    const ssize_t got = io_.read(fd->get(), buffer.data(), bytes, at, name);
    if (got < 0) return unreadable(static_cast<int>(-got));
    if (contains_any({buffer.data(), static_cast<size_t>(got)}, prefixes)) return true;
  }
  return false;
}

uint64_t Reclaimer::purge_bucket(const Bucket& bucket, std::span<const std::string> prefixes) {
  std::optional<BucketMeta> meta;
  files_.read_meta(bucket.id, meta);
  const auto matches = [&](const DiskRecord& record) {
    return std::ranges::any_of(prefixes, [&](const std::string& prefix) { return record.key.starts_with(prefix); });
  };
  const uint64_t ticket = events_.before_reinsert ? events_.before_reinsert() : 0;
  std::vector<DiskRecord> records;
  if (meta) records = read_records(bucket, *meta, Select::all, config_.bucket_bytes);
  RAGFS_PAUSE_POINT("disk.purge");
  remove_bucket(bucket, meta ? &*meta : nullptr);
  const auto purged = std::erase_if(records, matches);
  if (events_.reinsert) {
    // Pass the records that the purge keeps to `reinsert`, which writes them again unless their key has changed since
    // `ticket` was taken. During a purge, however, the caller holds a SecondTier::ScanGuard, which makes every key
    // count as changed. for_scan() therefore marks the ticket, so that only a real put or erase of a record's key
    // counts as a change. Otherwise all of these records would be discarded.
    for (DiskRecord& record : records) events_.reinsert(std::move(record), ChangeTracker::for_scan(ticket));
  }
  return purged;
}

}  // namespace ragfs
