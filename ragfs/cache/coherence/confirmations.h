// Confirmations: the versions that the backend of one mount has recently reported.
//
// A confirmation says: "a backend read that started at this stamp and time found this version of the object". A cached
// entry with that version has the content that a fill at that moment would have stored. A reader may therefore validate
// the entry with the confirmation's stamp and time, and the entry need not be rewritten in the provider.
// Bounds: 32 bytes per slot. The table grows on demand, up to `max_slots`; slots of expired confirmations are reused.
// The confirmations from a scan of the whole tree are called "bulk" confirmations. They all share one stamp and time,
// so each needs only 8 bytes (FingerprintSet).
// Thread-safety: all methods may be called from any thread. find() takes no lock.
#pragma once

#include <array>
#include <atomic>
#include <optional>
#include <span>

#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/age_policy.h"
#include "ragfs/cache/coherence/fingerprint_set.h"
#include "ragfs/cache/format/envelope.h"
#include "ragfs/file_system.h"

namespace ragfs {

// The moment before a backend read. The result includes every commit up to `stamp`, and its age counts from `time_ns`
// (CacheClock::now_ns()), however slow the backend is.
struct ReadStart {
  Stamp stamp;
  int64_t time_ns = 0;
};

// True if the file was cached so soon after its last change that it may have changed again without getting a new
// timestamp (the "racy git" problem). An equal version then does not prove that the content is equal, unless
// FileSystem::proves_content() returns true.
bool is_racy(const EnvelopeInfo& entry);

class Confirmations {
 public:
  static constexpr size_t kMaxSlots = size_t{1} << 22;
  // A pseudo-version for directories. Recording it for a path, with the kind `subtree`, says that the backend has shown
  // the path to be a directory, and not also a file.
  static constexpr uint64_t kIsDirectory = 1;
  // Likewise for a path that is neither a directory nor a file.
  static constexpr uint64_t kIsAbsent = 2;

  // The references must outlive this object. A recorded version expires at the age at which `ages` would no longer
  // serve an entry without revalidating it first. `checks_access` is MountCacheConfig::checks_access.
  Confirmations(const FileSystem& backend, const AgePolicy& ages, size_t max_slots, bool checks_access);
  ~Confirmations();
  Confirmations(const Confirmations&) = delete;
  Confirmations& operator=(const Confirmations&) = delete;

  bool empty() const { return table_count_.load(std::memory_order_relaxed) == 0 && bulk_.empty(); }

  // Records that the backend read that began at `start` has found a version of the object. This replaces the object's
  // previous record. `version_hash` is hash64() of the version. Returns false if there is no space.
  bool add(const CachePath& at, ObjectKind kind, uint64_t version_hash, const ReadStart& start);
  // Like add(), for a version that a scan has listed.
  void add_scanned(const CachePath& at, ObjectKind kind, uint64_t version_hash, const ReadStart& start);
  // These two tell `at.scanner` about the first read after each add_scanned() that gives it a reason. The other calls
  // take no lock. note_use() means that the confirmation has saved a request. note_demand() means only that the object
  // is being read, which is a reason to renew a confirmation that has begun to age.
  void note_use(const CachePath& at, ObjectKind kind) const { report(at, kind, /*was_used=*/true); }
  void note_demand(const CachePath& at, ObjectKind kind) const { report(at, kind, /*was_used=*/false); }
  // Call this before a scan of the whole tree begins. Discards the versions that add_bulk() has recorded, and makes
  // `start` the stamp and time of those that it records later. These must come from backend reads that begin after
  // `start`.
  void reset_bulk(const ReadStart& start);
  // Records a version that a scan of the whole tree has found. Returns false if there is no space.
  bool add_bulk(const CachePath& at, ObjectKind kind, uint64_t version_hash);
  // Returns the start of the backend read that most recently confirmed this version, if that confirmation has not
  // expired and is of the current epoch. The caller must validate its stamp against the log, as for an entry.
  std::optional<ReadStart> find(const CachePath& at, ObjectKind kind, uint64_t version_hash) const;
  // Like find(), for the version of `entry`. If the file was cached right after a change, an equal version does not
  // prove equal content (is_racy()). This method then also requires FileSystem::proves_content(), which may hash the
  // cached content. A success of that test is stored for later calls, which briefly takes a lock.
  std::optional<ReadStart> find_for(const CachePath& at, const DecodedEnvelope& entry);

  // An object store can allow listing a file but deny reading it, so a listing does not show that access was revoked.
  // needs_access_check() is true if `entry` is a file for which no request of its own has succeeded within
  // `revalidate_ms`. It takes no lock. add_access() records such a request if the entry was not stored again after it.
  bool checks_access() const { return checks_access_; }
  bool needs_access_check(const CachePath& at, const EnvelopeInfo& entry) const;
  void add_access(const CachePath& at, const ReadStart& start);

  // Like add() and find(), but only for requests for the file itself, which ContentChecker relies on.
  void add_check(const CachePath& at, uint64_t version_hash, const ReadStart& start);
  std::optional<ReadStart> find_check(const CachePath& at, uint64_t version_hash) const;

 private:
  struct Slot;
  static constexpr size_t kMinSlots = size_t{1} << 10;
  static constexpr size_t kMaxTables = 13;
  static_assert(kMinSlots << (kMaxTables - 1) == kMaxSlots);

  std::span<Slot> current_table() const;
  std::optional<ReadStart> find_id(uint64_t id, uint64_t version_hash, uint64_t epoch) const;
  std::optional<ReadStart> find_bulk(uint64_t id, uint64_t version_hash, uint64_t epoch) const;
  bool add_id(uint64_t id, uint64_t version_hash, const ReadStart& start, uint64_t flags = 0);
  Slot* find_slot(uint64_t id) const;
  void report(const CachePath& at, ObjectKind kind, bool was_used) const;
  // The slot that holds `id`, or else a free one; nullptr if there is neither.
  Slot* slot_for(std::span<Slot> table, uint64_t id) const;
  bool grow() RAGFS_REQUIRES(mutex_);

  std::atomic<size_t> table_count_{0};
  std::array<Slot*, kMaxTables> tables_{};  // each has twice the size of the previous one; only the last is in use
  const FileSystem& backend_;
  const AgePolicy& ages_;
  const size_t max_slots_;
  const bool checks_access_;
  Mutex mutex_;  // serializes writers
  FingerprintSet bulk_;
  uint64_t bulk_epoch_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::atomic<uint64_t> bulk_position_{0};
  std::atomic<int64_t> bulk_time_ns_{0};
};

}  // namespace ragfs
