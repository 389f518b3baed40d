// Recursive grep on top of a source of listings and file contents.
//
// With GrepOptions::filter, every backend searches the same files. Without it, a backend passes the style that it has
// upstream. GrepStyle::everything() searches every file. GrepStyle::local(), which localfs uses, behaves like ripgrep:
// it skips hidden, ignored and binary files, and decodes UTF-16 that has a byte order mark. Matches go to a sink as
// they are found. The search is depth-first, and visits each directory's entries in the bytewise order of their names.
// Thread safety: no shared state.
#pragma once

#include <functional>
#include <optional>

#include "ragfs/file_system.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

struct GrepSource {
  DirectorySource directories;
  std::function<Result<FileInfo>(PathView)> stat;
  // Reads `size` bytes at `offset`; returns fewer only at the end of the file.
  std::function<Result<Bytes>(PathView, uint64_t offset, uint64_t size)> read;
  // Optional. Replaces `read` for ignore files, which are not read in the order of files_to_search().
  std::function<Result<Bytes>(PathView, uint64_t offset, uint64_t size)> read_unordered = {};
};

struct GrepStyle {
  bool skip_hidden = false;      // files and directories whose name starts with '.', below the root
  bool skip_binary = false;      // files that contain a NUL byte; see LineSearchOptions in line_search.h
  bool ignore_files = false;     // rules of .gitignore and .ignore at and below the root
  bool decode_bom = false;       // decode UTF-16 that has a byte order mark, and drop a UTF-8 mark
  bool skip_unreadable = false;  // skip unreadable files and directories even without GrepOptions::on_unreadable
  bool keep_summaries = false;   // skip_hidden does not apply to abstracts and overviews

  static GrepStyle everything() { return {}; }
  static GrepStyle local() {
    return {
        .skip_hidden = true, .skip_binary = true, .ignore_files = true, .decode_bom = true, .skip_unreadable = true};
  }
};

struct SearchedFile {
  Path path;
  uint64_t size = 0;  // bytes, according to the listing
};

// True if a search that has reached `file` is finished with `path`, which is a file or a directory.
bool is_searched_before(PathView path, PathView file);

// Returns the files that walk_grep() with GrepStyle::everything() would search, in order, for prefetching. It reads
// only ignore files. With `first`, the result starts at that file, and ends at a change of directory once it takes a
// few MiB of memory. Errors: those of walk_grep().
Result<std::vector<SearchedFile>> files_to_search(const Context& ctx, PathView root, const GrepOptions& options,
                                                  const GrepSource& source, std::optional<PathView> first = {});

// Implements FileSystem::grep(). Skips files that were removed after they were listed, and entries that are neither
// files nor directories. `style` applies only if `options` has no filter.
// Errors: not_found (`root`); invalid_operation (`Invalid regex pattern: ...`, or the pattern or the ignore rules
// exhaust the SearchBudget of search_budget.h); timeout; those of the source.
Result<void> walk_grep(const Context& ctx, PathView root, const GrepOptions& options, const GrepStyle& style,
                       const GrepSource& source, const GrepSink& sink);

}  // namespace ragfs
