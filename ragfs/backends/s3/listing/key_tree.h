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

#include "ragfs/backends/s3/listing/listing_builder.h"

namespace ragfs::s3 {

inline constexpr size_t kMaxKeysKept = 500'000;

class KeyTree {
 public:
  // `root` is a directory's key: "a/b/", or "" for a whole bucket. The listing may lack the keys up to `after`.
  KeyTree(const KeyCodec& codec, std::string root, std::string after)
      : codec_(codec), root_(std::move(root)), after_(std::move(after)) {}

  const std::string& after() const { return after_; }

  // Adds all of `objects`, and returns false once kMaxKeysKept is reached.
  bool add(const std::vector<ListedObject>& objects);
  // Call it only after the last page of the listing has been added.
  void finish() { complete_ = true; }

  // Whether extract() is right only if the store sorts its keys.
  bool relies_on_order() const { return key_count_ > 0 && (!complete_ || !after_.empty()); }

  // Passes each completely listed directory to `visit`, with its key relative to the root, and empties the tree.
  void extract(const std::function<void(std::string_view, std::vector<FileInfo>)>& visit);

 private:
  // Returns the directory that `prefix` is a spelling of, or nullptr if no path reaches it. Adds it to its ancestors.
  ListingBuilder* directory(std::string_view prefix);
  bool is_complete(const std::string& directory) const;

  const KeyCodec& codec_;
  const std::string root_;
  const std::string after_;
  bool complete_ = false;
  size_t key_count_ = 0;
  std::string last_key_;
  std::unordered_map<std::string, ListingBuilder> directories_;  // by KeyCodec::directory_key()
};

}  // namespace ragfs::s3
