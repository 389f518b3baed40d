// Verifier: compares the cached entries of one mount with the backend and invalidates those that differ.
//
// It serves `ragfs cache verify`.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/scan/verify_report.h"

namespace ragfs {

class WritePath;

class Verifier {
 public:
  Verifier(MountCacheState& mount, CacheReader& reader, WritePath& writes)
      : mount_(mount), reader_(reader), writes_(writes) {}

  // Verifies all cached entries at and below `path`, and adds the counts to `report`.
  // With `after`, it does only one step of about a second, which continues after that path. Pass "/" for the first
  // step, and then VerifyReport::next until that is empty.
  // Errors: not_found, timeout (the report is partial), and those of WritePath::invalidate().
  Result<void> verify(const Context& ctx, PathView path, VerifyReport& report, std::optional<PathView> after = {});

 private:
  struct Entry {
    Path path;
    ObjectKind kind;
  };

  Result<void> verify_subtree(const Context& ctx, PathView path, VerifyReport& report, std::optional<PathView> after);
  // Compares the cached entries with the backend, several at a time. If a file differs, invalidates the subtree of its
  // parent directory. If a listing differs, invalidates the subtree of the listed directory.
  Result<void> verify_batch(const Context& ctx, const std::vector<Entry>& entries, VerifyReport& report);
  // Compares the cached entry of `path`, if there is one, with the backend. Returns false if they differ.
  bool verify_entry(const Context& ctx, PathView path, ObjectKind kind, VerifyReport& report);
  // Reads the file or listing from the backend, and returns the payload that a fill would store now.
  Result<std::string> read_backend(const Context& ctx, PathView path, ObjectKind kind);

  MountCacheState& mount_;
  CacheReader& reader_;
  WritePath& writes_;
};

}  // namespace ragfs
