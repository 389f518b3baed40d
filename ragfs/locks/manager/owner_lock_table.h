// OwnerLockTable: the path locks that the owners in one process hold, and the search for conflicts among them.
//
// Thread-safety: not thread-safe. LockManager guards it with its mutex.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/locks/manager/lock_request.h"

namespace ragfs {

class OwnerLockTable {
 public:
  // Returns a lock of another owner that conflicts with a request.
  std::optional<LockConflict> conflict(const LockRequest& request, std::string_view owner);
  std::optional<LockConflict> conflict(const std::vector<LockRequest>& requests, std::string_view owner);
  // Adds the locks without checking for conflicts. An owner may add a lock several times, and must remove it as often.
  void add(const std::vector<LockRequest>& requests, const std::string& owner);
  void remove(const std::vector<LockRequest>& requests, std::string_view owner);

 private:
  struct Entry {
    std::string owner;
    bool tree = false;
    uint32_t count = 1;  // the number of the owner's lock sets and operations that hold this lock
    std::string lock_path;
  };

  static LockConflict conflict_with(std::string_view path, const Entry& entry);
  // These methods return a lock of an owner other than `owner`: on `path`, on a tree above it, or below `dir`.
  std::optional<LockConflict> lock_at(std::string_view path, std::string_view owner) const;
  std::optional<LockConflict> tree_lock_above(std::string_view path, std::string_view owner) const;
  std::optional<LockConflict> lock_below(const std::string& dir, std::string_view owner) const;
  void remove_one(const LockRequest& request, std::string_view owner);

  std::map<std::string, std::vector<Entry>, std::less<>> entries_;  // by path
};

}  // namespace ragfs
