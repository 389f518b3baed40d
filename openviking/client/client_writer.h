// ClientWriter: the mutations of the Python module, with the automatic locks and the errors of upstream RAGFS.
//
// An automatic lock is a path lock that a mutation takes for its own duration, unless the caller passes a lock set.
// write, create, touch and rename create missing parent directories unless automatic locks are disabled. Upstream does
// this as a side effect of locking.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/client_locks.h"
#include "openviking/client/path_resolver.h"
#include "ragfs/fs/agent_context.h"

namespace ragfs::openviking {

// The result of write_context() for one file: the number of bytes written, or the error.
struct WrittenPart {
  std::string path;
  ClientResult<uint64_t> bytes;
};

class ClientWriter {
 public:
  ClientWriter(MountTable& table, PathLocks& path_locks, ClientLocks& locks)
      : table_(table), resolver_(table), path_locks_(path_locks), locks_(locks) {}

  ClientResult<uint64_t> write(const Context& ctx, std::string_view path, std::string_view data);
  // The file must exist.
  ClientResult<uint64_t> append(const Context& ctx, std::string_view path, std::string_view data);
  ClientResult<void> create(const Context& ctx, std::string_view path);
  ClientResult<void> touch(const Context& ctx, std::string_view path);
  ClientResult<void> mkdir(const Context& ctx, std::string_view path, uint32_t mode);
  ClientResult<void> ensure_parent_dirs(const Context& ctx, std::string_view path, uint32_t mode);
  ClientResult<void> remove(const Context& ctx, std::string_view path, bool recursive);
  ClientResult<void> rename(const Context& ctx, std::string_view from, std::string_view to);
  enum class Copy : uint8_t { done, skipped_across_mounts };
  ClientResult<Copy> copy_within_mount(const Context& ctx, std::string_view from, std::string_view to);
  ClientResult<void> chmod(const Context& ctx, std::string_view path, uint32_t mode);
  // Writes the content file, abstract and overview of the directory `path` under one batch of locks.
  ClientResult<std::vector<WrittenPart>> write_context(const Context& ctx, std::string_view path,
                                                       const ContextFiles& files);

 private:
  // Runs `operation`. If a parent is missing, creates it and runs `operation` again.
  template <typename Operation>
  auto with_parents(const Context& ctx, const ResolvedPath& location, const Operation& operation);
  ClientResult<void> rename_locked(const Context& ctx, LockManager::Hold& guard, const ResolvedPath& source,
                                   const ResolvedPath& target, bool has_source);
  ClientResult<void> lock_and_touch(const Context& ctx, const ResolvedPath& location);

  MountTable& table_;
  const PathResolver resolver_;
  PathLocks& path_locks_;
  ClientLocks& locks_;
};

}  // namespace ragfs::openviking
