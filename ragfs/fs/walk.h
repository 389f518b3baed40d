// The depth-first directory walk that tree, glob and grep are built on.
//
// It gets its listings from a DirectorySource, so a backend, the cache and a view over mounts all give the same
// results. The visitor must not modify the tree.
// Thread safety: no shared state; a walk runs on the caller's thread.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/file_system.h"
#include "ragfs/path.h"

namespace ragfs {

struct DirectorySource {
  // Returns the direct children of a directory, in any order. Errors: as FileSystem::read_dir().
  std::function<Result<std::vector<FileInfo>>(PathView)> list;
  // Optional. Receives the directories that will be listed soon, in order, so that the source can prefetch them in one
  // request. The paths are borrowed for the call.
  std::function<void(std::span<const Path>)> upcoming;
};

enum class WalkOrder : uint8_t {
  directories_first,  // the order of listings (sort_entries)
  by_name,            // bytewise by name, so that the whole walk is ordered by path components
};

// An entry of the walk. Valid only during the callback that receives it.
struct WalkItem {
  PathView path;              // absolute in the walked file system
  std::string_view rel_path;  // relative to the root, without a leading '/'
  uint64_t depth = 0;         // 1 = direct child of the root
  const FileInfo* info = nullptr;
};

struct WalkRules {
  WalkOrder order = WalkOrder::by_name;
  std::optional<uint64_t> level_limit;  // maximum depth; 0 visits nothing
  // Optional. Returns whether to descend into a directory. If DirectorySource::upcoming is set, it is called twice for
  // an item: to select the directories to prefetch, and before descending. Both calls must give the same result.
  std::function<bool(const WalkItem&)> enter;
  UnreadableSink on_unreadable;  // as in TreeOptions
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
Result<void> walk(const Context& ctx, PathView root, const WalkRules& rules, const DirectorySource& source,
                  const WalkVisitor& visit);

// Implements FileSystem::tree().
Result<std::vector<TreeEntry>> walk_tree(const Context& ctx, PathView root, const TreeOptions& options,
                                         const DirectorySource& source);

}  // namespace ragfs
