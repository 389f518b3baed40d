// KvBackend (kvfs): an in-memory key-value store whose keys are paths. It is meant for small shared state; use memfs
// for trees of files.
//
// A key needs no parent: if only /a/b exists, /a is an implicit directory. A key may have both a value and children. It
// then reads as a file and can also be listed, but tree, glob and grep do not descend into it.
//
// Thread-safety: all methods may be called from any thread. One reader-writer lock guards the map. Reads return the
// stored buffer without copying.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/sync.h"

namespace ragfs {

class KvBackend final : public Backend {
 public:
  static constexpr uint64_t kDefaultCapacityBytes = 1ULL << 30;

  // `capacity_bytes`: total size of keys and values; writes beyond it fail with `full`.
  explicit KvBackend(uint64_t capacity_bytes = kDefaultCapacityBytes);

  // Creates a key with an empty value. Empty directories do not exist.
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  // Only checks the mode, because directories are implicit.
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition = {}) override;
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<FileStatus> stat(const Context& ctx, PathView path) override;
  // Also moves all keys below `from`. Errors: already_exists if any key is at or below `to`.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;

 private:
  struct Value {
    Bytes bytes;
    int64_t mtime_ns = 0;
    FileMeta meta() const;
    FileInfo info(std::string_view name) const;
  };
  using Values = std::map<std::string, Value, std::less<>>;

  // Returns the first key below `path`, or end().
  Values::const_iterator first_below(PathView path) const RAGFS_REQUIRES_SHARED(lock_);
  // Errors: not_found; is_a_directory if the path has children but no value.
  Result<Values::iterator> find(PathView path) RAGFS_REQUIRES_SHARED(lock_);
  // Creates or replaces the value and updates used_bytes_. Errors: full; is_a_directory for the root.
  Result<Values::iterator> put(PathView path, Bytes bytes) RAGFS_REQUIRES(lock_);
  // Removes one key, but not the keys below it, and updates used_bytes_.
  void erase(Values::const_iterator it) RAGFS_REQUIRES(lock_);

  const uint64_t capacity_bytes_;
  mutable SharedMutex lock_;
  Values values_ RAGFS_GUARDED_BY(lock_);  // by full path
  uint64_t used_bytes_ RAGFS_GUARDED_BY(lock_) = 0;
};

}  // namespace ragfs
