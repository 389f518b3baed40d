// Locates the source tree and the programs of the current build, for tests and benchmarks.
//
// The paths derive from the running program, which is in SOURCE/build/PRESET/tests. They are not compiled in, because a
// path on the compiler's command line would prevent ccache from sharing objects between checkouts.
// Thread safety: no state.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>

namespace ragfs {

// Returns the path of a program of this build, such as "ragfs".
inline std::string built_program(std::string_view name) {
  return std::filesystem::read_symlink("/proc/self/exe").parent_path().parent_path() / name;
}

// Returns the path of a file or directory in the source tree, such as "docs/reference/metrics.md".
inline std::string source_file(std::string_view name) {
  return std::filesystem::path(built_program("")).parent_path().parent_path().parent_path() / name;
}

}  // namespace ragfs
