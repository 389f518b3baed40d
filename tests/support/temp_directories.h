// Where a test finds the source tree and the programs that were built with it.
//
// Asked of the running test program, which lies in SOURCE/build/PRESET/tests, and not compiled in: a path in the
// compiler's command line would keep ccache from sharing objects between checkouts. Not for: the product.
// Thread-safety: free functions without state.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>

namespace ragfs {

// A program of this build, such as "ragfs".
inline std::string built_program(std::string_view name) {
  return std::filesystem::read_symlink("/proc/self/exe").parent_path().parent_path() / name;
}

// A file or folder of the source tree, such as "docs/metrics.md".
inline std::string source_file(std::string_view name) {
  return std::filesystem::path(built_program("")).parent_path().parent_path().parent_path() / name;
}

}  // namespace ragfs
