#include "ragfs/cache/coherence/served_versions.h"

#include <algorithm>
#include <array>
#include <memory>

#include "ragfs/base/hash.h"
#include "ragfs/base/sync.h"

namespace ragfs {
namespace {

constexpr size_t kServedSets = 4'096;
constexpr size_t kServedWays = 4;
constexpr size_t kServedMutexes = 64;
constexpr int kServedTickShift = 32;
// A hit counts during the rest of its own tick and this many further ticks, which is between 60.1 s and 64.4 s.
constexpr uint32_t kServedTicks = 14;
static_assert((int64_t{kServedTicks} << kServedTickShift) >= 60 * kNsPerSec);

// The tick 0 means "never".
bool is_in_last_minute(uint32_t tick, uint32_t now) { return tick != 0 && tick + kServedTicks >= now; }

}  // namespace

struct ServedVersions::Record {
  uint64_t file = 0;  // CachePath::absence_id(), whose secret seed keeps users from choosing paths of one set
  uint64_t version_hash = 0;
  Stamp stamp = {};
  std::optional<ContentDigest> content = {};
  uint32_t tick = 0;  // of the last hit of this version; 0 if the record is unused
  // The tick of the last hit of any other content. The other versions themselves need not be stored: if two versions
  // were served, one of them differs from the backend's.
  uint32_t predecessor_tick = 0;
};

struct alignas(64) ServedVersions::Set {
  // For each record, a hash of its file, version, stamp and tick. A hit that finds its hash here has nothing to add.
  std::array<std::atomic<uint64_t>, kServedWays> fingerprints{};
  // The remaining members need the set's mutex.
  uint32_t evicted_tick = 0;  // the latest tick of an evicted record
  std::array<Record, kServedWays> records{};

  // Returns kServedWays if the file has no record.
  size_t way_of(uint64_t file) const {
    return static_cast<size_t>(std::ranges::find(records, file, &Record::file) - records.begin());
  }
};

struct ServedVersions::Table {
  std::array<Set, kServedSets> sets;
  std::array<Mutex, kServedMutexes> mutexes;

  Set& set_of(uint64_t file) { return sets[file % kServedSets]; }
  Mutex& mutex_of(uint64_t file) { return mutexes[file % kServedMutexes]; }
};

ServedVersions::~ServedVersions() { std::unique_ptr<Table>(table_.load()).reset(); }

uint32_t ServedVersions::current_tick() const {
  return static_cast<uint32_t>(clock_.coarse_monotonic_ns() >> kServedTickShift) + 1;
}

ServedVersions::Table& ServedVersions::allocated_table() {
  Table* table = table_.load(std::memory_order_acquire);
  if (table != nullptr) return *table;
  auto created = std::make_unique<Table>();
  // If another thread has published its table first, `created` is discarded.
  return table_.compare_exchange_strong(table, created.get()) ? *created.release() : *table;
}

void ServedVersions::add(const CachePath& file, std::string_view version, Stamp stamp,
                         std::optional<std::string_view> content) {
  if (version.empty()) return;
  const Record served{
      .file = file.absence_id(), .version_hash = hash64(version), .stamp = stamp, .tick = current_tick()};
  const uint64_t time = stamp.epoch + stamp.position + (uint64_t{served.tick} << kServedTickShift);
  const uint64_t fingerprint = served.file ^ served.version_hash ^ mix64(time);
  for (const std::atomic<uint64_t>& known : allocated_table().set_of(served.file).fingerprints) {
    if (known.load(std::memory_order_acquire) == fingerprint) return;
  }
  store(file, served, fingerprint, content);
}

[[gnu::noinline]] void ServedVersions::store(const CachePath& file, const Record& served, uint64_t fingerprint,
                                             std::optional<std::string_view> content) {
  Table& table = allocated_table();
  Set& set = table.set_of(served.file);
  const MutexLock lock(table.mutex_of(served.file));
  Record next = served;
  size_t way = set.way_of(served.file);
  if (way != kServedWays && set.records[way].version_hash == served.version_hash) {
    next.content = set.records[way].content;
  } else if (content) {
    next.content = ContentDigest::of(*content);
  }
  if (way == kServedWays) {
    way = static_cast<size_t>(std::ranges::min_element(set.records, {}, &Record::tick) - set.records.begin());
    set.evicted_tick = std::max(set.evicted_tick, set.records[way].tick);
  } else if (const Record& old = set.records[way]; !is_outdated(file, old.stamp)) {
    // A slow reader may bring an entry from before a write. It must not replace the record of the written version.
    if (is_outdated(file, served.stamp)) return;
    const bool is_same = old.version_hash == next.version_hash || (old.content && old.content == next.content);
    next.predecessor_tick = is_same ? old.predecessor_tick : old.tick;
  }
  set.records[way] = next;
  set.fingerprints[way].store(fingerprint, std::memory_order_release);
}

void ServedVersions::forget(const CachePath& file) {
  Table* const table = table_.load(std::memory_order_acquire);
  if (table == nullptr) return;
  const uint64_t id = file.absence_id();
  Set& set = table->set_of(id);
  const MutexLock lock(table->mutex_of(id));
  const size_t way = set.way_of(id);
  if (way == kServedWays) return;
  set.records[way] = Record();
  set.fingerprints[way].store(0, std::memory_order_release);
}

std::optional<ServedVersion> ServedVersions::find(const CachePath& file) const {
  Table* const table = table_.load(std::memory_order_acquire);
  if (table == nullptr) return std::nullopt;
  const uint64_t id = file.absence_id();
  const uint32_t now = current_tick();
  const Set& set = table->set_of(id);
  const MutexLock lock(table->mutex_of(id));
  const size_t way = set.way_of(id);
  if (way == kServedWays || !is_in_last_minute(set.records[way].tick, now)) return std::nullopt;
  const Record& record = set.records[way];
  return ServedVersion{record.version_hash, record.stamp, record.content,
                       is_in_last_minute(record.predecessor_tick, now)};
}

bool ServedVersions::may_have_evicted(const CachePath& file) const {
  Table* const table = table_.load(std::memory_order_acquire);
  if (table == nullptr) return false;
  const uint64_t id = file.absence_id();
  const MutexLock lock(table->mutex_of(id));
  return is_in_last_minute(table->set_of(id).evicted_tick, current_tick());
}

bool ServedVersions::is_written_since(const CachePath& file, Stamp stamp) {
  const LogView& view = file.view();
  if (view.shows_write(file.backend->object_id(file.path, ObjectKind::file), stamp)) return true;
  if (!view.subtrees_changed_since(stamp)) return false;
  for (PathView above = file.path;; above = above.parent()) {
    if (view.shows_write(file.backend->object_id(above, ObjectKind::subtree), stamp)) return true;
    if (above.is_root()) return false;
  }
}

bool ServedVersions::is_outdated(const CachePath& file, Stamp stamp) const {
  // The watcher reports each change with a mark in the log, which makes the entry `unconfirmed`. On other mounts, a
  // mark says only that the cache doubts the entry, so the record must stay.
  return is_written_since(file, stamp) ||
         (is_watched_ && file.check_entry(ObjectKind::file, stamp) >= Validity::unconfirmed);
}

}  // namespace ragfs
