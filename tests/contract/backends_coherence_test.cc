// The randomized test of the cache over the backends that other tests of it do not run on: a directory of the host and
// the database servers. (memfs and SQLite are settings of its own, in tests/coherence; a store of S3 is in tests/s3.)
#include <fmt/core.h>

#include <cstdlib>
#include <random>

#include "tests/contract/backend_contract.h"
#include "tools/stress/runner.h"

namespace ragfs::contract {
namespace {

class BackendCoherence : public ::testing::TestWithParam<BackendCase> {};

std::vector<BackendCase> others() {
  std::vector<BackendCase> chosen = all_backends();
  std::erase_if(chosen, [](const BackendCase& backend) {
    return backend.name != "localfs" && backend.name != "postgresql" && backend.name != "mariadb";
  });
  return chosen;
}
INSTANTIATE_TEST_SUITE_P(Backends, BackendCoherence, ::testing::ValuesIn(others()), backend_name);

TEST_P(BackendCoherence, EveryAnswerIsWhatTheBackendHeld) {
  const BackendHarness harness = GetParam().make();
  const auto backend = [&]() -> Result<std::shared_ptr<FileSystem>> { return harness.fs; };
  const stress::StressSetting setting =
      stress::over_backend(stress::find_setting("in-process-faulty").value(), backend);
  stress::StressConfig config;
  config.seed = std::random_device{}();
  config.operations = std::getenv("RAGFS_TEST_FULL") != nullptr ? 100'000 : GetParam().remote ? 3'000 : 10'000;
  config.deadline = Deadline::in_ms(300'000);
  const Result<stress::StressReport> report = stress::run_stress(setting, config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_TRUE(report->passed()) << report->text();
  EXPECT_GT(report->hits, report->operations / 20) << report->text();
  fmt::print("{}\n", report->text());
}

}  // namespace
}  // namespace ragfs::contract
