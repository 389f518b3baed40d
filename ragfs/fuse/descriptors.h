// Descriptors: what the kernel holds of one file: its open descriptors, and its cached pages.
// Thread safety: not synchronized.
#pragma once

#include <fcntl.h>
#include <sys/types.h>

#include <algorithm>
#include <cstdint>
#include <vector>

#include "ragfs/base/check.h"

namespace ragfs::fuse {

enum class Access : uint8_t { read, write, read_write };

// `flags` are those of open(2). O_TRUNC and O_CREAT make a writer of any descriptor, because its close must upload.
inline Access access_of(int flags) {
  if ((flags & O_ACCMODE) == O_RDWR) return Access::read_write;
  return (flags & (O_ACCMODE | O_TRUNC | O_CREAT)) == O_RDONLY ? Access::read : Access::write;
}

using WriterId = uint64_t;  // see writers.h
inline constexpr WriterId kNoWriter = 0;

struct Descriptor {
  Access access = Access::read;
  bool keeps_pages = true;  // otherwise the kernel must drop them
  WriterId writer = kNoWriter;
};

class Descriptors {
 public:
  bool any() const { return readers_ > 0 || has_writers(); }
  bool has_writers() const { return writers_ > 0 || read_writers_ > 0; }
  uint32_t writer_count() const { return writers_ + read_writers_; }
  // For writing, so the kernel may have changes that it has not sent.
  bool may_be_mapped() const { return read_writers_ > 0; }

  Descriptor add(Access access) {
    ++count_of(access);
    if (pages_ == Pages::suspect) pages_ = Pages::dropping;
    return {access, pages_ == Pages::valid};
  }

  void remove(Access access) {
    RAGFS_DCHECK(count_of(access) > 0);
    --count_of(access);
    // The kernel drops the pages some time after our reply, and only a close proves that it has.
    if (!any() && pages_ == Pages::dropping) pages_ = Pages::valid;
  }

  // The cached pages may differ from the file, so the next open drops them.
  void suspect_pages() { pages_ = Pages::suspect; }

  // A reservation announces an open by `thread`.
  bool has_reservations() const { return !reserved_for_.empty(); }
  void reserve(pid_t thread) {
    if (std::ranges::count(reserved_for_, thread) == 0) reserved_for_.push_back(thread);
  }
  void end_reservation(pid_t thread) { std::erase(reserved_for_, thread); }

 private:
  enum class Pages : uint8_t { valid, suspect, dropping };

  uint32_t& count_of(Access access) {
    if (access == Access::read) return readers_;
    return access == Access::write ? writers_ : read_writers_;
  }

  uint32_t readers_ = 0;
  uint32_t writers_ = 0;
  uint32_t read_writers_ = 0;
  Pages pages_ = Pages::valid;
  std::vector<pid_t> reserved_for_;
};

}  // namespace ragfs::fuse
