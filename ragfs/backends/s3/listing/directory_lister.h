// DirectoryLister: lists the directories of an s3fs mount, one at a time or a whole subtree at once.
//
// A subtree is listed without a delimiter (a flat listing), and its directories are rebuilt in a KeyTree. That costs
// one request per 1,000 keys instead of one per directory.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/backends/s3/keys/key_lookup.h"

namespace ragfs::s3 {

class KeyTree;
class ListingBuilder;

class DirectoryLister {
 public:
  // The arguments must outlive this object.
  DirectoryLister(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  // As in Backend.
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path, const ReadDirOptions& options) const;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) const;

 private:
  enum class Prefix : uint8_t { unused, has_keys };
  // Adds the keys in `prefix` to `entries`.
  Result<Prefix> list_prefix(const Context& ctx, const std::string& prefix, size_t max_entries,
                             ListingBuilder& entries) const;
  // Adds up to `max_requests` pages of each prefix of `root` to `tree`.
  Result<void> load_tree(const Context& ctx, PathView root, size_t max_requests, KeyTree& tree) const;
  // Converts a directory key relative to `root` into a path. Returns nullopt if no path maps to it.
  std::optional<Path> path_below(PathView root, std::string_view relative_key) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
  const KeyLookup keys_{bucket_, codec_};
};

}  // namespace ragfs::s3
