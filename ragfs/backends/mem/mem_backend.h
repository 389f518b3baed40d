// MemBackend (memfs): a directory tree in process memory, for temporary mounts and for tests.
//
// Reads return the file's buffer without copying. File versions come from a counter and are never reused.
//
// Thread-safety: all methods may be called from any thread. One reader-writer lock guards the tree. A whole-file write
// copies its data before taking the lock and frees the old content after releasing it.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/backends/mem/mem_config.h"
#include "ragfs/backends/mem/mem_node.h"
#include "ragfs/base/sync.h"
#include "ragfs/clock.h"

namespace ragfs {

class MemBackend final : public Backend {
 public:
  // Creates an empty tree with a random identity. `clock` provides modification times and must outlive the backend.
  // Errors: config.
  static Result<std::unique_ptr<MemBackend>> open(const MemConfig& config, const Clock& clock = Clock::system());

  Result<FileStatus> stat(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;

  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition = {}) override;
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  // Current usage, as counted against the limits in MemConfig.
  uint64_t used_bytes() const { return used_bytes_.load(std::memory_order_relaxed); }
  uint64_t used_entries() const { return used_entries_.load(std::memory_order_relaxed); }

 private:
  MemBackend(const MemConfig& config, const Clock& clock);

  Result<void> truncate(PathView path, uint64_t size);
  Result<void> touch(PathView path);
  Result<void> set_mtime(PathView path, int64_t mtime_ns);
  Result<void> chmod(PathView path, uint32_t mode);
  // The copy shares the buffer.
  Result<WriteResult> copy(PathView from, PathView to);

  // Errors: not_found, is_a_directory.
  Result<MemNode*> find_file(PathView path) const RAGFS_REQUIRES_SHARED(lock_);
  // Creates a child of `parent` and adds it to the usage. Errors: full.
  Result<MemNode*> add_child(MemNode& parent, PathView path, bool is_dir, uint32_t mode) RAGFS_REQUIRES(lock_);
  // Errors: those of mem_find_parent(), is_a_directory, full.
  Result<MemNode*> find_or_add_file(PathView path) RAGFS_REQUIRES(lock_);
  // Creates the missing ancestors of `path`. Errors: not_a_directory, full.
  Result<void> add_parents(PathView path, uint32_t mode) RAGFS_REQUIRES(lock_);
  // Unlinks `path` from its parent. The caller passes the node to destroy() (a subtree: after unlocking).
  std::unique_ptr<MemNode> detach(PathView path) RAGFS_REQUIRES(lock_);
  // Frees a detached subtree and subtracts it from the usage.
  void destroy(std::string_view name, std::unique_ptr<MemNode> node);
  // Moves `from` to `to` and returns the replaced node, if any. The caller has validated the paths.
  // Errors: full (the new name is longer).
  Result<std::unique_ptr<MemNode>> move_node(PathView from, PathView to) RAGFS_REQUIRES(lock_);
  // Replaces the content and updates time, version and usage. The caller has called check_capacity().
  void set_content(MemNode& node, MemContent content) RAGFS_REQUIRES(lock_);
  // Writes `data` at `start`. Errors: full, invalid_operation.
  Result<void> write_part(PathView path, MemNode& node, std::string_view data, uint64_t start) RAGFS_REQUIRES(lock_);
  // Fails with `full` if the growth would exceed a limit. Does not update the usage.
  Result<void> check_capacity(uint64_t old_bytes, uint64_t new_bytes, uint64_t new_entries, PathView path) const;
  void touch_node(MemNode& node) RAGFS_REQUIRES(lock_);

  const MemConfig config_;
  const Clock& clock_;
  std::atomic<uint64_t> used_bytes_{0};    // increased only under lock_; destroy() decreases it without the lock
  std::atomic<uint64_t> used_entries_{0};  // likewise
  mutable SharedMutex lock_;
  std::unique_ptr<MemNode> root_ RAGFS_GUARDED_BY(lock_);
  uint64_t last_version_ RAGFS_GUARDED_BY(lock_) = 0;
};

}  // namespace ragfs
