// BackupStore: the storage of one backup: its backend, its encryption, and the records that the mirror keeps in it.
//
// The backend is opened on first use, so a backup that is down does not prevent the start.
// Thread safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/backend.h"
#include "ragfs/base/sync.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/fs/digest_cache.h"
#include "ragfs/mirror/ownership_record.h"

namespace ragfs {

class BackupStore {
 public:
  struct Options {
    Path mount;  // of the primary
    std::string name;
    std::string type = {};
    std::string detail = {};
    std::function<Result<std::shared_ptr<Backend>>()> open_backend;
    std::shared_ptr<const KeyRing> keys = {};  // nullptr = store plaintext
    bool has_empty_directories = true;
  };
  // May run several times, each time on the current record.
  using RecordEdit = std::function<Result<void>(OwnershipRecord&)>;

  explicit BackupStore(Options options) : options_(std::move(options)) {}

  const Options& options() const { return options_; }
  DigestCache& digests() { return digests_; }

  // Returns the plaintext of the backup. `initialize`: create the guard file if it is missing.
  // Errors: invalid_data if the guard file disagrees with Options::keys; those of the storage.
  Result<std::shared_ptr<FileSystem>> open(const Context& ctx, bool initialize);
  // Whether open() has found a new or emptied backup since the previous call.
  bool take_was_empty() { return was_empty_.exchange(false); }

  // In the methods below, `files` is a result of open().

  // Returns an empty record if there is none. Errors: invalid_data; those of the storage.
  Result<OwnershipRecord> read_record(const Context& ctx, FileSystem& files);
  // Applies `edit` with compare-and-swap, and returns the result. Writes only if necessary.
  // Errors: those of read_record() and `edit`; too_large; would_block if other processes keep changing the record.
  Result<OwnershipRecord> update_record(const Context& ctx, FileSystem& files, const RecordEdit& edit);

  // These two ignore errors, because missing digests only cost reads. Digests are saved only after they were loaded.
  void load_digests(const Context& ctx, FileSystem& files);
  void save_digests(const Context& ctx, FileSystem& files);
  bool has_unsaved_digests() const { return has_loaded_digests_ && digests_.is_dirty(); }

 private:
  Result<std::shared_ptr<Backend>> backend();
  Result<OwnershipRecord> decode_record(const Result<Bytes>& stored);

  const Options options_;
  DigestCache digests_;
  std::atomic<bool> has_loaded_digests_{false};
  std::atomic<bool> was_empty_{false};
  Mutex mutex_;
  std::shared_ptr<Backend> backend_ RAGFS_GUARDED_BY(mutex_);
  uint64_t root_changes_ RAGFS_GUARDED_BY(mutex_) = 0;
  // Replaces a deleted record. A file that was copied while the backup was being emptied would otherwise be unrelated.
  std::string last_record_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
