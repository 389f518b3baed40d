// Encodes Redis commands with hiredis and appends them to a send buffer.
//
// Thread-safety: the functions keep no state.
#pragma once

#include <initializer_list>
#include <span>
#include <string>
#include <string_view>

namespace ragfs::redis {

// Limit for the arguments of one command. hiredis 0.14 returns the encoded size as an int.
inline constexpr size_t kMaxCommandBytes = size_t{1} << 30;

// True if the command is within kMaxCommandBytes, including the framing of its arguments.
bool fits_in_command(std::span<const std::string_view> argv);

// Appends one command; argv[0] is its name. Requires fits_in_command(argv).
void append_command(std::string& out, std::span<const std::string_view> argv);
inline void append_command(std::string& out, std::initializer_list<std::string_view> argv) {
  append_command(out, std::span(argv.begin(), argv.size()));
}

inline std::string encode_command(std::initializer_list<std::string_view> argv) {
  std::string out;
  append_command(out, argv);
  return out;
}

// Replaces the last empty argument in `out`, which must exist, with the concatenation of `parts`.
// This copies a large value once. Passing it through hiredis would copy it three times.
void fill_empty_argument(std::string& out, std::initializer_list<std::string_view> parts);

}  // namespace ragfs::redis
