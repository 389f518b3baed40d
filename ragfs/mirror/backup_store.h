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

// Selects whether a read of a backup waits during an outage of the backup's storage. A write never waits: it fails
// after a few attempts, because it must not take effect after its BackupLease has expired.
enum class OnOutage : uint8_t {
  fail,  // for background work, which is repeated later, and for checks that report an outage
  wait,  // for an operator's command; the time limit is the same as for a read of a primary
};

class BackupStore {
 public:
  struct Options {
    Path mount;  // the mount path of the primary
    std::string name;
    std::string type = {};
    std::string detail = {};
    std::function<Result<std::shared_ptr<Backend>>(OnOutage)> open_backend;
    bool can_wait_for_outages = false;  // if not, open_backend() is only called with OnOutage::fail
    // Returns an empty backend to read from if the backup's storage does not exist yet, and nullptr otherwise. This
    // lets a reader avoid open_backend(), which would create the storage.
    std::function<std::shared_ptr<Backend>()> open_placeholder;
    std::shared_ptr<const KeyRing> keys = {};  // nullptr = store plaintext
    bool has_empty_directories = true;
    bool is_persistent = true;  // false for a backup in memory, which is private to one process
    int64_t trash_days = 0;
    // The root directory or SQLite file of the backup and of the primary. Each is "" for other kinds of storage.
    std::string host_path = {};
    std::string primary_host_path = {};
  };
  struct Opened {
    StoredTree tree;
    // Whether the backup has backend_meta.json, the file that shows whether it is encrypted. If that file is missing,
    // `tree` neither encrypts nor decrypts.
    bool has_guard = false;
  };

  explicit BackupStore(Options options) : options_(std::move(options)) {}

  const Options& options() const { return options_; }
  DigestCache& digests() { return digests_; }

  // Opens the backup without writing to it.
  // Errors: invalid_data if the backup's encryption does not match Options::keys; those of the storage.
  Result<Opened> open(const Context& ctx, OnOutage on_outage);

  // Creates the backup's SQLite file if it is missing. Until then, open() returns an empty tree.
  // Errors: those of the storage.
  Result<void> create();

  // The methods below take a file system that open() has returned.

  // Creates the guard file, which shows whether the backup is encrypted. Errors: those of the storage.
  Result<void> create_guard(const Context& ctx, FileSystem& raw) const;

  // Load and save the digests (content hashes) that let a comparison skip unchanged files. Both ignore errors, because
  // a missing digest only makes the mirror read the file again. save_digests() does nothing before load_digests().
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
  std::array<std::shared_ptr<Backend>, 2> backends_ RAGFS_GUARDED_BY(mutex_);  // indexed by OnOutage
};

}  // namespace ragfs
