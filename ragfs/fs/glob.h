// Paginated glob on top of a DirectorySource. See glob_pattern.h for the pattern syntax.
//
// Entries are ordered by the components of rel_path. A continuation token is "<SHA-256 of the query, in hex>:<offset>",
// where the offset is the number of entries already returned. Tokens therefore stay valid across restarts. A page
// repeats or skips entries only if files were created or removed since the previous page.
// Thread safety: no shared state.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "ragfs/file_system.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

// Implements FileSystem::glob(). Does not list directories that cannot contain a match.
// Errors: invalid_operation (`empty glob pattern`, `invalid glob pattern: ...`, `page_size must be positive`,
// `continuation token out of range`), those of parse_glob_token(), and those of walk().
Result<GlobPage> walk_glob(const Context& ctx, PathView root, std::string_view pattern, const GlobOptions& options,
                           const DirectorySource& source);

// The query that a continuation token belongs to.
struct GlobScope {
  std::string_view path;
  std::string_view pattern;
  bool show_hidden = false;
  std::optional<uint64_t> level_limit;
};

std::string make_glob_token(const GlobScope& scope, uint64_t offset);

// Returns the token's offset.
// Errors: invalid_operation (`empty continuation token`, `invalid continuation token`, `continuation token scope
// mismatch`).
Result<uint64_t> parse_glob_token(const GlobScope& scope, std::string_view token);

}  // namespace ragfs
