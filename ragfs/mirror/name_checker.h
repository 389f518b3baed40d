// NameChecker: finds out whether a lookup reaches an entry that has another name.
//
// A disk may ignore case, Unicode normalization or trailing dots, and may have short names. On exFAT, stat("notes")
// finds "Notes". Such a name is an *alias*. Only a listing shows the stored name.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <unordered_set>

#include "ragfs/base/sync.h"
#include "ragfs/file_system.h"

namespace ragfs {

class NameChecker {
 public:
  // Borrows both.
  NameChecker(const Context& ctx, FileSystem& files);

  // True for a directory of the host, which may be on any disk. Otherwise, find_alias() sends no request.
  bool may_have_aliases() const { return files_.traits().may_have_aliases(); }
  // Returns the shortest prefix of `path` that is an alias. Errors: those of the storage.
  Result<std::optional<PathView>> find_alias(PathView path);
  // Returns the stored path of an alias, if the two differ only in case.
  std::optional<Path> stored_path(PathView alias) const;
  // The kernel caches each spelling on its own, so with FUSE or SMB an alias outlives the removal of its entry.
  // Waits a little for such aliases among `paths` to disappear.
  void wait_for_stale_aliases(std::span<const PathView> paths);
  // Drops the remembered names. Call it before each batch, because an earlier one may have removed them.
  void forget();

 private:
  enum class Lookup : uint8_t { exact, alias, absent };

  Result<Lookup> look_up(PathView path);
  bool is_missing(PathView path) const;
  // Whether a file of the mirror is found with its case swapped.
  bool probe_ignores_case() const;
  // A cheaper proof than a listing, for a path that exists.
  bool is_evidently_exact(PathView path) const;
  Result<bool> is_listed(PathView path);
  bool is_remembered(PathView path) const;
  void remember(PathView dir, std::string_view name);

  const Context& ctx_;
  FileSystem& files_;
  const bool ignores_case_;  // if false, single directories still may
  mutable Mutex mutex_;
  std::unordered_set<uint64_t> exact_ RAGFS_GUARDED_BY(mutex_);  // hashes of paths; bounded
};

}  // namespace ragfs
