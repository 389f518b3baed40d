// BucketFiles: reads meta files, removes bucket files, and tracks the files that are on disk but not in service. A
// bucket is a data file plus a meta file that lists its records. Recovery ignores a data file that has no meta file.
//
// Two kinds of files are not in service:
// - A quarantined file belongs to a damaged bucket. It is renamed to `*.bad` so that an operator can inspect it.
//   Quarantined files are deleted first when space is needed.
// - A stray bucket is not in the index, but may still have files, because reading or deleting them failed. A later run
//   could recover its records, including deleted ones. While a stray exists, DiskTier::erase() therefore logs a
//   tombstone (a persistent delete) even for a key that is not in the index. DiskTier::purge() must remove keys
//   physically, so it fails until all strays are deleted.
//
// Thread-safety: all methods may be called from any thread. No lock is held across a system call.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/store/disk/bucket_format.h"
#include "ragfs/store/disk/disk_counters.h"
#include "ragfs/store/disk/disk_io.h"

namespace ragfs {

class BucketFiles {
 public:
  // `store` is the random ID of the directory. Every meta file that was written in this directory contains that ID.
  BucketFiles(std::string directory, const Hash128& store, StoreLog log, DiskIo& io, DiskCounters& counters)
      : directory_(std::move(directory)), store_(store), log_(std::move(log)), io_(io), counters_(counters) {}

  const Hash128& store() const { return store_; }

  // Reads the meta file of the bucket `id`, which lists the bucket's records. Returns 0 or a negated errno. `meta`
  // stays empty if the file is damaged or belongs to another bucket or directory.
  int read_meta(uint32_t id, std::optional<BucketMeta>& meta);
  // Deletes the files of a bucket that is not in the index. If any of them may remain, the bucket is registered as a
  // stray, so that remove_strays() tries again.
  void remove(uint32_t id);

  // Takes a damaged bucket out of service by renaming its files to `*.bad`. Returns false if the meta file, which lists
  // the bucket's records, may still have its original name. A later run could then load the bucket, so the caller must
  // register it with add_stray(), or stop using the directory.
  bool quarantine(uint32_t id, std::string_view reason);
  void add_quarantined(std::string name, uint64_t bytes);  // registers an existing `*.bad` file
  // Tries to delete one quarantined file, a damaged file that was renamed to `*.bad`. Returns false if there is no such
  // file, or if the deletion fails. After a failure, the file stays registered, so that a later call tries again.
  bool remove_one_quarantined();
  bool has_quarantined() const;
  uint64_t quarantined_bytes() const { return quarantined_bytes_.load(); }

  void add_stray(uint32_t id);
  // Registers the bucket as a stray, one whose files remain although it is not in the index, and logs why they remain.
  // `result` is the negated errno of the call that failed.
  void keep_as_stray(uint32_t id, int result);
  bool has_strays() const { return has_strays_.load(); }
  // Tries to delete the files of all stray buckets, which are on the disk but not in the index. Returns 0, or the
  // negated errno of the last failure.
  int remove_strays();

 private:
  // Deletes the bucket's data file and temporary file. Returns 0 or a negated errno. A missing file is not an error.
  int unlink_all_but_meta(uint32_t id);

  const std::string directory_;
  const Hash128 store_;
  const StoreLog log_;
  DiskIo& io_;
  DiskCounters& counters_;

  mutable Mutex mutex_;
  // The name and the size in bytes of each damaged file that was renamed to `*.bad`.
  std::vector<std::pair<std::string, uint64_t>> quarantined_ RAGFS_GUARDED_BY(mutex_);
  std::vector<uint32_t> strays_ RAGFS_GUARDED_BY(mutex_);
  std::atomic<uint64_t> quarantined_bytes_{0};
  std::atomic<bool> has_strays_{false};  // whether strays_ is non-empty; written under mutex_
};

}  // namespace ragfs
