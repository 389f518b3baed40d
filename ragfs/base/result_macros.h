// Macros that pass the error of a Result to the caller, like RETURN_IF_ERROR and ASSIGN_OR_RETURN of Abseil's users.
//
// Thread safety: no state.
#pragma once

#include <expected>
#include <utility>

// Evaluates a Result, and returns its error if it has one. A value is discarded.
// The argument must not be a reference into a temporary, such as `results().front()`.
#define RAGFS_RETURN_IF_ERROR(...)                                                        \
  do {                                                                                    \
    auto&& ragfs_result = (__VA_ARGS__);                                                  \
    if (!ragfs_result.has_value()) {                                                      \
      return std::unexpected(std::forward<decltype(ragfs_result)>(ragfs_result).error()); \
    }                                                                                     \
  } while (false)

// Like RAGFS_RETURN_IF_ERROR, but moves the value to `target`, which is a variable or a declaration:
//   RAGFS_ASSIGN_OR_RETURN(const FileInfo info, files.stat(ctx, path));
// It expands to several statements, so it needs braces as the body of an `if` or a loop.
#define RAGFS_ASSIGN_OR_RETURN(target, ...) RAGFS_ASSIGN_OR_RETURN_VIA(RAGFS_RESULT_NAME(__LINE__), target, __VA_ARGS__)

#define RAGFS_ASSIGN_OR_RETURN_VIA(result, target, ...)                         \
  auto result = (__VA_ARGS__);                                                  \
  if (!(result).has_value()) return std::unexpected(std::move(result).error()); \
  target = *std::move(result) /* NOLINT(bugprone-macro-parentheses): it may be a declaration */
#define RAGFS_RESULT_NAME(line) RAGFS_RESULT_NAME_AT(line)
#define RAGFS_RESULT_NAME_AT(line) ragfs_result_##line
