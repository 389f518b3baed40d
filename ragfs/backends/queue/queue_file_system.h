// QueueFileSystem (queuefs): exposes the queues of a QueueStore as directories of control files.
//
// mkdir creates a queue. A queue is operated by writing to `enqueue`, `ack` or `clear`, and by reading `dequeue`,
// `peek`, `size`, `status` or `messages`. Queue names may be nested ("logs/errors"). Reads can have side effects, so
// the traits set `control` and the mount is never cached.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backends/queue/queue_store.h"
#include "ragfs/file_system.h"

namespace ragfs {

class QueueFileSystem final : public FileSystem {
 public:
  // Errors: config; io when the database cannot be opened.
  static Result<std::unique_ptr<QueueFileSystem>> open(const QueueConfig& config);
  // `durability` is the guarantee that `store` provides.
  explicit QueueFileSystem(std::unique_ptr<QueueStore> store, Durability durability = Durability::none);

  const FileSystemTraits& traits() const override { return traits_; }
  // Does nothing for a control file, and fails for any other path. touch() is the same.
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  // Creates the queue that the parent of `path` names, if it is missing.
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  // Always fails with invalid_operation. Use remove_all() to delete a queue.
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  // Errors: invalid_operation for the root.
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  // Ignores `offset` and `size`: a control file is always read in full.
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  // truncate(), chmod() and rename() are not supported and always fail.
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  // Reports no matches, because reading control files could dequeue messages.
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  const FileSystemTraits traits_;
  const std::unique_ptr<QueueStore> store_;
};

}  // namespace ragfs
