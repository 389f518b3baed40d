// Checks that the plugin and mooncake_adapter.py handle error codes, devices and versions alike. Needs no store.
#include <dlfcn.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <vector>

#include "plugins/mooncake/devices.h"
#include "plugins/mooncake/status.h"
#include "tests/redis/redis_server.h"
#include "tests/support/build_paths.h"

namespace ragfs::engine_test {
namespace {

// Prints a Python expression, in which `host` is the module mooncake_adapter, and returns the output.
std::string eval_in_host(const std::string& expression, const std::vector<std::string>& environment = {}) {
  std::vector<std::string> command = {"env"};
  command.insert(command.end(), environment.begin(), environment.end());
  const std::string program =
      "import sys; sys.path.insert(0, sys.argv[1]); import mooncake_adapter as host; print(" + expression + ")";
  command.insert(command.end(), {"python3", "-B", "-c", program, source_file("plugins/mooncake")});
  std::string out;
  EXPECT_EQ(redis_test::run_program(command, &out), 0) << out;
  return out.substr(0, out.find_last_not_of('\n') + 1);
}

const std::map<int32_t, std::vector<int64_t>> kMooncakeCodes = {
    {RAGFS_ENGINE_MISS, {-702, -703, -704, -707, -710, -712, -1101, -1102}},
    {RAGFS_ENGINE_UNAVAILABLE, {-101,  -103,  -706,  -708,  -714,  -800,  -900,  -903,  -1000, -1001, -1002,
                                -1003, -1004, -1005, -1006, -1007, -1008, -1009, -1010, -1011, -1601}},
    {RAGFS_ENGINE_TIMEOUT, {-901, -1600}},
    {RAGFS_ENGINE_INVALID_ARGUMENT, {-400, -600}},
    {RAGFS_ENGINE_INVALID_DATA, {-801}},
    {RAGFS_ENGINE_FULL, {-10, -200, -1203, -1204, -1700}},
    {RAGFS_ENGINE_NOT_SUPPORTED, {-902, -1012}},
    {RAGFS_ENGINE_EXISTS, {-705}},
    {RAGFS_ENGINE_INTERNAL, {-1, -500, -601, -1100, -1103, -1500}},
};

TEST(MooncakeMapping, MapsEveryErrorCode) {
  std::string code_list;
  std::string expected;
  for (const auto& [status, codes] : kMooncakeCodes) {
    for (const int64_t code : codes) {
      EXPECT_EQ(mooncake::status_of(code), status) << code;
      code_list += std::to_string(code) + ",";
      expected += (expected.empty() ? "" : " ") + std::to_string(code) + ":" + std::to_string(status);
    }
  }
  EXPECT_EQ(eval_in_host("*[f'{code}:{host.STATUS.get(code, host.INTERNAL)}' for code in (" + code_list + ")]"),
            expected);
}

// A fake sysfs with the device ub0, and a liburma that reports MOCK_URMA_DEVICES devices.
class MockUrma {
 public:
  MockUrma() {
    std::filesystem::create_directories(dir_ / "ubcore/ub0");
    std::ofstream(dir_ / "urma.c") << "#include <stdlib.h>\n"
                                      "void **urma_get_device_list(int *count) {\n"
                                      "  static void *devices[1];\n"
                                      "  *count = atoi(getenv(\"MOCK_URMA_DEVICES\"));\n"
                                      "  return *count > 0 ? devices : NULL;\n"
                                      "}\n";
    std::string out;
    EXPECT_EQ(redis_test::run_program(
                  {"gcc", "-shared", "-fPIC", "-Wl,-soname,liburma.so.0", "-o", library(), dir_ / "urma.c"}, &out),
              0)
        << out;
  }
  const std::string& classes() const { return dir_.path(); }
  std::string library() const { return dir_ / "liburma.so.0"; }

 private:
  redis_test::TempDir dir_;
};

using Problem = std::function<std::string(const std::string& protocol, const std::string& device, int found)>;

void expect_device_checks(const Problem& problem) {
  EXPECT_EQ(problem("ub", "ub0", 0), "protocol ub: liburma finds no device; it may be a mock");
  EXPECT_EQ(problem("ub", "ub0", 1), "");
  EXPECT_NE(problem("ub", "ub1", 1).find("there is no device ub1"), std::string::npos);
  EXPECT_EQ(problem("ubshmem", "ub1", 0), "") << "ubshmem needs no device";
}

TEST(MooncakeMapping, PluginRejectsMockUbAndAcceptsUbshmem) {
  const MockUrma urma;
  // Later dlopen() calls for this soname return the library that is already loaded.
  ASSERT_NE(::dlopen(urma.library().c_str(), RTLD_NOW | RTLD_LOCAL), nullptr) << ::dlerror();
  expect_device_checks([&](const std::string& protocol, const std::string& device, int found) {
    ::setenv("MOCK_URMA_DEVICES", std::to_string(found).c_str(), 1);
    return mooncake::device_problem(protocol, device, urma.classes());
  });
}

TEST(MooncakeMapping, HostRejectsMockUbAndAcceptsUbshmem) {
  const MockUrma urma;
  expect_device_checks([&](const std::string& protocol, const std::string& device, int found) {
    return eval_in_host("host.device_problem('" + protocol + "', '" + device + "', '" + urma.classes() + "')",
                        {"LD_LIBRARY_PATH=" + urma.classes(), "MOCK_URMA_DEVICES=" + std::to_string(found)});
  });
}

TEST(MooncakeMapping, WarnsAboutOtherVersions) {
  const auto warnings = [](const std::string& version) {
    return eval_in_host("*host.mooncake_versions.version_warnings('" + version + "')");
  };
  EXPECT_EQ(warnings("0.3.13.post1"), "");
  EXPECT_EQ(warnings("0.3.15"), "");
  EXPECT_EQ(warnings("0.4.0"), "Mooncake's client is 0.4.0; only 0.3.15 and 0.3.13 have been tested");
}

}  // namespace
}  // namespace ragfs::engine_test
