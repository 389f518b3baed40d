// Formats file names, sizes, counts, times and modes for display.
// Thread safety: pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/size_text.h"
#include "ragfs/base/terminal_text.h"
#include "ragfs/file_system.h"

namespace ragfs::cli {

// Like escape_controls(), but keeps the line breaks.
std::string escape_lines(std::string_view text);

// Replaces each byte that is not part of a valid UTF-8 sequence with U+FFFD.
std::string replace_invalid_bytes(std::string_view text);

// Returns `text` as one word of a POSIX shell command, in quotes if necessary.
std::string quote_for_shell(std::string_view text);

// Returns the parts of `text` between the separators, as views. Keeps empty parts, so there is always at least one.
std::vector<std::string_view> split_text(std::string_view text, char separator);
// The number of directories above the last component of a relative path: 0 for "a", 1 for "a/b".
size_t depth_of(std::string_view rel_path);

// "1,234,567".
std::string format_count(uint64_t count);
// "1 file", "2 files".
std::string format_quantity(uint64_t count, std::string_view singular, std::string_view plural);
// "320 us", "1.53 s".
std::string format_duration(int64_t ns);
// "2026-01-31 23:59", in the local time zone. `ns` is Unix time.
std::string format_local_time(int64_t ns);
// "drwxr-xr-x".
std::string format_mode(const FileInfo& info);
std::string_view kind_text(FileKind kind);  // "file", "directory", "other"

}  // namespace ragfs::cli
