// Range checks for the validate() methods of configuration structs.
//
// Errors: config, naming the field, its value and the allowed range.
// Thread-safety: pure functions.
#pragma once

#include <fmt/format.h>

#include <concepts>
#include <cstdint>
#include <string_view>
#include <utility>

#include "ragfs/error.h"

namespace ragfs {

// Both limits are inclusive.
Result<void> require_in_range(std::string_view field, std::integral auto value, int64_t min, int64_t max) {
  if (std::cmp_greater_equal(value, min) && std::cmp_less_equal(value, max)) return {};
  return fail(ErrorCode::config, fmt::format("{}: {} is not allowed; it must be {} to {}", field, value, min, max));
}

inline Result<void> require_at_least(std::string_view field, int64_t value, int64_t min) {
  if (value >= min) return {};
  return fail(ErrorCode::config, fmt::format("{}: {} is not allowed; it must be at least {}", field, value, min));
}

}  // namespace ragfs
