// PlainListing: a scope in which a listing starts no read-ahead in its subdirectories.
//
// OpenViking reads the abstract of each subdirectory that it lists. Ordinary programs, such as ls and find, do not.
// Thread safety: a scope applies to the calls of its own thread.
#pragma once

#include <utility>

namespace ragfs {

class PlainListing {
 public:
  PlainListing() : outer_(std::exchange(active_, true)) {}
  ~PlainListing() { active_ = outer_; }
  PlainListing(const PlainListing&) = delete;
  PlainListing& operator=(const PlainListing&) = delete;

  static bool is_active() { return active_; }

 private:
  static inline thread_local bool active_ = false;
  const bool outer_;
};

}  // namespace ragfs
