// ServedVersions: the versions of the files that one mount has served from the cache in the last minute, without asking
// the backend. EditGuard compares them with the backend when a caller locks a file in order to write it.
//
// A file's record ends when RAGFS writes the file. This process's writes call forget(), and the invalidation log shows
// those of other processes.
//
// Bounds: a set-associative table of 16,384 files, which is allocated at the first hit. A full set evicts the record
// that was served longest ago, and remembers that it has done so (may_have_evicted()).
// Thread-safety: all methods may be called from any thread. add() briefly locks one of 64 mutexes, but only for a
// file's first hit in about 4 s. The other hits read one cache line. It hashes the content only for a new record or
// version.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string_view>

#include "ragfs/base/hash.h"
#include "ragfs/cache/coherence/backend_cache_state.h"
#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/traits.h"

namespace ragfs {

// Identifies a file's content, which can stay the same although the file gets a new version.
struct ContentDigest {
  uint64_t size = 0;
  uint64_t hash = 0;
  static ContentDigest of(std::string_view content) { return {content.size(), hash64(content)}; }
  bool operator==(const ContentDigest&) const = default;
};

// What the cache has served of one file.
struct ServedVersion {
  uint64_t version_hash = 0;                  // of the version that was served last
  Stamp stamp = {};                           // of the entry that had this version
  std::optional<ContentDigest> content = {};  // of this version; empty for a large file
  bool has_predecessor = false;  // other content was served too, and RAGFS has not written the file in between
};

class ServedVersions {
 public:
  // `clock` must outlive this object.
  ServedVersions(const CacheClock& clock, const FileSystemTraits& backend)
      : clock_(clock), is_watched_(!backend.costs.at_least(CallCost::local_query)) {}
  ~ServedVersions();
  ServedVersions(const ServedVersions&) = delete;
  ServedVersions& operator=(const ServedVersions&) = delete;

  // Records that an entry of `file` with this version and stamp has answered a read. The entry of a large file has no
  // `content`.
  void add(const CachePath& file, std::string_view version, Stamp stamp, std::optional<std::string_view> content);
  void forget(const CachePath& file);
  // Returns the record of `file`. The caller must test it with is_outdated(), after it has updated its view of the log.
  std::optional<ServedVersion> find(const CachePath& file) const;
  // True if `file` may lack a record only because the table was full in the last minute.
  bool may_have_evicted(const CachePath& file) const;
  // True if the view of the log shows that a record with `stamp` has ended.
  bool is_outdated(const CachePath& file, Stamp stamp) const;
  // True if that view shows a write of the file, or of a subtree that contains it, after `stamp`.
  static bool is_written_since(const CachePath& file, Stamp stamp);

 private:
  struct Record;
  struct Set;
  struct Table;

  // The table's unit of time is 2^32 ns, about 4.3 s.
  uint32_t current_tick() const;
  Table& allocated_table();
  void store(const CachePath& file, const Record& served, uint64_t fingerprint,
             std::optional<std::string_view> content);

  const CacheClock& clock_;
  // True for a local directory, whose outside changes inotify reports before each read. The cache hides none of the
  // reported changes, so each of them ends the file's record as a write does.
  const bool is_watched_;
  std::atomic<Table*> table_{nullptr};  // owned
};

}  // namespace ragfs
