#include "ragfs/backends/s3/listing/directory_lister.h"

#include <algorithm>

#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/features/key_probe.h"
#include "ragfs/backends/s3/listing/key_tree.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// Bucket::list() sorts the keys of a hierarchical store itself.
bool has_sorted_listings(const Bucket& bucket, const Context& ctx) {
  return bucket.is_known_hierarchical() || sorts_keys(bucket, ctx);
}

}  // namespace

Result<DirectoryLister::Prefix> DirectoryLister::list_prefix(const Context& ctx, const std::string& prefix,
                                                             size_t max_entries, ListingBuilder& entries) const {
  constexpr size_t kEntriesPerProbe = 16;  // for `max_entries`
  constexpr size_t kMinEntriesOfNextPage = 10;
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
    const size_t size = entries.get().size() + prefixes.size() * weight;
    // Another page is not worth its time if hardly any of it fits. Markers and our own objects make a full page short.
    const size_t expected = page.next.empty() ? 0 : kMinEntriesOfNextPage;
    is_too_large = size + expected > max_entries;
    return !is_too_large;
  });
  RAGFS_RETURN_IF_ERROR(listed);
  if (is_too_large) return fail(ErrorCode::too_large, prefix);
  // Some stores keep listing a directory after its last key was deleted (hierarchy.h).
  RAGFS_RETURN_IF_ERROR(drop_leftover_directories(bucket_, ctx, prefix, prefixes));
  for (const std::string& child : prefixes) {
    if (child != prefix) entries.add_directory(child);
  }
  return exists || !prefixes.empty() ? Prefix::has_keys : Prefix::unused;
}

FlaggedResult<std::vector<FileInfo>> DirectoryLister::read_dir(const Context& ctx, PathView path,
                                                               const ReadDirOptions& options) const {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> prefixes, keys_.prefixes(ctx, path));
  ListingBuilder entries(codec_);
  bool exists = path.is_root();
  for (const std::string& prefix : prefixes) {
    const Result<Prefix> found = list_prefix(ctx, prefix, options.max_entries, entries);
    if (!found && !(exists && is_denied(found) && prefix != prefixes.front())) return std::unexpected(found.error());
    exists = exists || found == Prefix::has_keys;
  }
  if (exists) return std::move(entries).build();
  if (options.ignores_kind_of_absence) return fail_at(ErrorCode::not_found, path);
  // No key has this prefix, so the path is not a directory. One lookup decides which error to return.
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> file, keys_.find(ctx, path));
  return fail_at(file ? ErrorCode::not_a_directory : ErrorCode::not_found, path);
}

Result<void> DirectoryLister::load_tree(const Context& ctx, PathView root, size_t max_requests, KeyTree& tree) const {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<std::string> prefixes, keys_.prefixes(ctx, root));
  for (const std::string& prefix : prefixes) {
    size_t requests_left = max_requests;
    bool complete = true;
    const auto add_page = [&](ListingPage&& page) {
      const bool more = tree.add(page.objects) && --requests_left > 0;
      complete = more || page.next.empty();  // reaching a limit on the last page loses no keys
      return more;
    };
    const Result<void> listed = bucket_.list(ctx, prefix, /*by_directory=*/false, add_page, tree.after());
    // A policy may allow listings only with a delimiter. The directories are then listed one by one.
    if (!listed || !complete) return is_denied(listed) ? Result<void>() : listed;
  }
  tree.finish();
  return {};
}

FlaggedResult<std::vector<DirectoryListing>> DirectoryLister::read_dirs_below(const Context& ctx, PathView path,
                                                                              const ListingRange& range) const {
  std::vector<DirectoryListing> listings;
  // Such a store needs a request for each directory, so that a single page could take hundreds.
  if (range.max_requests == 1 && bucket_.is_known_hierarchical()) return listings;
  RAGFS_ASSIGN_OR_RETURN(const std::string key, codec_.directory_key(path));
  std::string after;
  if (!range.first_child.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const Path child, Path::join(path, range.first_child));
    RAGFS_ASSIGN_OR_RETURN(after, codec_.file_key(child));
    // A directory with an escaped key is complete only in a listing of all its spellings.
    const bool is_escaped = after.find('!', codec_.base().size()) != std::string::npos;
    // A hierarchical store would list the earlier children again.
    if (is_escaped || bucket_.is_known_hierarchical() || !sorts_keys(bucket_, ctx)) {
      return read_dirs_below(ctx, child, {.max_requests = range.max_requests});
    }
  }
  KeyTree tree(codec_, key, std::move(after));
  RAGFS_RETURN_IF_ERROR(load_tree(ctx, path, range.max_requests, tree));
  if (tree.relies_on_order() && !has_sorted_listings(bucket_, ctx)) return listings;
  tree.extract([&](std::string_view relative_key, std::vector<FileInfo> entries) {
    if (std::optional<Path> dir = path_below(path, relative_key)) {
      listings.push_back({*std::move(dir), std::move(entries)});
    }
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
