// ClientReader: the reads, listings and searches of the Python module, with the results and errors of upstream RAGFS.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/global_ignore.h"
#include "openviking/client/path_resolver.h"
#include "ragfs/fs/agent_context.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::openviking {

enum class SortBy : uint8_t { none, name, mtime };

struct ListOptions {
  uint64_t offset = 0;  // number of entries to skip, after sorting
  std::optional<uint64_t> limit;
  SortBy sort_by = SortBy::none;
  bool descending = false;
};

struct TreeQuery {
  TreeOptions options;
  uint64_t offset = 0;  // number of entries to skip, after sorting and filtering; options.node_limit applies last
  SortBy sort_by = SortBy::none;
  bool descending = false;
  bool directories_only = false;
};

struct FileMatches {
  std::vector<GrepMatch> matches;  // GrepMatch::file is the path as the caller wrote it
  uint64_t files_scanned = 0;      // includes the skipped files, but not those after the limit was reached
};

class ClientReader {
 public:
  // `is_openviking`: Options::is_openviking.
  ClientReader(const Instance& instance, bool is_openviking)
      : instance_(instance), table_(instance.table()), resolver_(table_), is_openviking_(is_openviking) {}

  // The try_ methods are served only from this process's memory and never block, so the caller may hold the GIL.
  // If one returns nullopt or false, the caller must use the blocking method, which also reports any error.
  std::optional<Bytes> try_read(const Context& ctx, std::string_view path, uint64_t offset, uint64_t size);
  std::optional<FileInfo> try_stat(const Context& ctx, std::string_view path);
  // Also returns nullopt if the directory has more than `max_entries` entries, whatever options.limit is.
  std::optional<std::vector<FileInfo>> try_list(const Context& ctx, std::string_view path, const ListOptions& options,
                                                size_t max_entries);
  // Passes the entries of tree() to `sink`. If try_tree() returns false, discard what `sink` has received.
  bool try_tree(const Context& ctx, std::string_view path, const TreeQuery& query, const TreeSink& sink);
  // After one of the above has failed: the error of the blocking method, if the path is known not to exist.
  std::optional<ClientError> try_not_found(const Context& ctx, std::string_view path, ReadCall call);

  ClientResult<Bytes> read(const Context& ctx, std::string_view path, uint64_t offset, uint64_t size);
  // A whole file together with its version.
  ClientResult<FileContent> read_file(const Context& ctx, std::string_view path);
  bool has_content_versions(std::string_view path) const;
  ClientResult<FileInfo> stat(const Context& ctx, std::string_view path);
  // stat() for a caller that will compare modification times to detect a later write. If a write could still get the
  // same time in whole milliseconds, waits until that is no longer possible: for up to a second in S3.
  ClientResult<FileInfo> stat_for_version(const Context& ctx, std::string_view path);
  ClientResult<std::vector<FileInfo>> list(const Context& ctx, std::string_view path, const ListOptions& options);
  ClientResult<std::vector<TreeEntry>> tree(const Context& ctx, std::string_view path, const TreeQuery& query);
  // `has_token`: the caller passed a continuation token. An empty one is then an error instead of the first page.
  ClientResult<GlobPage> glob(const Context& ctx, std::string_view path, std::string_view pattern,
                              const GlobOptions& options, bool has_token);
  ClientResult<std::vector<GrepMatch>> grep(const Context& ctx, std::string_view path, GrepOptions options);
  // Searches `paths` in their order. Skips internal files, and the paths that GrepOptions::files skips.
  ClientResult<FileMatches> grep_files(const Context& ctx, std::span<const std::string> paths, GrepOptions options);

  // One result per path, the same as from read() or stat().
  std::vector<ClientResult<Bytes>> read_many(const Context& ctx, std::span<const std::string> paths);
  std::vector<ClientResult<FileInfo>> stat_many(const Context& ctx, std::span<const std::string> paths);
  // Lists a directory together with the abstracts of its subdirectories (agent_listing.h).
  ClientResult<std::vector<AgentEntry>> list_with_abstracts(const Context& ctx, std::string_view path,
                                                            const AgentListingOptions& options);

 private:
  // Fills in `location`. Returns false if caching is off, or if `path` is invalid or on a control backend.
  bool resolve_cached(std::string_view path, ClientOp op, ResolvedPath& location);
  // For a path that is not plain, such as one that ends with a non-ASCII character.
  std::optional<Bytes> try_read_resolved(const Context& ctx, std::string_view path);
  // Whether a directory that does not exist has an empty listing, instead of an error.
  bool lists_missing_as_empty(const ResolvedPath& location) const;
  // Returns the error of a failed listing, or nothing if the listing counts as empty.
  ClientResult<void> check_failed_listing(const Context& ctx, const Error& error, const ResolvedPath& location);
  // Makes `info`, the entry of `path` in a listing, describe the target of a symlink. Returns false if there is none.
  bool follow_link(const Context& ctx, PathView path, FileInfo& info);
  // Applies the settings of a local directory that select the files of a grep. `ignore` must outlive `options`.
  Result<void> add_ignore_rules(const ResolvedPath& location, GlobalIgnore& ignore, GrepOptions& options) const;
  // Resolves `paths` and passes the valid ones to `batch`, which returns a Result<T> for each.
  template <typename T, typename Batch>
  std::vector<ClientResult<T>> run_batch(std::span<const std::string> paths, ClientOp op, const Batch& batch);

  const Instance& instance_;
  MountTable& table_;
  const PathResolver resolver_;
  const bool is_openviking_;
  const GlobalIgnoreFile global_ignore_;
};

}  // namespace ragfs::openviking
