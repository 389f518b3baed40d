// Confirmations: the versions that the backend of one mount has recently reported.
//
// A confirmation says: "a backend read that started at this stamp and time found this version of the object". An entry
// with that version is as good as a fill of that moment, in whichever provider it is stored, and need not be rewritten.
// Bounds: 32 bytes per slot. The table grows on demand, up to `max_slots`; slots of expired confirmations are reused.
// The "bulk" confirmations of a tree scan share one stamp and time, so they need only 8 bytes (FingerprintSet).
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

// A file that was read soon after a change may have changed again within one tick of its timestamps. An equal version
// then proves nothing (the "racy git" problem), unless FileSystem::proves_content() holds.
bool is_racy(const EnvelopeInfo& entry);

class Confirmations {
 public:
  static constexpr size_t kMaxSlots = size_t{1} << 22;
  // A confirmation of the kind `subtree` with this version says that the path is a directory, and not also a file.
  static constexpr uint64_t kIsDirectory = 1;

  // The references must outlive this object. Confirmations expire as `ages` says.
  Confirmations(const FileSystem& backend, const AgePolicy& ages, size_t max_slots);
  ~Confirmations();
  Confirmations(const Confirmations&) = delete;
  Confirmations& operator=(const Confirmations&) = delete;

  bool empty() const { return table_count_.load(std::memory_order_relaxed) == 0 && bulk_.empty(); }

  enum class Added : uint8_t { no_space, unused, used };  // `used`: find() has returned the previous confirmation
  // Replaces the object's confirmation. `version_hash` is hash64() of its version.
  Added add(const CachePath& at, ObjectKind kind, uint64_t version_hash, const ReadStart& start);
  // Discards the bulk confirmations. The next ones must come from backend reads that begin after `start`.
  void reset_bulk(const ReadStart& start);
  // Returns false if there is no space.
  bool add_bulk(const CachePath& at, ObjectKind kind, uint64_t version_hash);
  // Returns the newest unexpired confirmation of the current epoch. The caller validates its stamp like an entry's.
  std::optional<ReadStart> find(const CachePath& at, ObjectKind kind, uint64_t version_hash) const;
  // The same for the version of `entry`. A racy file is hashed once per confirmation, which briefly takes a lock.
  std::optional<ReadStart> find_for(const CachePath& at, const DecodedEnvelope& entry);

 private:
  struct Slot;
  static constexpr size_t kMinSlots = size_t{1} << 10;
  static constexpr size_t kMaxTables = 13;
  static_assert(kMinSlots << (kMaxTables - 1) == kMaxSlots);

  std::span<Slot> current_table() const;
  std::optional<ReadStart> find_id(uint64_t id, uint64_t version_hash, uint64_t epoch) const;
  std::optional<ReadStart> find_bulk(uint64_t id, uint64_t version_hash, uint64_t epoch) const;
  Added add_id(uint64_t id, uint64_t version_hash, const ReadStart& start);
  // The slot that holds `id`, or else a free one; nullptr if there is neither.
  Slot* slot_for(std::span<Slot> table, uint64_t id) const;
  bool grow() RAGFS_REQUIRES(mutex_);

  std::atomic<size_t> table_count_{0};
  std::array<Slot*, kMaxTables> tables_{};  // each has twice the size of the previous one; only the last is in use
  const FileSystem& backend_;
  const AgePolicy& ages_;
  const size_t max_slots_;
  Mutex mutex_;  // serializes writers
  FingerprintSet bulk_;
  uint64_t bulk_epoch_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::atomic<uint64_t> bulk_position_{0};
  std::atomic<int64_t> bulk_time_ns_{0};
};

}  // namespace ragfs
