// Paginated glob on top of a WalkSource. See glob_pattern.h for the pattern syntax.
//
// Entries are ordered by the components of rel_path. A continuation token is "<SHA-256 of the query>:<rel_path of the
// page's last entry>", both in hex. Tokens therefore stay valid across restarts, and an entry that exists during all
// calls appears exactly once.
// Thread safety: no shared state.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "ragfs/file_system.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

// Implements FileSystem::glob(). Does not list directories that cannot contain a match.
// Errors: invalid_operation (`empty glob pattern`, `invalid glob pattern: ...`, `page_size must be positive`),
// those of parse_glob_token(), and those of walk().
Result<GlobPage> walk_glob(WalkSource& source, PathView root, std::string_view pattern, const GlobOptions& options);

// The query that a continuation token belongs to.
struct GlobScope {
  std::string_view path;
  std::string_view pattern;
  bool show_hidden = false;
  std::optional<uint64_t> level_limit;
};

std::string make_glob_token(const GlobScope& scope, std::string_view last_rel_path);

// Returns the rel_path of the previous page's last entry.
// Errors: invalid_operation (`empty continuation token`, `invalid continuation token`, `continuation token scope
// mismatch`).
Result<std::string> parse_glob_token(const GlobScope& scope, std::string_view token);

}  // namespace ragfs
