// split_words(): splits an input line of `ragfs shell` into arguments.
// Thread safety: pure function.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "ragfs/error.h"

namespace ragfs::cli {

// White space separates words, except inside single or double quotes. Outside single quotes, a backslash escapes the
// next character. A '#' at the start of a word begins a comment.
// Errors: invalid_argument for an unterminated quote.
Result<std::vector<std::string>> split_words(std::string_view line);

}  // namespace ragfs::cli
