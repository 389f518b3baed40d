// Drains and locks of Mooncake's disk that need no host. tests/mooncake_fence has those with a real master.
#include "ragfs/providers/plugin/offload_disk.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/file.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <string>
#include <thread>

namespace ragfs::engine {
namespace {

class OffloadDiskDrain : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
    disk_.emplace(OffloadDiskConfig{.directory = directory_}, StoreLog());
    ASSERT_TRUE(disk_->open());
    ASSERT_EQ(disk_->describe().state, ProviderDisk::State::serving);
  }
  void TearDown() override {
    if (disk_) disk_->close(Deadline::in_ms(20'000));
    std::error_code ignored;
    std::filesystem::remove_all(directory_, ignored);
  }

  std::string directory_ = testing::TempDir() + "offload_disk_XXXXXX";
  std::optional<OffloadDisk> disk_;
};

TEST_F(OffloadDiskDrain, IsSavedWhenTheGracePeriodBegins) {
  ASSERT_FALSE(disk_->on_host_start().empty());  // without a host that uses the disk, there is no grace period
  ASSERT_FALSE(disk_->drain(/*grace_ms=*/3'600'000, Deadline::in_ms(0)));
  const Deadline deadline = Deadline::in_ms(20'000);
  while (!std::filesystem::exists(directory_ + "/DRAIN")) {
    ASSERT_FALSE(deadline.expired());
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  EXPECT_EQ(disk_->describe().state, ProviderDisk::State::draining);
}

TEST_F(OffloadDiskDrain, WaitsForATimedOutAttach) {
  ASSERT_TRUE(disk_->drain(0, Deadline::in_ms(20'000)));
  // A lease blocks the probe's open(). The kernel then signals the lease's holder, and SIGURG is ignored by default.
  const int hung_probe = ::open((directory_ + "/PROBE").c_str(), O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
  ASSERT_EQ(::fcntl(hung_probe, F_SETSIG, SIGURG), 0);
  ASSERT_EQ(::fcntl(hung_probe, F_SETLEASE, F_RDLCK), 0);
  EXPECT_FALSE(disk_->attach(Deadline::in_ms(0)));
  const Result<void> early = disk_->drain(0, Deadline::in_ms(0));
  ::close(hung_probe);
  ASSERT_FALSE(early);
  EXPECT_EQ(early.error().code, ErrorCode::timeout);
  EXPECT_TRUE(disk_->drain(0, Deadline::in_ms(20'000)));
  EXPECT_TRUE(std::filesystem::exists(directory_ + "/DRAIN"));
}

TEST_F(OffloadDiskDrain, KeepsTheLockWhileTheHostUsesTheDisk) {
  const auto is_locked = [&] {
    const int fd = ::open(directory_.c_str(), O_RDONLY | O_CLOEXEC);
    const bool is_refused = ::flock(fd, LOCK_EX | LOCK_NB) != 0;
    ::close(fd);
    return is_refused;
  };
  ASSERT_FALSE(disk_->on_host_start().empty());
  ASSERT_FALSE(disk_->on_host_start().empty());  // a restart of the host
  ASSERT_FALSE(disk_->drain(0, Deadline::in_ms(300)));
  EXPECT_TRUE(is_locked());
  ASSERT_TRUE(disk_->on_host_start().empty());  // the next host starts without the disk
  ASSERT_TRUE(disk_->drain(0, Deadline::in_ms(20'000)));
  EXPECT_FALSE(is_locked());
}

}  // namespace
}  // namespace ragfs::engine
