// Turns the exceptions with which allocations and thread starts fail into errors that name the remedy.
//
// Thread-safety: no shared state.
#pragma once

#include <cerrno>
#include <new>
#include <string>
#include <string_view>
#include <system_error>

#include "ragfs/error.h"

namespace ragfs {

inline constexpr std::string_view kOutOfMemoryMessage =
    "not enough memory; raise the process's limits on memory and address space (ulimit -v)";

// Returns the Result of `body`, or the error `full` if memory or threads have run out. `body` must leave all shared
// state consistent when it throws, so use this where objects are built, and not around changes of existing ones.
template <typename Body>
auto catch_exhaustion(const Body& body) -> decltype(body()) {
  try {
    return body();
  } catch (const std::bad_alloc&) {
    return fail(ErrorCode::full, std::string(kOutOfMemoryMessage), ENOMEM);
  } catch (const std::system_error& error) {  // from Thread's constructor
    return fail(ErrorCode::full, error.what(), ENOMEM);
  }
}

}  // namespace ragfs
