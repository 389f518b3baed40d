// QueueBackend (queuefs): exposes the queues of a QueueStore as directories of control files.
//
// mkdir creates a queue. A queue is operated by writing to `enqueue`, `ack` or `clear`, and by reading `dequeue`,
// `peek`, `size`, `status` or `messages`. Queue names may be nested ("logs/errors"). Reads can have side effects, so
// the traits set `control` and the mount is never cached.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backend.h"
#include "ragfs/backends/queue/queue_store.h"

namespace ragfs {

class QueueBackend final : public Backend {
 public:
  // Errors: config; io when the database cannot be opened.
  static Result<std::unique_ptr<QueueBackend>> open(const QueueConfig& config);
  // `durability` is the guarantee that `store` provides.
  explicit QueueBackend(std::unique_ptr<QueueStore> store, Durability durability = Durability::none);

  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  // Creates the queue that the parent of `path` names, if it is missing.
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  // Always fails with invalid_operation. Use remove_all() to delete a queue.
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  // Errors: invalid_operation for the root.
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  // Ignores `range`: a control file is always read in full.
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  // Touching a control file does nothing. Every other change fails, and so does rename().
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileStatus> stat(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;
  Result<void> health(Deadline deadline) override;

 private:
  Result<Bytes> read_control_file(const Context& ctx, PathView path);

  const std::unique_ptr<QueueStore> store_;
};

}  // namespace ragfs
