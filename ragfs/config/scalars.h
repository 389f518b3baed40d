// Reads booleans, numbers and sizes in the spellings that people and templates write. The YAML file, ov.conf and the
// command's options share these functions. Each returns nothing if the text is not such a value.
// Thread safety: pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace ragfs {

// Like Python's str.strip(), this also removes Unicode's spaces, such as the no-break space of a copied text.
std::string without_outer_spaces(std::string_view text);
// Changes only ASCII letters.
std::string in_lower_case(std::string_view text);

// Accepts what OpenViking (pydantic) does: true, yes, on and 1, their opposites, and their first letters, in any case.
std::optional<bool> parse_ov_boolean(std::string_view text);

// Accepts "2.5", "+3", "1_000" and "1e6", but no infinity.
std::optional<double> parse_real(std::string_view text);

// Like parse_real(), for a whole number.
std::optional<int64_t> parse_whole(std::string_view text);

// Returns the bytes of a size such as "1048576", "64MiB", "10 GB" or "1.5g". Every unit is a power of 1024.
std::optional<uint64_t> parse_byte_size(std::string_view text);

}  // namespace ragfs
