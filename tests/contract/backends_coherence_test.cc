// Runs the randomized coherence test on localfs, PostgreSQL and MariaDB. tests/coherence covers memfs and SQLite, and
// tests/s3 covers s3fs.
#include <fmt/core.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "ragfs/backends/local/silly_rename.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "tests/contract/backend_contract.h"
#include "tests/support/eventually.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"
#include "tools/stress/runner.h"

namespace ragfs::contract {
namespace {

// An overwrite on NFS leaves a silly rename, which the kernel removes in the background. That changes the directory's
// time. The oracle allows changes only during a mutation, so this wrapper extends each one until that removal.
class SillyRenameWaiter : public ForwardingFileSystem<SillyRenameWaiter> {
 public:
  explicit SillyRenameWaiter(const BackendHarness& harness)
      : ForwardingFileSystem(harness.fs), root_(harness.dir->path()) {}

  auto forward(Operation operation, const Context&, const auto& call) {
    auto result = call(inner());
    if (!is_mutation(operation)) return result;
    EXPECT_TRUE(eventually([&] { return !has_silly_rename(); }));
    return result;
  }

 private:
  bool has_silly_rename() const {
    return std::ranges::any_of(std::filesystem::recursive_directory_iterator(root_),
                               [](const auto& entry) { return is_silly_rename(entry.path().filename().native()); });
  }

  const std::filesystem::path root_;
};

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
  const auto backend = [&]() -> Result<std::shared_ptr<FileSystem>> {
    if (GetParam().name != "localfs" || !volume_kind().starts_with("nfs")) return harness.fs;
    return std::make_shared<SillyRenameWaiter>(harness);
  };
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
