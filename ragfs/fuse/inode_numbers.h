// InodeNumbers: assigns st_ino to paths, without memory for the paths that this mount has not renamed or removed.
//
// By default, the number is a hash of the name and of the parent's number. A rename records two exceptions: the target
// takes the number of the source, and the source's name gets a new one. Everything below a directory then follows it.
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

  // The next file at `path` must differ from the removed one, which may still be open.
  void on_unlink(PathView path) {
    exceptions_[default_of(path)] = ++last_number_;
    if (exceptions_.size() < kMaxExceptions) return;
    // Every path gets a new number. Otherwise one could get the number of a renamed node that the kernel still has.
    exceptions_.clear();
    ++generation_;
  }

  void on_rename(PathView from, PathView to) {
    exceptions_[default_of(to)] = of(from);
    on_unlink(from);
  }

 private:
  static constexpr size_t kMaxExceptions = 1 << 20;

  // 63 bits, because some programs store the number as a signed integer.
  uint64_t default_of(PathView path) const { return hash64(path.name(), mix64(of(path.parent())) + generation_) >> 1; }

  std::unordered_map<uint64_t, uint64_t> exceptions_;  // by the default number
  uint64_t last_number_ = 1;
  uint64_t generation_ = 0;
};

}  // namespace ragfs::fuse
