// Environment variables in configuration files.
//
// OpenViking expands $NAME and ${NAME} in ov.conf. The YAML file has no variables, so the same text is an error there:
// taking it literally would store files in a place that the user did not mean. `$$NAME` stands for the text `$NAME`.
// Thread safety: may be called from any thread, unless another one changes the environment.
#pragma once

#include <string>
#include <string_view>

namespace ragfs {

// Follows Python's os.path.expandvars(), which leaves a variable that is not set as it is.
std::string expand_variables(std::string_view text);

// Returns the first `$NAME` or `${NAME` of a YAML value that is not escaped, as a part of `value`, or else "".
std::string_view first_variable(std::string_view value);

// Convert between a text and the YAML value that stands for it.
std::string escape_variables(std::string_view text);
std::string unescape_variables(std::string_view value);

}  // namespace ragfs
