// FaultyFiles: a PosixFiles wrapper that counts system calls and injects faults.
//
// A fault can fail a call with an errno, shorten or drop a transfer, or run a callback, for example to change a file in
// the middle of an operation. Faults match by call name and optionally by a substring of the path.
//
// Thread-safety: all methods may be called from any thread. Callbacks run without the lock.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/posix_files.h"
#include "ragfs/base/sync.h"

namespace ragfs {

class FaultyFiles final : public PosixFiles {
 public:
  // Selects calls and describes the fault, for example Fault("write", ENOSPC).on("name").after(2).times(1).
  struct Fault {
    // `call` is a name such as "pread" or "renameat2". `error` is the errno to return; with 0 the call is executed.
    explicit Fault(std::string call_in, int error_in = 0) : call(std::move(call_in)), error(error_in) {}
    // Matches only calls whose path, or whose descriptor's path, contains `part`.
    Fault& on(std::string part) { return path_part = std::move(part), *this; }
    // Skips the first `passing` matching calls.
    Fault& after(int passing) { return skip = passing, *this; }
    // Applies to this many calls (default 1); -1 = all.
    Fault& times(int hits) { return left = hits, *this; }
    // Applies only to every n-th matching call.
    Fault& each(int nth) { return period = nth, *this; }
    // Limits a transfer to `bytes`.
    Fault& at_most(size_t bytes) { return max_bytes = bytes, *this; }
    // A write reports success without writing. getdents64 returns DT_UNKNOWN for all entries.
    Fault& drop() { return dropped = true, *this; }
    // Runs `action` before the call.
    Fault& run(std::function<void()> action) { return before = std::move(action), *this; }

    std::string call;
    int error;
    std::string path_part;
    int skip = 0;
    int left = 1;
    int period = 1;
    size_t max_bytes = SIZE_MAX;
    bool dropped = false;
    std::function<void()> before;
    int matched = 0;
  };

  explicit FaultyFiles(PosixFiles& real = PosixFiles::system()) : real_(real) {}

  std::atomic<uint32_t> file_system_magic{0};  // unless 0, fstatfs() reports this type

  void add(Fault fault) {
    const MutexLock lock(mutex_);
    faults_.push_back(std::move(fault));
  }
  void clear() {
    const MutexLock lock(mutex_);
    faults_.clear();
    fired_ = 0;
  }
  // The number of calls that a fault has affected since clear().
  int fired() {
    const MutexLock lock(mutex_);
    return fired_;
  }
  int calls(const std::string& call) {
    const MutexLock lock(mutex_);
    return counts_[call];
  }
  int all_calls() { return calls_except(""); }
  // Computed under one lock, because subtracting two separate counts would race with other threads' calls.
  int calls_except(std::string_view excluded) {
    const MutexLock lock(mutex_);
    int sum = 0;
    for (const auto& [call, count] : counts_)
      if (call != excluded) sum += count;
    return sum;
  }
  void reset_calls() {
    const MutexLock lock(mutex_);
    counts_.clear();
  }
  size_t open_fds() {
    const MutexLock lock(mutex_);
    return paths_.size();
  }

  int openat(int dir_fd, const char* path, int flags, mode_t mode) override {
    if (const Hit hit = match_fault("openat", path); hit.error != 0) return hit.error;
    return opened(real_.openat(dir_fd, path, flags, mode), path);
  }
  int openat2(int dir_fd, const char* path, int flags, mode_t mode, uint64_t resolve) override {
    if (const Hit hit = match_fault("openat2", path); hit.error != 0) return hit.error;
    return opened(real_.openat2(dir_fd, path, flags, mode, resolve), path);
  }
  int close(int fd) override {
    const Hit hit = match_fault("close", path_of(fd));
    {
      const MutexLock lock(mutex_);
      paths_.erase(fd);
    }
    const int result = real_.close(fd);
    return hit.error != 0 ? hit.error : result;
  }

