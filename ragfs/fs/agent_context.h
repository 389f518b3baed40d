// write_context(): writes the files that make up one context directory: its content, abstract and overview.
//
// It makes one write_many() call, so a cache stores the values with one atomic put if the provider supports that, and
// invalidates the directory's listing once. The backend writes are not atomic as a group, so readers may see some files
// before the others.
// Thread safety: no shared state; runs on the caller's thread.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/fs/agent_listing.h"

namespace ragfs {

// The files to write. Unset members are skipped. The views are borrowed for the call.
struct ContextFiles {
  std::string_view content_name = "content.md";
  std::optional<std::string_view> content;
  std::optional<std::string_view> abstract;
  std::optional<std::string_view> overview;
};

struct WrittenFile {
  Path path;
  Result<WriteResult> result;
};

// Creates `directory` and its missing ancestors, then writes the given files, content first. Returns one result per
// file; a failure does not stop the other files.
// Errors, before any file is written: those of ensure_parent_dirs(); invalid_path (content_name); invalid_operation (no
// file is given, or content_name equals the name of another given file).
Result<std::vector<WrittenFile>> write_context(FileSystem& fs, const Context& ctx, PathView directory,
                                               const ContextFiles& files);

}  // namespace ragfs
