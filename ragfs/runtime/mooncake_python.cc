#include "ragfs/runtime/mooncake_python.h"

#include <cstdlib>
#include <filesystem>

namespace ragfs {

std::string mooncake_python(const std::string& configured, const std::string& host) {
  if (!configured.empty()) return configured;
  const char* const named = std::getenv("MOONCAKE_PYTHON");
  if (named != nullptr && *named != '\0') return named;
  const std::filesystem::path venv = std::filesystem::path(host).parent_path().parent_path() / "venv";
  std::error_code error;
  // scripts/install_test_tools.sh writes this file last: without it packages are missing.
  if (std::filesystem::exists(venv / "requirements.sha256", error)) return venv / "bin/python3";
  return "python3";
}

}  // namespace ragfs
