// Escapes the characters with which a name could control a terminal, forge a log line or hide its own text: C0 and C1
// control characters, and invisible or bidirectional formatting characters. Logs and commands share these functions.
//
// Thread-safety: pure functions.
#pragma once

#include <string>
#include <string_view>

namespace ragfs {

// Replaces each byte of such a character, and each byte that is not valid UTF-8, with \xNN.
std::string escape_controls(std::string_view text);

// The same for a name. If anything was replaced, also doubles each backslash so that the result is unambiguous.
std::string escape_for_terminal(std::string_view name);

// For a JSON text, or for YAML whose strings have double quotes. Their writers escape only C0 control characters, so
// this replaces the other such characters with \uNNNN, which does not change the parsed value.
std::string escape_controls_in_json(std::string_view json);

}  // namespace ragfs
