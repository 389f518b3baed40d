// ReadAfterStat: makes a stat and the read that follows it count as at most one hit, as one HTTP request should.
//
// Within the scope, a stat that finds a cached path is not counted. If a stat waited for the backend, the read is a
// miss. Thread-safety: a scope applies to the calls of its own thread.
#pragma once

#include <utility>

namespace ragfs {

class ReadAfterStat {
 public:
  ReadAfterStat() : outer_(std::exchange(current_, this)) {}
  ~ReadAfterStat() { current_ = outer_; }
  ReadAfterStat(const ReadAfterStat&) = delete;
  ReadAfterStat& operator=(const ReadAfterStat&) = delete;

  // Returns false outside a scope, where the caller must count the stat.
  static bool absorb_stat(bool waited_for_backend) {
    if (current_ != nullptr && waited_for_backend) current_->waited_ = true;
    return current_ != nullptr;
  }
  static bool stat_has_waited() { return current_ != nullptr && current_->waited_; }

 private:
  static inline thread_local ReadAfterStat* current_ = nullptr;
  ReadAfterStat* const outer_;
  bool waited_ = false;
};

}  // namespace ragfs
