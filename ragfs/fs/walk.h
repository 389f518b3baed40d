// The depth-first directory walk that tree, glob and grep are built on.
//
// It gets its listings from a WalkSource, so a backend, the cache and a view over mounts all give the same
// results. The visitor must not modify the tree.
// Thread safety: no shared state; a walk runs on the caller's thread.
#pragma once

#include <functional>
#include <optional>
#include <string_view>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/walk_source.h"
#include "ragfs/path.h"

namespace ragfs {

enum class WalkOrder : uint8_t {
  directories_first,  // the order of listings (sort_entries)
  by_name,            // bytewise by name, so that the whole walk is ordered by path components
};

// The order of paths under WalkOrder::by_name: bytewise, except that '/' is the smallest byte.
bool is_walked_before(std::string_view a, std::string_view b);

// An entry of the walk. Valid only during the callback that receives it.
struct WalkItem {
  PathView path;              // absolute in the walked file system
  std::string_view rel_path;  // relative to the root, without a leading '/'
  uint64_t depth = 0;         // 1 = direct child of the root
  const FileInfo* info = nullptr;
};

struct WalkRules {
  WalkOrder order = WalkOrder::by_name;
  std::optional<uint64_t> level_limit;   // maximum depth; 0 visits nothing
  WalkReach reach = WalkReach::unknown;  // within `level_limit`
  // Optional. Returns whether to descend into a directory. It may be called repeatedly for an item: to select the
  // directories to prefetch, and before descending. All calls must give the same result.
  std::function<bool(const WalkItem&)> enter;
  // Optional. Receives each listing before its entries are visited. An error counts as that of the listing.
  std::function<Result<void>(PathView dir, const std::vector<FileInfo>&)> on_listing;
  UnreadableSink on_unreadable;     // as in TreeOptions
  bool may_end_early = false;       // the visitor has a limit on its results
  SiblingOrder sibling_order = {};  // as in TreeOptions
};

// Returns false to end the walk successfully. An error ends the walk with that error.
using WalkVisitor = std::function<Result<bool>(const WalkItem&)>;

// Returns true if a walk continues after `error` at `path`, which requires that `sink` is set and that the error is
// permission_denied with an errno. In that case, passes `path` to `sink`. A denial without an errno concerns all files.
bool skip_unreadable(const UnreadableSink& sink, PathView path, const Error& error);

// Visits all descendants of `root` in pre-order, except internal files such as lock files (is_internal_name()). A
// subdirectory that is removed after its parent was listed counts as empty, and so does one that is reported to
// `on_unreadable`. Any other listing error ends the walk.
// Errors: those of the source and the visitor; timeout.
Result<void> walk(WalkSource& source, PathView root, const WalkRules& rules, const WalkVisitor& visit);

// Implements FileSystem::tree().
Result<std::vector<TreeEntry>> walk_tree(WalkSource& source, PathView root, const TreeOptions& options);

}  // namespace ragfs
