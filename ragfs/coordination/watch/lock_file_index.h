// LockFileIndex: the lock files that exist in the watched directories, as their listings and events have shown them.
//
// Thread safety: not thread-safe.
#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <utility>

namespace ragfs {

// A directory is identified by its inotify watch descriptor.
class LockFileIndex {
 public:
  static constexpr size_t kMaxFiles = 65'536;

  void add(int directory, std::string_view name) {
    if (files_.size() == kMaxFiles) is_complete_ = false;
    if (is_complete_) files_.emplace(directory, name);
  }
  void remove(int directory, std::string_view name) { files_.erase({directory, std::string(name)}); }
  void remove_all(int directory) { files_.erase(first_in(directory), first_in(directory + 1)); }
  // After an overflow, this is true for every directory.
  bool may_have_any(int directory) const {
    const auto first = first_in(directory);
    return !is_complete_ || (first != files_.end() && first->first == directory);
  }

 private:
  using Files = std::set<std::pair<int, std::string>>;

  Files::const_iterator first_in(int directory) const { return files_.lower_bound({directory, ""}); }

  Files files_;
  bool is_complete_ = true;
};

}  // namespace ragfs
