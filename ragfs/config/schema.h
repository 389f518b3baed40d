// Generates the JSON Schema of the configuration file from the table of fields.
// Thread safety: pure function.
#pragma once

#include <string>

namespace ragfs {

// Returns an indented JSON Schema 2020-12 document that ends with a newline. A test checks that
// ragfs/config/schema.json equals it.
std::string config_schema_json();

}  // namespace ragfs
