// tree, glob and grep of an s3fs over flat listings: requests by the number of pages, not of directories.
#include <algorithm>

#include "ragfs/backends/s3/key_tree.h"
#include "ragfs/backends/s3/read_ahead.h"
#include "ragfs/backends/s3/s3_file_system.h"
#include "ragfs/fs/glob.h"
#include "ragfs/fs/grep.h"
#include "ragfs/fs/walk.h"

namespace ragfs::s3 {

// Listings out of `tree`, which is filled when the first one is asked for.
DirectorySource S3FileSystem::flat_source(const Context& ctx, PathView root, std::optional<KeyTree>& tree) {
  const auto list = [this, &ctx, root, &tree](PathView dir) -> Result<std::vector<FileInfo>> {
    const Result<std::string> key = codec_.directory_key(dir);
    if (!key) return std::unexpected(key.error());
    if (!tree) {
      const Result<std::string> root_key = codec_.directory_key(root);
      if (!root_key) return std::unexpected(root_key.error());
      tree.emplace(codec_, *root_key);
      bool whole = true;
      const Result<void> listed =
          bucket_.list(ctx, *root_key, false, [&](ListingPage&& page) { return whole = tree->add(page.objects); });
      if (!listed) return std::unexpected(listed.error());
      if (whole) tree->finish();
    }
    const std::vector<FileInfo>* known = tree->find(*key);
    return known != nullptr ? *known : read_dir(ctx, dir);
  };
  return {list, {}};
}

FlaggedResult<std::vector<DirectoryListing>> S3FileSystem::read_dirs_below(const Context& ctx, PathView path,
                                                                           size_t max_requests) {
  const Result<std::string> key = codec_.directory_key(path);
  if (!key) return std::unexpected(key.error());
  KeyTree tree(codec_, *key);
  size_t left = max_requests;
  bool whole = true;
  const Result<void> listed = bucket_.list(ctx, *key, false, [&](ListingPage&& page) {
    const bool wanted = tree.add(page.objects) && --left > 0;
    whole = wanted || page.next.empty();
    return wanted;
  });
  if (!listed) return std::unexpected(listed.error());
  if (whole) tree.finish();
  std::vector<DirectoryListing> found;
  tree.for_each([&](std::string_view below, const std::vector<FileInfo>& entries) {
    if (std::optional<Path> at = path_below(path, below)) found.push_back({*std::move(at), entries});
  });
  return found;
}

// Where the directory with the key `below`, without the root's, is; nothing where no path leads to it.
std::optional<Path> S3FileSystem::path_below(PathView root, std::string_view below) const {
  Path path(root);
  while (!below.empty()) {
    const size_t slash = below.find('/');
    const std::optional<std::string> name = codec_.name(below.substr(0, slash));
    if (!name) return std::nullopt;
    Result<Path> joined = Path::join(path, *name);
    if (!joined) return std::nullopt;
    path = *std::move(joined);
    below.remove_prefix(slash + 1);
  }
  return path;
}

Result<std::vector<TreeEntry>> S3FileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  // One level is one listing by directory, however much lies below.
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
  DirectorySource directories{[&](PathView dir) { return read_dir(ctx, dir); }, {}};
  if (!one_level) directories = flat_source(ctx, path, tree);
  std::optional<ReadAhead> ahead;
  // The files in the order in which the search will ask for them.
  const auto plan = [&]() -> Result<void> {
    const Result<std::vector<SearchedFile>> found = files_to_search(ctx, path, options, directories);
    if (!found) return std::unexpected(found.error());
    std::vector<ReadAhead::File> files;
    for (const SearchedFile& file : *found) {
      if (const Result<std::string> key = codec_.file_key(file.path)) files.push_back({*key, file.size});
    }
    Result<ObjectCalls> calls = ObjectCalls::begin(bucket_.endpoint(), ctx);
    if (!calls) return std::unexpected(std::move(calls.error()));
    ahead.emplace(bucket_, *std::move(calls), std::move(files));
    return {};
  };
  GrepSource source;
  source.directories = directories;
  source.stat = [&](PathView file) { return stat(ctx, file); };
  source.read = [&](PathView file, uint64_t offset, uint64_t size) -> Result<Bytes> {
    if (file == path) return read(ctx, file, offset, size);  // a single file
    if (!ahead) {
      if (Result<void> planned = plan(); !planned) return std::unexpected(std::move(planned.error()));
    }
    const Result<std::string> key = codec_.file_key(file);
    return key ? ahead->read(*key, offset, size) : std::unexpected(key.error());
  };
  return walk_grep(ctx, path, options, GrepStyle::everything(), source, sink);
}

}  // namespace ragfs::s3
