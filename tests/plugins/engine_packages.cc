#include "tests/plugins/engine_packages.h"

#include <cstdlib>
#include <filesystem>
#include <stdexcept>

#include "tests/plugins/engine_fixture.h"
#include "tests/support/build_paths.h"

namespace ragfs::engine_test {

std::string engine_python() {
  const char* const selected = std::getenv("RAGFS_TEST_ENGINES");
  const std::string environment = selected == nullptr ? "venv" : selected;
  redis_test::test_tool(environment + "/requirements.sha256");  // written last
  return source_file("build/" + environment + "/bin/python3");
}

std::string engine_packages() {
  const std::filesystem::path lib = std::filesystem::path(engine_python()).parent_path().parent_path() / "lib";
  for (const auto& version : std::filesystem::directory_iterator(lib)) {
    if (std::filesystem::exists(version.path() / "site-packages/mooncake")) return version.path() / "site-packages";
  }
  throw std::runtime_error("no engine wheels in " + lib.string());
}

std::string missing_plugin(const std::string& name) {
  if (std::filesystem::exists(built("libragfs_engine_" + name + ".so"))) return {};
  return "the plugin was not built: run `./test --integration` (openYuanrong has no wheel for Python 3.13)";
}

}  // namespace ragfs::engine_test
