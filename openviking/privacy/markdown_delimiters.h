// Hides Markdown's delimiters from the privacy extractor, so that they do not become part of a secret.
// Thread-safety: a pure function.
#pragma once

#include <string>
#include <string_view>

namespace ragfs::openviking {

// Replaces the delimiters of fenced blocks, `code` and **bold** with spaces, which preserves offsets. Delimiters inside
// a fenced block or code are ordinary text. Takes linear time, apart from a lookup per run of backticks.
std::u32string blank_markdown_delimiters(std::u32string_view text);

}  // namespace ragfs::openviking
