#include "ragfs/base/fork_guard.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <thread>

#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sleep.h"
#include "tests/support/eventually.h"

namespace ragfs {
namespace {

bool holds_in_child(const std::function<bool()>& condition) {
  const pid_t child = ::fork();
  if (child == 0) {
    ::alarm(60);
    ::_exit(condition() ? 0 : 1);
  }
  int status = -1;
  return ::waitpid(child, &status, 0) == child && status == 0;
}

bool is_socket(int fd) {
  struct stat status = {};
  return ::fstat(fd, &status) == 0 && S_ISSOCK(status.st_mode);
}

TEST(SafetyForkGuard, RunsInEveryDescendantUntilItIsDestroyed) {
  int depth = 0;
  int forks = 0;
  ForkGuard guard([&] { ++depth; }, [&] { ++forks; });
  EXPECT_TRUE(holds_in_child([&] { return depth == 1 && holds_in_child([&] { return depth == 2; }); }));
  guard = {};
  EXPECT_TRUE(holds_in_child([&] { return depth == 0; }));
  EXPECT_EQ(forks, 1);
}

TEST(SafetyForkGuard, AChildFindsTheMutexFreeAndItsDataConsistent) {
  Mutex mutex;
  std::atomic<int> steps{0};
  const std::jthread busy([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      const ForkSafeLock lock(mutex);
      ++steps;
      std::this_thread::yield();
      ++steps;
    }
  });
  for (int i = 0; i < 50; ++i) {
    ASSERT_TRUE(eventually([&, before = steps.load()] { return steps > before; }));
    ASSERT_TRUE(holds_in_child([&] {
      const ForkSafeLock lock(mutex);
      return steps % 2 == 0;
    }));
  }
}

TEST(SafetyForkGuard, DeferForkMayWaitForALaterDeferFork) {
  OneShotEvent entered;
  OneShotEvent forked;
  std::atomic<bool> finished{false};
  const std::jthread outer([&] {
    {
      const DeferFork defer_fork;
      entered.set();
      sleep_until(Deadline::in_ms(100));  // lets fork() begin to wait
      std::jthread([&] {
        const DeferFork inner;
        finished = true;
      }).join();
    }
    forked.wait_until(Deadline::never());  // in the child, TSan would report a finished thread as leaked
  });
  ASSERT_TRUE(entered.wait_until(Deadline::never()));
  EXPECT_TRUE(holds_in_child([&] { return finished.load(); }));
  forked.set();
}

TEST(SafetyForkGuard, ClosesOnlyTheDescriptorThatWasRegistered) {
  int ends[2];
  ASSERT_EQ(::socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
  const ForkGuard guard = close_on_fork(ends[0]);
  EXPECT_TRUE(holds_in_child([&] { return !is_socket(ends[0]) && is_socket(ends[1]); }));
  EXPECT_EQ(::write(ends[0], "x", 1), 1);
  ASSERT_EQ(::dup2(ends[1], ends[0]), ends[0]);  // the number now names another socket
  EXPECT_TRUE(holds_in_child([&] { return is_socket(ends[0]); }));
  ::close(ends[0]);
  ::close(ends[1]);
}

}  // namespace
}  // namespace ragfs
