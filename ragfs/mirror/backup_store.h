// BackupStore: the storage of one backup: its backend, its encryption, and the digests of its files.
//
// The backend is opened on first use, so a backup that is down does not prevent the start.
// Thread safety: all methods may be called from any thread, also in a child of fork().
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/backend.h"
#include "ragfs/base/sync.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/fs/digest_cache.h"
#include "ragfs/mirror/stored_tree.h"

namespace ragfs {

// What a read of a backup does during an outage of its store. A change always fails after a few attempts, because it
// must not outlast the BackupLease under which it began.
enum class OnOutage : uint8_t {
  fail,  // for background work, which is repeated later, and for checks that report an outage
  wait,  // for an operator's command; as long as a read of a primary waits
};

class BackupStore {
 public:
  struct Options {
    Path mount;  // of the primary
    std::string name;
    std::string type = {};
    std::string detail = {};
    std::function<Result<std::shared_ptr<Backend>>(OnOutage)> open_backend;
    bool can_wait_for_outages = false;  // if not, open_backend() is only called with OnOutage::fail
    // Returns an empty tree if open_backend() would create the storage, and otherwise nullptr.
    std::function<std::shared_ptr<Backend>()> open_placeholder;
    std::shared_ptr<const KeyRing> keys = {};  // nullptr = store plaintext
    bool has_empty_directories = true;
    bool is_persistent = true;  // false: each process has its own, in memory
    int64_t trash_days = 0;
    // The root directory or SQLite file of each side; "" for other storage.
    std::string host_path = {};
    std::string primary_host_path = {};
  };
  struct Opened {
    StoredTree tree;
    bool has_guard = false;  // without the guard file, `tree` neither encrypts nor decrypts
  };

  explicit BackupStore(Options options) : options_(std::move(options)) {}

  const Options& options() const { return options_; }
  DigestCache& digests() { return digests_; }

  // Changes nothing. Errors: invalid_data if the guard file disagrees with Options::keys; those of the storage.
  Result<Opened> open(const Context& ctx, OnOutage on_outage);

  // Creates a missing SQLite file, which open() shows as an empty tree. Errors: those of the storage.
  Result<void> create();

  // In the methods below, the file system is from a result of open().

  // Creates the guard file, which shows whether the backup is encrypted. Errors: those of the storage.
  Result<void> create_guard(const Context& ctx, FileSystem& raw) const;

  // These two ignore errors, because missing digests only cost reads. Digests are saved only after they were loaded.
  void load_digests(const Context& ctx, FileSystem& files);
  void save_digests(const Context& ctx, FileSystem& files);
  bool has_unsaved_digests() const { return has_loaded_digests_ && digests_.is_dirty(); }

 private:
  Result<std::shared_ptr<Backend>> backend(OnOutage on_outage);
  Result<std::shared_ptr<FileSystem>> open_raw(OnOutage on_outage);

  const Options options_;
  DigestCache digests_;
  std::atomic<bool> has_loaded_digests_{false};
  Mutex mutex_;
  std::array<std::shared_ptr<Backend>, 2> backends_ RAGFS_GUARDED_BY(mutex_);  // by OnOutage
};

}  // namespace ragfs
