// S3FileSystem: tree, glob and grep. They list all keys of the subtree without a delimiter (a flat listing) and rebuild
// its directories in a KeyTree. That costs one request per 1,000 keys instead of one per directory.
//
// A flat listing may stop early: KeyTree::add() stores the whole page, but returns false once the tree holds
// kMaxKeysKept keys. Until finish() is called, a KeyTree returns only the directories whose keys have all arrived.
#include <algorithm>

#include "ragfs/backends/s3/key_tree.h"
#include "ragfs/backends/s3/read_ahead.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"
#include "ragfs/fs/walk.h"

namespace ragfs::s3 {

Result<void> S3FileSystem::load_tree(const Context& ctx, PathView root, size_t max_requests, KeyTree& tree) const {
  const Result<std::vector<std::string>> prefixes = keys_.prefixes(ctx, root);
  if (!prefixes) return std::unexpected(prefixes.error());
  for (const std::string& prefix : *prefixes) {
    size_t requests_left = max_requests;
    bool complete = true;
    const Result<void> listed = bucket_.list(ctx, prefix, /*by_directory=*/false, [&](ListingPage&& page) {
      const bool more = tree.add(page.objects) && --requests_left > 0;
      complete = more || page.next.empty();  // reaching a limit on the last page loses no keys
      return more;
    });
    // A policy may allow listings only with a delimiter. The directories are then listed one by one.
    if (!listed || !complete) return is_denied(listed) ? Result<void>() : listed;
  }
  tree.finish();
  return {};
}

// Returns a source that serves listings from `tree`, which is loaded on first use. It has no prefetch callback
// (DirectorySource::upcoming). The arguments must outlive the source.
DirectorySource S3FileSystem::flat_source(const Context& ctx, PathView root, std::optional<KeyTree>& tree) {
  const auto list = [this, &ctx, root, &tree](PathView dir) -> Result<std::vector<FileInfo>> {
    const Result<std::string> key = codec_.directory_key(dir);
    if (!key) return std::unexpected(key.error());
    if (!tree) {
      const Result<std::string> root_key = codec_.directory_key(root);
      if (!root_key) return std::unexpected(root_key.error());
      const Result<void> loaded = load_tree(ctx, root, SIZE_MAX, tree.emplace(codec_, *root_key));
      if (!loaded) return std::unexpected(loaded.error());
    }
    // The tree lacks a directory if the flat listing was denied, stopped before the directory's end, or had no key in
    // it. read_dir() then lists the directory or reports the error.
    const std::vector<FileInfo>* entries = tree->find(*key);
    return entries != nullptr ? *entries : read_dir(ctx, dir);
  };
  return {list, {}};
}

FlaggedResult<std::vector<DirectoryListing>> S3FileSystem::read_dirs_below(const Context& ctx, PathView path,
                                                                           size_t max_requests) {
  const Result<std::string> key = codec_.directory_key(path);
  if (!key) return std::unexpected(key.error());
  KeyTree tree(codec_, *key);
  if (Result<void> loaded = load_tree(ctx, path, max_requests, tree); !loaded) return std::unexpected(loaded.error());
  std::vector<DirectoryListing> listings;
  tree.extract([&](std::string_view relative_key, std::vector<FileInfo> entries) {
    if (std::optional<Path> dir = path_below(path, relative_key))
      listings.push_back({*std::move(dir), std::move(entries)});
  });
  return listings;
}

std::optional<Path> S3FileSystem::path_below(PathView root, std::string_view relative_key) const {
  Path path(root);
  while (!relative_key.empty()) {
    const size_t slash = relative_key.find('/');
    const std::optional<std::string> name = codec_.name(relative_key.substr(0, slash));
    if (!name) return std::nullopt;
    Result<Path> joined = Path::join(path, *name);
    if (!joined) return std::nullopt;
    path = *std::move(joined);
    relative_key.remove_prefix(slash + 1);
  }
  return path;
}

Result<std::vector<TreeEntry>> S3FileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  // For one level, a delimited listing is cheaper: it does not depend on the size of the subtree.
  if (options.level_limit && *options.level_limit <= 1) return FileSystem::tree(ctx, path, options);
  std::optional<KeyTree> tree;
  return walk_tree(ctx, path, options, flat_source(ctx, path, tree));
}

Result<GlobPage> S3FileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                    const GlobOptions& options) {
  const bool one_level = pattern.find('/') == std::string_view::npos && pattern.find("**") == std::string_view::npos;
  if (one_level || (options.level_limit && *options.level_limit <= 1)) {
    return FileSystem::glob(ctx, path, pattern, options);
  }
  std::optional<KeyTree> tree;
  return walk_glob(ctx, path, pattern, options, flat_source(ctx, path, tree));
}

Result<void> S3FileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) {
  const bool one_level = !options.recursive || (options.level_limit && *options.level_limit <= 1);
  std::optional<KeyTree> tree;
  GrepSource source;
  source.directories.list = [&](PathView dir) { return read_dir(ctx, dir); };
  if (!one_level) source.directories = flat_source(ctx, path, tree);
  std::optional<ReadAhead> read_ahead;
  Path last_planned;
  // Starts prefetching `first` and the next files, in the order in which the search reads them.
  const auto start_read_ahead = [&](PathView first) -> Result<void> {
    read_ahead.reset();
    const Result<std::vector<SearchedFile>> found = files_to_search(ctx, path, options, source, first);
    if (!found) return std::unexpected(found.error());
    last_planned = found->empty() ? Path(first) : found->back().path;
    std::vector<ReadAhead::File> files;
    for (const SearchedFile& file : *found) {
      if (const Result<std::string> key = codec_.file_key(file.path)) files.push_back({*key, file.size});
    }
    Result<RequestGroup> group = RequestGroup::begin(bucket_.endpoint(), ctx);
    if (!group) return std::unexpected(std::move(group.error()));
    read_ahead.emplace(bucket_, *std::move(group), std::move(files));
    return {};
  };
  source.read_unordered = [&](PathView file, uint64_t offset, uint64_t size) { return read(ctx, file, offset, size); };
  source.stat = [&](PathView file) { return stat(ctx, file); };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) -> Result<Bytes> {
    if (file == path) return read(ctx, file, offset, size);  // a single file
    if (!read_ahead || is_searched_before(last_planned, file)) {
      if (Result<void> started = start_read_ahead(file); !started) return std::unexpected(std::move(started.error()));
    }
    const Result<std::string> key = codec_.file_key(file);
    Result<Bytes> data = key ? read_ahead->read(*key, offset, size) : std::unexpected(key.error());
    const bool may_be_literal = !data && data.error().code == ErrorCode::not_found && codec_.is_escaped(file);
    return may_be_literal ? read(ctx, file, offset, size) : data;
  };
  return walk_grep(ctx, path, options, GrepStyle::everything(), source, sink);
}

}  // namespace ragfs::s3
