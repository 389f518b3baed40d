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
  // Borrows `ctx` and `files`.
  NameChecker(const Context& ctx, FileSystem& files);

  // Whether the storage may confuse two spellings of a name, such as "notes" and "Notes". This is true for a local
  // directory. If it is false, find_alias() sends no request.
  bool may_have_aliases() const { return files_.traits().may_have_aliases(); }
  // Returns the shortest prefix of `path` whose lookup finds an entry with another spelling, or nullopt if there is no
  // such prefix. Errors: those of the storage.
  Result<std::optional<PathView>> find_alias(PathView path);
  // Returns the spelling that the disk has stored for `alias`, such as "Notes" for "notes". Returns nullopt unless the
  // two differ only in case.
  std::optional<Path> stored_path(PathView alias) const;
  // Waits for up to 1.5 s until lookups of `paths` no longer find removed entries of another spelling. With FUSE or
  // SMB, the kernel caches each spelling separately, so "notes" is still found for a while after "Notes" was removed.
  void wait_for_stale_aliases(std::span<const PathView> paths);
  // Clears the cache of names whose spelling was confirmed. Call this before each batch of changes, because an earlier
  // batch may have removed those entries.
  void forget();

 private:
  enum class Lookup : uint8_t { exact, alias, absent };

  Result<Lookup> look_up(PathView path);
  bool is_missing(PathView path) const;
  // Tests whether the disk ignores case, by looking up the mirror's own files with upper and lower case swapped.
  bool probe_ignores_case() const;
  // Returns true if the existing `path` is certainly stored with exactly this spelling. This test is cheaper than
  // listing the directory, but a result of false proves nothing.
  bool is_evidently_exact(PathView path) const;
  Result<bool> is_listed(PathView path);
  bool is_remembered(PathView path) const;
  void remember(PathView dir, std::string_view name);

  const Context& ctx_;
  FileSystem& files_;
  // Whether the disk was found to ignore case. Even if this is false, individual directories may ignore case.
  const bool ignores_case_;
  mutable Mutex mutex_;
  // The hashes of the paths that are known to be stored with exactly that spelling. The size of the set is limited.
  std::unordered_set<uint64_t> exact_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
