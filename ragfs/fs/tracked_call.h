// TrackedCall: collects the ResultFlags and the Effect of a FileSystem call that takes several steps.
//
// The implementation passes it to its helpers in place of the Context, and track_flags() copies them into the
// result on every return path.
// Thread safety: belongs to the thread that makes the call.
#pragma once

#include <ranges>
#include <utility>

#include "ragfs/file_system.h"

namespace ragfs {

struct TrackedCall {
  const Context& ctx;
  ResultFlags flags = {};
  VersionCondition condition = {};  // of a mutation; the step that applies the change checks it
  Effect effect = Effect::none;     // of a failure from now on

  // Adds the flags of a nested FileSystem call to this call, and returns its result.
  template <typename R>
  R merge(R result) {
    flags |= flags_of(result);
    return result;
  }

  // Ends the call, or one item of a batch: gives a failure the effect of the steps before it.
  template <typename R>
  R finish(R result) {
    const Effect so_far = std::exchange(effect, Effect::none);
    if (!result.has_value() && so_far != Effect::none) result.error().effect = so_far;
    return result;
  }
};

// Returns the result of `body(call)` with the flags that it collected.
template <typename Body>
auto track_flags(const Context& ctx, const VersionCondition& condition, const Body& body) {
  TrackedCall call{.ctx = ctx, .condition = condition};
  auto result = body(call);
  add_flags(result, call.flags);
  if constexpr (std::ranges::range<decltype(result)>) {
    return result;  // the body of a batch finishes each item
  } else {
    return call.finish(std::move(result));
  }
}

template <typename Body>
auto track_flags(const Context& ctx, const Body& body) {
  return track_flags(ctx, VersionCondition(), body);
}

}  // namespace ragfs
