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

  // Verifies everything at and below `path`, and adds to `report`.
  // Errors: not_found, timeout (the report is partial), those of WritePath::invalidate().
  // With `after`, it makes one step of about a second, which begins after that path; "/" begins the first one.
  Result<void> verify(const Context& ctx, PathView path, VerifyReport& report, std::optional<PathView> after = {});

 private:
  struct Entry {
    Path path;
    ObjectKind kind;
  };

  Result<void> verify_subtree(const Context& ctx, PathView path, VerifyReport& report, std::optional<PathView> after);
  // Verifies the entries concurrently, and invalidates the directories of those that differ.
  Result<void> verify_batch(const Context& ctx, const std::vector<Entry>& entries, VerifyReport& report);
  // False if the entry differs from the backend.
  bool verify_entry(const Context& ctx, PathView path, ObjectKind kind, VerifyReport& report);
  // The payload that a fill would store now.
  Result<std::string> read_backend(const Context& ctx, PathView path, ObjectKind kind);

  MountCacheState& mount_;
  CacheReader& reader_;
  WritePath& writes_;
};

}  // namespace ragfs
