// PrimaryStore: the storage of a mount as its mirrors see it: its files, its ID, its pairings, and the state of
// upstream's multi-write.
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
  // `tree` shows `backend`. A mount at /local has OpenViking's layout.
  PrimaryStore(std::shared_ptr<Backend> backend, StoredTree tree, PathView mount)
      : backend_(std::move(backend)), tree_(std::move(tree)), has_accounts_(mount.text() == "/local") {}

  Backend& backend() const { return *backend_; }
  const StoredTree& tree() const { return tree_; }
  FileSystem& files() const { return *tree_.plain; }
  // The threads that all mirrors of this primary are using; see Concurrency::running.
  std::atomic<size_t>& running() const { return running_; }
  // Makes files() show the local directory that is now at the configured path.
  void follow_root() const;
  // Whether `path` and everything below it are never copied.
  bool is_excluded(PathView path) const;

  // Returns the random ID that is stored with the files, or nullopt. Errors: those of the storage.
  Result<std::optional<uint64_t>> read_id(const Context& ctx) const;
  Result<uint64_t> read_or_create_id(const Context& ctx) const;

  // A missing or damaged table is empty, which its backups refuse. Errors: those of the storage and of `edit`.
  Result<PairingTable> read_pairings(const Context& ctx) const;
  Result<void> update_pairings(const Context& ctx, const std::function<Result<void>(PairingTable&)>& edit) const;

  // Expires the trash that a promoted backup has brought along. Errors: those of the storage.
  Result<void> expire_own_trash(const Context& ctx, int64_t retention_days) const;

  // Upstream's log lacks our changes. Makes upstream copy every file at its next mount. Does nothing after a success.
  Result<void> invalidate_upstream_log(const Context& ctx);
  // Whether `path` is an account that upstream has replicated to the backup with that name.
  Result<bool> was_copied_by_upstream(const Context& ctx, PathView path, std::string_view backup) const;

 private:
  const std::shared_ptr<Backend> backend_;
  const StoredTree tree_;
  const bool has_accounts_;
  std::atomic<bool> is_upstream_log_invalid_{false};
  mutable std::atomic<size_t> running_{0};
};

}  // namespace ragfs
