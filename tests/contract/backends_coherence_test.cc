// Runs the randomized coherence test on localfs, PostgreSQL and MariaDB. tests/coherence covers memfs and SQLite, and
// tests/s3 covers s3fs.
#include <fmt/core.h>

#include <cstdlib>

#include "tests/contract/backend_contract.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"
#include "tools/stress/runner.h"

namespace ragfs::contract {
namespace {

class BackendCoherence : public ::testing::TestWithParam<BackendCase> {};

std::vector<BackendCase> coherence_backends() {
  std::vector<BackendCase> chosen = all_backends();
  std::erase_if(chosen, [](const BackendCase& backend) {
    return backend.name != "localfs" && !backend.name.starts_with("postgresql") && !backend.name.starts_with("mariadb");
  });
  return chosen;
}
INSTANTIATE_TEST_SUITE_P(Backends, BackendCoherence, ::testing::ValuesIn(coherence_backends()), backend_name);

TEST_P(BackendCoherence, ReadsAreNeverStale_SEEDED) {
  const BackendHarness harness = GetParam().make();
  const auto backend = [&]() -> Result<std::shared_ptr<FileSystem>> { return harness.fs; };
  const stress::StressSetting setting =
      stress::with_backend(stress::find_setting("in-process-faulty").value(), backend);
  stress::StressConfig config;
  config.seed = seed_of_run();
  config.operations = run_length(GetParam().remote ? 3'000 : 10'000, 100'000);
  config.deadline = Deadline::in_ms(300'000);
  const Result<stress::StressReport> report = stress::run_stress(setting, config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_TRUE(report->passed()) << report->text();
  EXPECT_GT(report->hits, report->operations / 20) << report->text();
  fmt::print("{}\n", report->text());
}

}  // namespace
}  // namespace ragfs::contract
