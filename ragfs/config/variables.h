// Environment variables in configuration files.
//
// OpenViking expands $NAME and ${NAME} in ov.conf. The YAML file has no variables, so the same text is an error there:
// taking it literally would store files in a place that the user did not mean. YAML's tag `!!str` allows the text.
// No value is ever rewritten, because it may name the place of stored files.
// Thread safety: may be called from any thread, unless another one changes the environment.
#pragma once

#include <string>
#include <string_view>

namespace ragfs {

// Follows Python's os.path.expandvars(), which leaves a variable that is not set as it is.
std::string expand_variables(std::string_view text);

// Returns the first `$NAME` or `${NAME` of a YAML value that follows no other `$`, as a part of `value`, or "".
std::string_view first_variable(std::string_view value);

// Returns what must precede a YAML scalar with this text: "!!str " if it looks like a variable, and otherwise "".
std::string_view literal_tag_for(std::string_view text);

}  // namespace ragfs
