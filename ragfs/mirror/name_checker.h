// NameChecker: detects whether looking up a name finds an entry that is stored under a different name.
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

  // True for a local directory, because its disk may have any of these rules. If false, find_alias() sends no request.
  bool may_have_aliases() const { return files_.traits().may_have_aliases(); }
  // Returns the shortest prefix of `path` that is an alias. Errors: those of the storage.
  Result<std::optional<PathView>> find_alias(PathView path);
  // Returns the stored path of an alias, if the two differ only in case.
  std::optional<Path> stored_path(PathView alias) const;
  // Waits for up to 1.5 s until the stale aliases among `paths` have disappeared. With FUSE or SMB, the kernel caches
  // the lookup of each spelling separately, so an alias is still found for a while after its entry was removed.
  void wait_for_stale_aliases(std::span<const PathView> paths);
  // Forgets which names were found to be stored exactly. Call this before each batch, because an earlier batch may have
  // removed those entries.
  void forget();

 private:
  enum class Lookup : uint8_t { exact, alias, absent };

  Result<Lookup> look_up(PathView path);
  bool is_missing(PathView path) const;
  // Tests whether the disk ignores case, by looking up the mirror's own files with upper and lower case swapped.
  bool probe_ignores_case() const;
  // Returns true if the existing `path` is certainly not an alias. This test is cheaper than listing the directory, but
  // a result of false proves nothing.
  bool is_evidently_exact(PathView path) const;
  Result<bool> is_listed(PathView path);
  bool is_remembered(PathView path) const;
  void remember(PathView dir, std::string_view name);

  const Context& ctx_;
  FileSystem& files_;
  const bool ignores_case_;  // even if this is false, individual directories may ignore case
  mutable Mutex mutex_;
  std::unordered_set<uint64_t> exact_ RAGFS_GUARDED_BY(mutex_);  // hashes of paths that are not aliases; bounded
};

}  // namespace ragfs
