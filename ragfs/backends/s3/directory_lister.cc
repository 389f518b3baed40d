#include "ragfs/backends/s3/directory_lister.h"

#include <algorithm>

#include "ragfs/backends/s3/hierarchy.h"
#include "ragfs/backends/s3/key_tree.h"

namespace ragfs::s3 {

Result<bool> DirectoryLister::list_prefix(const Context& ctx, const std::string& prefix,
                                          ListingBuilder& entries) const {
  constexpr size_t kEntriesPerProbe = 16;  // for Context::max_listing_entries
  bool exists = false;
  std::vector<std::string> prefixes;
  bool is_too_large = false;
  const Result<void> listed = bucket_.list(ctx, prefix, true, [&](ListingPage&& page) {
    for (const ListedObject& object : page.objects) {
      exists = true;
      if (object.key != prefix) entries.add_file(object);
    }
    std::ranges::move(page.prefixes, std::back_inserter(prefixes));
    // A hierarchical store needs one more request per subdirectory, below.
    const size_t weight = bucket_.is_known_hierarchical() ? kEntriesPerProbe : 1;
    is_too_large = entries.get().size() + prefixes.size() * weight > ctx.max_listing_entries;
    return !is_too_large;
  });
  if (!listed) return std::unexpected(listed.error());
  if (is_too_large) return fail(ErrorCode::too_large, prefix);
  // Some stores keep listing a directory after its last key was deleted (hierarchy.h).
  const Result<void> dropped = drop_leftover_directories(bucket_, ctx, prefix, prefixes);
  if (!dropped) return std::unexpected(dropped.error());
  for (const std::string& child : prefixes) {
    if (child != prefix) entries.add_directory(child);
  }
  return exists || !prefixes.empty();
}

FlaggedResult<std::vector<FileInfo>> DirectoryLister::read_dir(const Context& ctx, PathView path) const {
  const Result<std::vector<std::string>> prefixes = keys_.prefixes(ctx, path);
  if (!prefixes) return std::unexpected(prefixes.error());
  ListingBuilder entries(codec_);
  bool exists = path.is_root();
  for (const std::string& prefix : *prefixes) {
    const Result<bool> found = list_prefix(ctx, prefix, entries);
    if (!found && !(exists && is_denied(found) && prefix != prefixes->front())) return std::unexpected(found.error());
    exists = exists || *found;
  }
  if (exists) return std::move(entries).build();
  // No key has this prefix, so the path is not a directory. One HEAD decides which error to return.
  const Result<std::optional<ObjectMeta>> file = keys_.head(ctx, path);
  if (!file) return std::unexpected(file.error());
  return fail_at(*file ? ErrorCode::not_a_directory : ErrorCode::not_found, path);
}

Result<void> DirectoryLister::load_tree(const Context& ctx, PathView root, size_t max_requests, KeyTree& tree) const {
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

FlaggedResult<std::vector<DirectoryListing>> DirectoryLister::read_dirs_below(const Context& ctx, PathView path,
                                                                              size_t max_requests) const {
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

std::optional<Path> DirectoryLister::path_below(PathView root, std::string_view relative_key) const {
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

}  // namespace ragfs::s3
