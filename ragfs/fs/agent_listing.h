// list_with_abstracts(): lists a directory tree together with the abstract (`.abstract.md`) of each subdirectory.
//
// Agents use it to get an overview of a tree. It makes batch calls, so a remote cache needs one round trip per batch
// of listings or abstracts instead of one per directory. Entries are in the order of FileSystem::tree(). The
// abstract of the listed directory itself is not included.
// Thread safety: no shared state; runs on the caller's thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

inline constexpr std::string_view kAbstractName = ".abstract.md";
inline constexpr std::string_view kOverviewName = ".overview.md";

struct AgentListingOptions {
  static constexpr uint64_t kMaxLevels = 64;

  uint64_t levels = 1;           // maximum depth; 1 = direct children; capped at kMaxLevels
  uint64_t node_limit = 10'000;  // maximum number of entries
  // Longer abstracts are truncated at a character boundary.
  uint64_t abstract_bytes = uint64_t{64} * 1024;
  bool show_hidden = false;  // include hidden files; hidden directories are always included
  // Limits the memory for all abstracts together, at the cost of one stat_many() per batch.
  std::optional<uint64_t> max_total_bytes;
  UnreadableSink on_unreadable;  // as in TreeOptions
};

struct AgentEntry {
  std::string path;      // absolute in the file system that was called
  std::string rel_path;  // relative to the directory
  FileInfo info;
  std::optional<Bytes> abstract;    // set for a directory that has an abstract
  std::optional<Error> error;       // set if the abstract could not be read, but not if it is missing
  bool abstract_truncated = false;  // the abstract is longer than abstract_bytes
};

// A subdirectory that is removed after its parent was listed counts as empty.
// Errors: those of read_dir(); timeout (checked between batches); too_large (max_total_bytes is exceeded).
Result<std::vector<AgentEntry>> list_with_abstracts(FileSystem& fs, const Context& ctx, PathView directory,
                                                    const AgentListingOptions& options = {});

}  // namespace ragfs
