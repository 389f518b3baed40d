// check_json(): checks that a text is strict JSON. The YAML parser accepts more than JSON, but an ov.conf that
// OpenViking rejects must be rejected here too.
// Thread safety: pure function.
#pragma once

#include <string_view>

#include "ragfs/error.h"

namespace ragfs {

// Errors: config, "FILE:LINE:COLUMN: not valid JSON: ...".
Result<void> check_json(std::string_view text, std::string_view file);

}  // namespace ragfs