  ssize_t pread(int fd, void* buffer, size_t size_bytes, off_t offset) override {
    const Hit hit = match_fault("pread", path_of(fd));
    if (hit.error != 0) return hit.error;
    return real_.pread(fd, buffer, std::min(size_bytes, hit.max_bytes), offset);
  }
  ssize_t write(int fd, const void* data, size_t size_bytes) override {
    const Hit hit = match_fault("write", path_of(fd));
    if (hit.error != 0) return hit.error;
    if (hit.dropped) return static_cast<ssize_t>(size_bytes);
    return real_.write(fd, data, std::min(size_bytes, hit.max_bytes));
  }
  ssize_t pwrite(int fd, const void* data, size_t size_bytes, off_t offset) override {
    const Hit hit = match_fault("pwrite", path_of(fd));
    if (hit.error != 0) return hit.error;
    if (hit.dropped) return static_cast<ssize_t>(size_bytes);
    return real_.pwrite(fd, data, std::min(size_bytes, hit.max_bytes), offset);
  }
  ssize_t copy_file_range(int fd_in, off_t* offset_in, int fd_out, size_t size_bytes) override {
    const Hit hit = match_fault("copy_file_range", path_of(fd_in));
    if (hit.error != 0) return hit.error;
    return real_.copy_file_range(fd_in, offset_in, fd_out, std::min(size_bytes, hit.max_bytes));
  }

