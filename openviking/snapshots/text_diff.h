// unified_diff(): compares two texts line by line, with the output format of upstream's git_diff_text.
//
// Thread-safety: a pure function.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "openviking/client/client_error.h"

namespace ragfs::openviking {

struct DiffRequest {
  std::string_view before;  // UTF-8; a line ends with "\n", "\r\n" or "\r"
  std::string_view after;
  std::string_view before_name;  // for the header
  std::string_view after_name;
  // After this time, the lines that have not been compared are reported as replaced. The diff is longer but correct.
  uint64_t timeout_ms = 500;
  uint64_t max_output_bytes = 20 << 20;
};

// Returns "" if the texts are equal. Errors: AGFSResourceExhaustedError (max_output_bytes); RuntimeError
// if libgit2, which compares the lines, fails.
ClientResult<std::string> unified_diff(const DiffRequest& request);

}  // namespace ragfs::openviking
