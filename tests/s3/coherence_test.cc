// Runs the randomized coherence test with s3fs as the backend.
#include <fmt/core.h>

#include <cstdlib>

#include "tests/s3/s3_fixture.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"
#include "tools/stress/runner.h"

namespace ragfs::s3_test {
namespace {

class S3Coherence : public ::testing::TestWithParam<const char*> {};

TEST_P(S3Coherence, ReadsAreNeverStale) {
  // The workload writes files in place of directories and expects the store to reject that.
  const auto proxy = S3Server::shared().hierarchical_proxy();
  const auto open = [&]() -> Result<std::shared_ptr<FileSystem>> {
    s3::S3Config store = S3Server::shared().fresh_config();
    store.endpoint = proxy->endpoint();
    return as_file_system(s3::S3Backend::open(store)).value();
  };
  stress::StressSetting setting = stress::with_backend(stress::find_setting(GetParam()).value(), open);
  setting.mount.cached_grep = true;  // the default for configured mounts
  setting.mount.has_markers = true;
  stress::StressConfig config;
  config.seed = seed_of_run();
  config.operations = run_length(2'000, 100'000);
  config.deadline = Deadline::in_ms(300'000);
  const Result<stress::StressReport> report = stress::run_stress(setting, config);
  ASSERT_TRUE(report) << report.error().text();
  EXPECT_TRUE(report->passed()) << report->text();
  EXPECT_GT(report->hits, report->operations / 20) << report->text();
  fmt::print("{}\n", report->text());
}

INSTANTIATE_TEST_SUITE_P(Settings, S3Coherence, ::testing::Values("embedded", "in-process-faulty", "near-tier"),
                         [](const auto& info) {
                           std::string name = info.param;
                           std::ranges::replace(name, '-', '_');
                           return name == "in_process_faulty" ? name : name + "_FULL";
                         });

}  // namespace
}  // namespace ragfs::s3_test
