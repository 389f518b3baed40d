// InodeNumbers: assigns an inode number (st_ino) to each path. It needs memory only for the paths that this mount has
// renamed or removed.
//
// By default, the number is a hash of the name and of the parent's number. A rename records two exceptions to that
// rule: the target path takes the number of the source, and the source path gets a new number. The entries below a
// renamed directory keep their numbers without further exceptions, because those numbers derive from the directory's
// number.
// Thread safety: not synchronized.
#pragma once

#include <cstdint>
#include <unordered_map>

#include "ragfs/base/hash.h"
#include "ragfs/path.h"

namespace ragfs::fuse {

class InodeNumbers {
 public:
  uint64_t of(PathView path) const {
    if (path.is_root()) return 1;
    const uint64_t number = default_of(path);
    const auto exception = exceptions_.find(number);
    return exception == exceptions_.end() ? number : exception->second;
  }

  // Gives `path` a new number. A later file at that path must not have the number of the removed file, which a program
  // may still have open.
  void on_unlink(PathView path) {
    exceptions_[default_of(path)] = ++last_number_;
    if (exceptions_.size() < kMaxExceptions) return;
    // The table of renamed and removed paths is full, so clear it. Also change `generation_`, which is part of the hash
    // from which every path's inode number is computed. With the old hash, a new file could get the same number as a
    // renamed file that the kernel still knows.
    exceptions_.clear();
    ++generation_;
  }

  void on_rename(PathView from, PathView to) {
    exceptions_[default_of(to)] = of(from);
    on_unlink(from);
  }

 private:
  static constexpr size_t kMaxExceptions = 1 << 20;

  // The result has only 63 bits, because some programs store an inode number as a signed integer.
  uint64_t default_of(PathView path) const { return hash64(path.name(), mix64(of(path.parent())) + generation_) >> 1; }

  // The inode numbers that a rename or a removal has changed. The key is the number that default_of() computes for the
  // path, and the value is the number that the path has instead.
  std::unordered_map<uint64_t, uint64_t> exceptions_;
  uint64_t last_number_ = 1;
  uint64_t generation_ = 0;
};

}  // namespace ragfs::fuse
