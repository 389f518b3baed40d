// Hides Markdown's delimiters from the search for credentials (privacy_extractor.h), so that they do not become part of
// a secret. For example, the secret in "password: **abc**" is "abc".
// Thread-safety: a pure function.
#pragma once

#include <string>
#include <string_view>

namespace ragfs::openviking {

// Replaces the delimiters of fenced blocks, `code spans` and **bold text** with spaces, which preserves offsets.
// Delimiters inside a fenced block or a code span are ordinary text. Takes linear time, apart from a lookup per run of
// backticks. `outline` is that of `text` (ascii_outline.h).
std::u32string blank_markdown_delimiters(std::u32string text, std::string_view outline);

}  // namespace ragfs::openviking
