// Converts a time in nanoseconds to the form that system calls take.
// Thread safety: a pure function.
#pragma once

#include <cstdint>
#include <ctime>

#include "ragfs/clock.h"

namespace ragfs {

// `ns` may be negative; tv_nsec never is.
inline timespec timespec_of_ns(int64_t ns) {
  const int64_t borrow = ns % kNsPerSec < 0 ? 1 : 0;
  return {.tv_sec = ns / kNsPerSec - borrow, .tv_nsec = ns % kNsPerSec + borrow * kNsPerSec};
}

}  // namespace ragfs
