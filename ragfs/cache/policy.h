// MountPolicy: decides which paths of one mount may be cached, and how.
//
// The configuration gives prefixes and globs as absolute paths. The methods take paths relative to the mount.
// Thread-safety: immutable after construction.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/cache/format/key_space.h"
#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/fs/search/glob_pattern.h"
#include "ragfs/path.h"

namespace ragfs {

struct CachePolicyConfig {
  uint64_t max_file_size_bytes = 1 << 20;                  // larger files are cached in blocks, or not at all
  uint64_t max_listing_bytes = 8 << 20;                    // larger listings, by their encoded size, are never cached
  std::vector<std::string> cacheable_prefixes;             // only these subtrees are cached; empty = all
  std::vector<std::string> bypass_prefixes;                // these subtrees are never cached
  std::vector<std::string> bypass_globs;                   // absolute paths that match are never cached
  std::vector<std::string> permission_dependent_prefixes;  // subtrees with per-caller results; never cached
  // In these subtrees, only the result "not found" is cached, for any file name.
  std::vector<std::string> negative_only_prefixes;
  std::vector<std::string> no_prefetch_prefixes;
  // Files with these names are evicted last.
  std::vector<std::string> preferred_names = {".abstract.md", ".overview.md"};
  // For files with these names, the result "not found" is cached.
  std::vector<std::string> negative_names = {".abstract.md", ".overview.md"};
  // How long a "not found" result (a negative entry) is cached: 100 to 1,000 ms, or 0 to cache none.
  int64_t negative_ttl_ms = 0;

  // Errors: config, naming the field, its value and the allowed range.
  Result<void> validate() const;
};

// These two functions recognize the names of lock files (.path.ovlock, .exact.ovlock.*, *.lock, *.lck) and of control
// files (enqueue, size, ...). Such files are never cached.
bool is_lock_name(std::string_view name);
bool is_control_name(std::string_view name);

// The classification of a path. If several classes apply, the first one wins.
enum class CacheClass : uint8_t {
  bypass,                // lock and control files, configured prefixes and globs: never cached
  permission_dependent,  // the backend's result depends on the caller: never cached
  negative_only,         // only the result "not found" is cached
  cacheable,
};

enum class CacheOp : uint8_t { read, list, stat, write };  // `write` means a whole-file write

// What one call may do with the cache.
struct CacheDecision {
  CacheClass path_class = CacheClass::bypass;
  bool may_hit = false;         // may be served from the cache or join another caller's read
  bool may_fill = false;        // the call may store its result, if that has at most `max_bytes`
  uint64_t max_bytes = 0;       // the largest file content or encoded listing that may be stored
  bool preferred = false;       // the entry is evicted last
  bool may_prefetch = false;    // may trigger prefetches
  int64_t negative_ttl_ms = 0;  // lifetime of a negative entry; 0 = none is stored
};

class MountPolicy {
 public:
  // `config` must be valid; `mount_path` is where the backend is mounted.
  MountPolicy(const CachePolicyConfig& config, PathView mount_path);

  // True if `path` may not be cached as an object of this kind. The kind `file` stands for the content, the stat result
  // and the absence of the path. The other kinds mean that the caller uses the path as a directory. The kind matters
  // only for names that are reserved for control files, such as those of a message queue: a file named "messages" is
  // never cached, but a directory of that name may be.
  bool bypasses(PathView path, ObjectKind kind) const {
    return always_bypasses(path.name(), kind) || is_excluded(path);
  }
  // True if the configured prefixes or globs exclude `path` from the cache. This is the only part of bypasses() that a
  // hit needs, because the other files that bypass the cache, such as lock files, are never stored.
  bool is_excluded(PathView path) const { return has_rules_ && class_by_rules(path) != CacheClass::cacheable; }
  // Returns what the call may do according to the path rules. The caller must also apply the mount's own settings, for
  // example that its cache is off or that its backend is shared with other programs.
  CacheDecision cache_policy(PathView path, CacheOp op, const Context& ctx) const;
  // True if "not found" results are cached, and this mount has a subtree in which nothing else is cached.
  bool has_negative_only() const { return !negative_only_.empty() && config_.negative_ttl_ms != 0; }
  const CachePolicyConfig& config() const { return config_; }

 private:
  static bool always_bypasses(std::string_view name, ObjectKind kind);
  // Classifies `path` by the configured prefixes and globs only, and ignores special names such as those of lock files.
  CacheClass class_by_rules(PathView path) const;
  bool matches_glob(PathView path) const;
  CacheClass class_of(PathView path, ObjectKind kind) const;

  const CachePolicyConfig config_;
  const Path mount_path_;
  // The configured prefixes, made relative to the mount. The prefix "/" stands for the whole mount.
  std::vector<Path> cacheable_;
  std::vector<Path> bypass_;
  std::vector<Path> permission_dependent_;
  std::vector<Path> negative_only_;
  std::vector<Path> no_prefetch_;
  std::vector<GlobPattern> globs_;
  const bool has_rules_;  // declared last, because it is computed from the members above
};

}  // namespace ragfs
