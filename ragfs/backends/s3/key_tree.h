// KeyTree: the directories below a place, from one flat listing of its keys.
//
// For: tree, glob and grep, which then ask for a page of 1,000 keys at a time and not for every directory. Of a very
// large tree only the beginning is kept; it says which directories it knows whole. Not for: answers that outlive a
// call. Thread-safety: belongs to one thread.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/backends/s3/entries.h"

namespace ragfs::s3 {

inline constexpr size_t kMaxKeysKept = 500'000;

class KeyTree {
 public:
  // `root` is a directory's key: "a/b/", or "" for a whole bucket.
  KeyTree(const KeyCodec& codec, std::string root) : codec_(codec), root_(std::move(root)) {}

  // Objects in the order of their keys. False when no more are wanted.
  bool add(const std::vector<ListedObject>& objects);
  // All keys were given.
  void finish() { complete_ = true; }

  // The listing of a directory by its key; nullptr where this tree does not know it whole, or there is none.
  const std::vector<FileInfo>* find(const std::string& directory) const;
  // Calls `take` for each directory that it knows whole, with its key without the root's.
  void for_each(const std::function<void(std::string_view, const std::vector<FileInfo>&)>& take) const;

 private:
  Entries& directory(std::string_view key);
  bool is_whole(const std::string& directory) const {
    return complete_ || (last_ > directory && !last_.starts_with(directory));
  }

  const KeyCodec& codec_;
  const std::string root_;
  bool complete_ = false;
  size_t keys_ = 0;
  std::string last_;
  std::unordered_map<std::string, Entries> directories_;
};

}  // namespace ragfs::s3
