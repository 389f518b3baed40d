#include "ragfs/runtime/mooncake_python.h"

#include <cstdlib>
#include <filesystem>

namespace ragfs {

std::string mooncake_python(const std::string& configured, const std::string& host) {
  if (!configured.empty()) return configured;
  const char* const from_env = std::getenv("MOONCAKE_PYTHON");
  if (from_env != nullptr && *from_env != '\0') return from_env;
  const std::filesystem::path venv = std::filesystem::path(host).parent_path().parent_path() / "venv";
  std::error_code error;
  // scripts/install_test_tools.sh writes this file last, so it marks a complete installation.
  if (std::filesystem::exists(venv / "requirements.sha256", error)) return venv / "bin/python3";
  return "python3";
}

}  // namespace ragfs
