// Recursive grep on top of a WalkSource.
//
// With GrepOptions::filter, every backend searches the same files. Without it, the rules are upstream's. Unencrypted
// storage with the trait ripgrep_semantics skips hidden, ignored and binary files, and decodes UTF-16 that has a byte
// order mark. Other storage searches every file. Matches go to a sink as they are found. The search is depth-first, and
// visits each directory's entries in the bytewise order of their names.
// Thread safety: no shared state. A large search uses several threads, but calls the sinks only on the caller's.
#pragma once

#include <functional>

#include "ragfs/file_system.h"
#include "ragfs/fs/walk.h"

namespace ragfs {

// Lets the layers below encryption run a search, with their cache and batches. Files are then read whole.
struct GrepDecoder {
  std::function<Result<Bytes>(PathView, const Bytes& stored)> decode;  // may be called concurrently
  PathView unlisted;                                                   // a stored file that users do not see
};

// Implements FileSystem::grep(). Skips files that were removed after they were listed, and entries that are neither
// files nor directories.
// Errors: not_found (`root`); invalid_operation (`Invalid regex pattern: ...`, or the pattern or the ignore rules
// exhaust the SearchBudget of search_budget.h); timeout; those of the source.
Result<void> walk_grep(WalkSource& source, PathView root, const GrepOptions& options, const GrepSink& sink);

}  // namespace ragfs