  int fstat(int fd, struct stat* out) override {
    if (const Hit hit = match_fault("fstat", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fstat(fd, out);
  }
  int fstatat(int dir_fd, const char* path, struct stat* out, int flags) override {
    if (const Hit hit = match_fault("fstatat", path); hit.error != 0) return hit.error;
    return real_.fstatat(dir_fd, path, out, flags);
  }
  int statx(int dir_fd, const char* path, int flags, unsigned mask, struct statx* out) override {
    if (const Hit hit = match_fault("statx", path); hit.error != 0) return hit.error;
    return real_.statx(dir_fd, path, flags, mask, out);
  }
  ssize_t getdents64(int fd, void* buffer, size_t size_bytes) override {
    const Hit hit = match_fault("getdents64", path_of(fd));
    if (hit.error != 0) return hit.error;
    const ssize_t got = real_.getdents64(fd, buffer, size_bytes);
    if (hit.dropped) clear_entry_types(static_cast<char*>(buffer), got);
    return got;
  }
  ssize_t readlinkat(int dir_fd, const char* path, char* buffer, size_t size_bytes) override {
    if (const Hit hit = match_fault("readlinkat", path); hit.error != 0) return hit.error;
    return real_.readlinkat(dir_fd, path, buffer, size_bytes);
  }
  int faccessat(int dir_fd, const char* path, int mode, int flags) override {
    if (const Hit hit = match_fault("faccessat", path); hit.error != 0) return hit.error;
    return real_.faccessat(dir_fd, path, mode, flags);
  }

  int ftruncate(int fd, off_t size_bytes) override {
    if (const Hit hit = match_fault("ftruncate", path_of(fd)); hit.error != 0) return hit.error;
    return real_.ftruncate(fd, size_bytes);
  }
  int futimens(int fd, const struct timespec times[2]) override {
    if (const Hit hit = match_fault("futimens", path_of(fd)); hit.error != 0) return hit.error;
    return real_.futimens(fd, times);
  }
  int fchmod(int fd, mode_t mode) override {
    if (const Hit hit = match_fault("fchmod", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fchmod(fd, mode);
  }
  int fchown(int fd, uid_t user, gid_t group) override {
    if (const Hit hit = match_fault("fchown", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fchown(fd, user, group);
  }
  int fchmodat(int dir_fd, const char* path, mode_t mode) override {
    if (const Hit hit = match_fault("fchmodat", path); hit.error != 0) return hit.error;
    return real_.fchmodat(dir_fd, path, mode);
  }
  ssize_t flistxattr(int fd, char* names, size_t size_bytes) override {
    if (const Hit hit = match_fault("flistxattr", path_of(fd)); hit.error != 0) return hit.error;
    return real_.flistxattr(fd, names, size_bytes);
  }
  ssize_t fgetxattr(int fd, const char* name, void* value, size_t size_bytes) override {
    if (const Hit hit = match_fault("fgetxattr", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fgetxattr(fd, name, value, size_bytes);
  }
  int fsetxattr(int fd, const char* name, const void* value, size_t size_bytes) override {
    if (const Hit hit = match_fault("fsetxattr", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fsetxattr(fd, name, value, size_bytes);
  }
  int fremovexattr(int fd, const char* name) override {
    if (const Hit hit = match_fault("fremovexattr", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fremovexattr(fd, name);
  }
  int get_inode_flags(int fd, struct fsxattr* out) override {
    if (const Hit hit = match_fault("get_inode_flags", path_of(fd)); hit.error != 0) return hit.error;
    return real_.get_inode_flags(fd, out);
  }
  int get_lock(int fd, struct flock* lock) override {
    if (const Hit hit = match_fault("get_lock", path_of(fd)); hit.error != 0) return hit.error;
    return real_.get_lock(fd, lock);
  }
  int start_writeback(int fd) override {
    if (const Hit hit = match_fault("start_writeback", path_of(fd)); hit.error != 0) return hit.error;
    return real_.start_writeback(fd);
  }
  int fdatasync(int fd) override {
    if (const Hit hit = match_fault("fdatasync", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fdatasync(fd);
  }
  int fsync(int fd) override {
    if (const Hit hit = match_fault("fsync", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fsync(fd);
  }
  int syncfs(int fd) override {
    if (const Hit hit = match_fault("syncfs", path_of(fd)); hit.error != 0) return hit.error;
    return real_.syncfs(fd);
  }
  int fstatvfs(int fd, struct statvfs* out) override {
    if (const Hit hit = match_fault("fstatvfs", path_of(fd)); hit.error != 0) return hit.error;
    return real_.fstatvfs(fd, out);
  }
  int fstatfs(int fd, struct statfs* out) override {
    if (const Hit hit = match_fault("fstatfs", path_of(fd)); hit.error != 0) return hit.error;
    const int result = real_.fstatfs(fd, out);
    if (file_system_magic != 0) out->f_type = file_system_magic;
    return result;
  }
  int try_lock(int fd, struct flock* lock) override {
    if (const Hit hit = match_fault("try_lock", path_of(fd)); hit.error != 0) return hit.error;
    return real_.try_lock(fd, lock);
  }

  int mkdirat(int dir_fd, const char* path, mode_t mode) override {
    if (const Hit hit = match_fault("mkdirat", path); hit.error != 0) return hit.error;
    return real_.mkdirat(dir_fd, path, mode);
  }
  int unlinkat(int dir_fd, const char* path, int flags) override {
    if (const Hit hit = match_fault("unlinkat", path); hit.error != 0) return hit.error;
    return real_.unlinkat(dir_fd, path, flags);
  }
  int linkat(int old_dir_fd, const char* old_path, int new_dir_fd, const char* new_path) override {
    if (const Hit hit = match_fault("linkat", new_path); hit.error != 0) return hit.error;
    return real_.linkat(old_dir_fd, old_path, new_dir_fd, new_path);
  }
  int renameat2(int old_dir_fd, const char* old_path, int new_dir_fd, const char* new_path, unsigned flags) override {
    if (const Hit hit = match_fault("renameat2", new_path); hit.error != 0) return hit.error;
    return real_.renameat2(old_dir_fd, old_path, new_dir_fd, new_path, flags);
  }

 private:
  // Sets d_type to DT_UNKNOWN. In a getdents64(2) record, d_reclen is at offset 16 and d_type at offset 18.
  static void clear_entry_types(char* records, ssize_t size_bytes) {
    for (ssize_t at = 0; at < size_bytes;) {
      uint16_t record_bytes = 0;
      std::memcpy(&record_bytes, records + at + 16, sizeof record_bytes);
      records[at + 18] = 0;
      at += record_bytes;
    }
  }

  struct Hit {
    int error = 0;  // negated errno
    size_t max_bytes = SIZE_MAX;
    bool dropped = false;
  };

  Hit match_fault(const std::string& call, const std::string& path) {
    Hit hit;
    std::function<void()> before;
    {
      const MutexLock lock(mutex_);
      ++counts_[call];
      for (Fault& fault : faults_) {
        if (fault.call != call || path.find(fault.path_part) == std::string::npos) continue;
        if (fault.skip > 0) {
          --fault.skip;
          continue;
        }
        if (fault.left == 0 || ++fault.matched % fault.period != 0) continue;
        if (fault.left > 0) --fault.left;
        ++fired_;
        hit.error = -fault.error;
        hit.max_bytes = fault.max_bytes;
        hit.dropped = fault.dropped;
        before = fault.before;
        break;
      }
    }
    if (before) before();
    return hit;
  }
  int opened(int fd, const char* path) {
    const MutexLock lock(mutex_);
    if (fd >= 0) paths_[fd] = path;
    return fd;
  }
  std::string path_of(int fd) {
    const MutexLock lock(mutex_);
    const auto found = paths_.find(fd);
    return found == paths_.end() ? std::string() : found->second;
  }

  PosixFiles& real_;
  Mutex mutex_;
  std::vector<Fault> faults_ RAGFS_GUARDED_BY(mutex_);
  int fired_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::map<std::string, int> counts_ RAGFS_GUARDED_BY(mutex_);
  std::map<int, std::string> paths_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
