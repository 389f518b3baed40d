// Descriptors: counts the open descriptors of one file, and tracks whether the kernel may keep the file's cached pages.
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

// Returns the access for the `flags` of open(2). With O_TRUNC or O_CREAT, even an O_RDONLY descriptor counts as a
// writer, because the open has changed the file and the close must upload that change.
inline Access access_of(int flags) {
  if ((flags & O_ACCMODE) == O_RDWR) return Access::read_write;
  return (flags & (O_ACCMODE | O_TRUNC | O_CREAT)) == O_RDONLY ? Access::read : Access::write;
}

using WriterId = uint64_t;  // identifies one open(2) for writing; see writers.h
inline constexpr WriterId kNoWriter = 0;

struct Descriptor {
  Access access = Access::read;
  bool keeps_pages = true;  // if false, the reply to the open tells the kernel to drop the file's cached pages
  WriterId writer = kNoWriter;
};

class Descriptors {
 public:
  bool any() const { return readers_ > 0 || has_writers(); }
  bool has_writers() const { return writers_ > 0 || read_writers_ > 0; }
  uint32_t writer_count() const { return writers_ + read_writers_; }
  // Whether a program may have mapped the file for writing, which needs O_RDWR. The kernel may then hold changed pages
  // that it has not sent to the mount yet.
  bool may_be_mapped() const { return read_writers_ > 0; }

  Descriptor add(Access access) {
    ++count_of(access);
    if (pages_ == Pages::suspect) pages_ = Pages::dropping;
    return {access, pages_ == Pages::valid};
  }

  void remove(Access access) {
    RAGFS_DCHECK(count_of(access) > 0);
    --count_of(access);
    // The kernel drops the cached pages at some time after our reply to an open, and only the close of that descriptor
    // proves that it has done so. The pages therefore count as valid again only when all descriptors are closed.
    if (!any() && pages_ == Pages::dropping) pages_ = Pages::valid;
  }

  // Call this if the kernel's cached pages may differ from the file. The next open then makes the kernel drop them.
  void suspect_pages() { pages_ = Pages::suspect; }

  // If an open fails with ESTALE, the kernel repeats the lookup and the open. This mount reads the file's data during
  // that lookup, so that the second open cannot fail in the same way. A *reservation* records that the File must keep
  // this data until the open by `thread` arrives; see Resolver::on_open().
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
