// Fixture for the tests of coordination on one host: a private directory, and children of fork().
// Thread safety: a fixture belongs to one test.
#pragma once

#include <gtest/gtest.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <functional>
#include <string>
#include <vector>

namespace ragfs {

class HostFixture : public ::testing::Test {
 protected:
  void SetUp() override {
    std::string pattern = std::filesystem::temp_directory_path() / "ragfs-host-XXXXXX";
    ASSERT_NE(::mkdtemp(pattern.data()), nullptr);
    base = std::filesystem::canonical(pattern);
  }
  void TearDown() override {
    std::error_code ignored;
    std::filesystem::remove_all(base, ignored);
  }

  // Runs `work` in a child, which exits with 0 if it returns true.
  static pid_t start_child(const std::function<bool()>& work) {
    const pid_t pid = ::fork();
    if (pid != 0) return pid;
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    ::_exit(work() ? 0 : 1);
  }
  // Waits until the child ends or stops. Returns its exit code, or the negated signal.
  static int wait_for_child(pid_t pid) {
    int status = 0;
    EXPECT_EQ(::waitpid(pid, &status, WUNTRACED), pid);
    if (WIFSTOPPED(status)) return -WSTOPSIG(status);
    return WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
  }
  static int run_child(const std::function<bool()>& work) { return wait_for_child(start_child(work)); }

  std::vector<std::filesystem::path> files() const {
    return {std::filesystem::directory_iterator(base), std::filesystem::directory_iterator()};
  }

  std::string base;
};

}  // namespace ragfs
