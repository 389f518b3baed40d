// Tells a test whether this program contains the code that disables a rule (see README.md).
//
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <string>
#include <string_view>

#include "tests/support/build_paths.h"

namespace ragfs {

// False if the rule needs a patch and this is not a mutated program.
inline bool can_disable(std::string_view rule_name) {
  return std::getenv("RAGFS_TEST_MUTANTS") != nullptr ||
         !std::filesystem::exists(source_file("tests/mutants/" + std::string(rule_name) + ".patch"));
}

}  // namespace ragfs
