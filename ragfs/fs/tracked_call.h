// TrackedCall: collects the ResultFlags of a FileSystem call that takes several steps.
//
// The implementation passes it to its helpers in place of the Context, and track_flags() copies the flags into the
// result on every return path.
// Thread safety: belongs to the thread that makes the call.
#pragma once

#include "ragfs/file_system.h"

namespace ragfs {

struct TrackedCall {
  const Context& ctx;
  ResultFlags flags = {};
  VersionCondition condition = {};  // of a mutation; the step that applies the change checks it

  // Adds the flags of a nested FileSystem call to this call, and returns its result.
  template <typename R>
  R merge(R result) {
    flags |= flags_of(result);
    return result;
  }
};

// Returns the result of `body(call)` with the flags that it collected.
template <typename Body>
auto track_flags(const Context& ctx, const VersionCondition& condition, const Body& body) {
  TrackedCall call{.ctx = ctx, .condition = condition};
  auto result = body(call);
  add_flags(result, call.flags);
  return result;
}

template <typename Body>
auto track_flags(const Context& ctx, const Body& body) {
  return track_flags(ctx, VersionCondition(), body);
}

}  // namespace ragfs
