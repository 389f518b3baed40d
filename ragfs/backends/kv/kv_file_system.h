// KvFileSystem (kvfs): names with values, in the memory of this process, gone with the object.
//
// For: small shared state that has a path. A name needs no parent: /a/b may be there without /a, which then is a
// directory because something is below it. A name may have a value and others below it: it reads as a file and can be
// listed all the same; walks (tree, glob, grep) do not go below it. Not for: trees of files (memfs is).
//
// Thread-safety: all methods may be called from any thread. One lock guards the map, shared for reads; values are
// handed out without a copy.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"

namespace ragfs {

struct KvConfig {
  uint64_t capacity_bytes = 1ULL << 30;  // of all names and values together; a write past it fails with `full`

  // Errors: config.
  Result<void> validate() const;
};

class KvFileSystem final : public FileSystem {
 public:
  static Result<std::unique_ptr<KvFileSystem>> open(const KvConfig& config);

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  // A name with an empty value, as create(): there are no empty directories.
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  // Nothing to do.
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  // Checks that the name is there; there are no modes.
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  // With all names below it. Errors: already_exists when anything is at or below `to`.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;

 private:
  struct Value {
    Bytes bytes;
    int64_t mtime_ns = 0;
    FileMeta meta() const;
  };
  using Values = std::map<std::string, Value, std::less<>>;

  explicit KvFileSystem(const KvConfig& config);
  // The first name below `path`; end() when there is none.
  Values::const_iterator first_below(PathView path) const RAGFS_REQUIRES_SHARED(lock_);
  // Errors: not_found, is_a_directory (it has no value, only names below it).
  Result<Values::iterator> find(PathView path) RAGFS_REQUIRES_SHARED(lock_);
  Result<Values::iterator> put(PathView path, Bytes bytes) RAGFS_REQUIRES(lock_);
  void erase(Values::const_iterator at) RAGFS_REQUIRES(lock_);

  const KvConfig config_;
  const FileSystemTraits traits_;
  mutable SharedMutex lock_;
  Values values_ RAGFS_GUARDED_BY(lock_);  // by the whole path
  uint64_t used_bytes_ RAGFS_GUARDED_BY(lock_) = 0;
};

}  // namespace ragfs
