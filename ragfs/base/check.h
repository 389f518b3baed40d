// RAGFS_DCHECK asserts an invariant of our own code. Bad input, stored data and I/O errors get an Error instead.
//
// In debug and sanitizer builds, a false condition prints its text and place, and aborts. Release builds compile the
// condition but do not evaluate it, so it must have no side effects.
// Thread safety: may be used from any thread.
#pragma once

#if defined(NDEBUG) && !defined(RAGFS_SANITIZED)

#define RAGFS_DCHECK(...) static_cast<void>(false && (__VA_ARGS__))

#else

#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>

namespace ragfs {

// Bypasses the log, whose state may be what is broken.
[[noreturn]] inline void check_failed(const char* file, int line, const char* condition) {
  fmt::print(stderr, "{}:{}: RAGFS_DCHECK failed: {}\n", file, line, condition);
  std::abort();
}

}  // namespace ragfs

#define RAGFS_DCHECK(...) \
  ((__VA_ARGS__) ? static_cast<void>(0) : ::ragfs::check_failed(__FILE__, __LINE__, #__VA_ARGS__))

#endif
