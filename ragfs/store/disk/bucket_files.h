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

  // Returns 0 or a negated errno. `meta` stays empty if the file is damaged or belongs to another bucket or directory.
  int read_meta(uint32_t id, std::optional<BucketMeta>& meta);
  // Deletes the files of a bucket that is not in the index. The bucket becomes a stray if any of them may remain.
  void remove(uint32_t id);

  // Renames the bucket's files to `*.bad`. Returns false if the meta file may still have its original name. A later run
  // could then recover the bucket, so the caller must call add_stray() or stop using the directory.
  bool quarantine(uint32_t id, std::string_view reason);
  void add_quarantined(std::string name, uint64_t bytes);  // registers an existing `*.bad` file
  // Tries to delete one quarantined file. Returns false if there is no such file, or if the deletion fails. After a
  // failure, the file stays registered, so that a later call tries again.
  bool remove_one_quarantined();
  bool has_quarantined() const;
  uint64_t quarantined_bytes() const { return quarantined_bytes_.load(); }

  void add_stray(uint32_t id);
  // Calls add_stray(), and logs why the bucket's files remain. `result` is the negated errno of the call that failed.
  void keep_as_stray(uint32_t id, int result);
  bool has_strays() const { return has_strays_.load(); }
  // Tries to delete all stray buckets. Returns 0, or the negated errno of the last failure.
  int remove_strays();

 private:
  // Returns 0 or a negated errno. A missing file is not an error.
  int unlink_all_but_meta(uint32_t id);

  const std::string directory_;
  const Hash128 store_;
  const StoreLog log_;
  DiskIo& io_;
  DiskCounters& counters_;

  mutable Mutex mutex_;
  std::vector<std::pair<std::string, uint64_t>> quarantined_ RAGFS_GUARDED_BY(mutex_);  // name, file size
  std::vector<uint32_t> strays_ RAGFS_GUARDED_BY(mutex_);
  std::atomic<uint64_t> quarantined_bytes_{0};
  std::atomic<bool> has_strays_{false};  // written under mutex_
};

}  // namespace ragfs
