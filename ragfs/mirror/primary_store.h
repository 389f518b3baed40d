// PrimaryStore: gives the mirrors access to the mount's own storage: its files, its ID, its PairingTable, and the state
// files of "upstream's multi-write", which is the replication in OpenViking's own module.
//
// It bypasses the cache, so that copying evicts nothing and can continue after the cache has closed.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "ragfs/backend.h"
#include "ragfs/mirror/pairing_table.h"
#include "ragfs/mirror/stored_tree.h"

namespace ragfs {

class PrimaryStore {
 public:
  // `tree` must access `backend`. If `mount` is /local, the files are assumed to have OpenViking's layout, with one
  // top-level directory for each account.
  PrimaryStore(std::shared_ptr<Backend> backend, StoredTree tree, PathView mount)
      : backend_(std::move(backend)), tree_(std::move(tree)), has_accounts_(mount.text() == "/local") {}

  Backend& backend() const { return *backend_; }
  const StoredTree& tree() const { return tree_; }
  FileSystem& files() const { return *tree_.plain; }
  // The number of threads that all mirrors of this primary are using together. The mirrors pass this counter as
  // Concurrency::running, so that they share one limit on threads.
  std::atomic<size_t>& running() const { return running_; }
  // If the primary is a local directory that was replaced, makes files() use the directory that is now at its path.
  void follow_root() const;
  // Whether `path` and everything below it are never copied.
  bool is_excluded(PathView path) const;

  // Returns the primary's random ID, which is stored among its files, or nullopt if it has none yet.
  // Errors: those of the storage.
  Result<std::optional<uint64_t>> read_id(const Context& ctx) const;
  Result<uint64_t> read_or_create_id(const Context& ctx) const;

  // These methods read and update the primary's list of its backups. Both treat a missing or damaged list as empty. The
  // existing backups then refuse this primary, because it looks like an older snapshot.
  // Errors: those of the storage and of `edit`.
  Result<PairingTable> read_pairings(const Context& ctx) const;
  Result<void> update_pairings(const Context& ctx, const std::function<Result<void>(PairingTable&)>& edit) const;

  // If this primary was once a backup, it still has the trash from that time. This erases the expired parts of that
  // trash. Errors: those of the storage.
  Result<void> expire_own_trash(const Context& ctx, int64_t retention_days) const;

  // Makes OpenViking's own module copy every file to its backups when it next mounts this storage, because that
  // module's replication log does not contain our changes. After the first success, further calls do nothing.
  Result<void> invalidate_upstream_log(const Context& ctx);
  // In a tree without OpenViking's directory `_system`, that method waits until this one has reported a path there.
  void note_change(PathView path);
  // Whether `path` is the directory of an account that OpenViking's own module has replicated to the backup `backup`.
  Result<bool> was_copied_by_upstream(const Context& ctx, PathView path, std::string_view backup) const;

 private:
  const std::shared_ptr<Backend> backend_;
  const StoredTree tree_;
  const bool has_accounts_;
  std::atomic<bool> is_upstream_log_invalid_{false};
  std::atomic<bool> lacks_system_dir_{false};
  std::atomic<bool> has_system_dir_changed_{false};
  mutable std::atomic<size_t> running_{0};
};

}  // namespace ragfs
