// KeyTree: reconstructs the directories of a subtree from one flat listing of its keys.
//
// With it, tree, glob and grep need one request per 1,000 keys instead of one per directory. Only the first
// kMaxKeysKept keys are kept, and only directories that were listed completely are returned. A KeyTree is a snapshot
// and must not outlive the file system call that built it.
// Thread-safety: not thread-safe.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/backends/s3/listing_builder.h"

namespace ragfs::s3 {

inline constexpr size_t kMaxKeysKept = 500'000;

class KeyTree {
 public:
  // `root` is a directory's key: "a/b/", or "" for a whole bucket.
  KeyTree(const KeyCodec& codec, std::string root) : codec_(codec), root_(std::move(root)) {}

  // Objects must arrive in key order. Adds all of them, and returns false once kMaxKeysKept is reached.
  bool add(const std::vector<ListedObject>& objects);
  // Marks all directories as complete. Call it only after the last page of the listing has been added.
  void finish() { complete_ = true; }

  // Passes each completely listed directory to `visit`, with its key relative to the root, and empties the tree.
  void extract(const std::function<void(std::string_view, std::vector<FileInfo>)>& visit);

 private:
  // Returns the directory that `prefix` is a spelling of, or nullptr if no path reaches it. Adds it to its ancestors.
  ListingBuilder* directory(std::string_view prefix);
  // Keys arrive in order, so a directory is complete once a later key outside it has arrived. That does not hold
  // for an escaped key, because another spelling may follow.
  bool is_complete(const std::string& directory) const {
    return complete_ || (directory.find('!', codec_.base().size()) == std::string::npos && last_key_ > directory &&
                         !last_key_.starts_with(directory));
  }

  const KeyCodec& codec_;
  const std::string root_;
  bool complete_ = false;
  size_t key_count_ = 0;
  std::string last_key_;
  std::unordered_map<std::string, ListingBuilder> directories_;  // by KeyCodec::directory_key()
};

}  // namespace ragfs::s3
