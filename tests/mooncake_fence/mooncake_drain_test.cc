// Tests that an operator can drain, replace and attach the SSD of a Mooncake segment owner.
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <fstream>

#include "tests/mooncake_fence/mooncake_fence_fixture.h"

namespace ragfs::engine_test {
namespace {

using MooncakeDiskReplacement = MooncakeFence;

TEST_F(MooncakeDiskReplacement, DrainsAndAttaches_FULL) {
  ASSERT_NO_FATAL_FAILURE(start_with_objects());
  const std::string directory = disk_->directory();
  EXPECT_EQ(owner_->drain_disk("/other", 0, soon()).error().code, ErrorCode::not_found);
  EXPECT_EQ(owner_->drain_disk(directory, 600'000, Deadline::in_ms(300)).error().code, ErrorCode::timeout);
  EXPECT_EQ(gauge("disk_draining"), 1);
  EXPECT_EQ(hits(*peer_, on_disk_), on_disk_) << "reads are served during the grace period";
  EXPECT_EQ(owner_->attach_disk(directory, soon()).error().code, ErrorCode::would_block);

  ASSERT_TRUE(owner_->drain_disk(directory, 0, soon()));
  ASSERT_TRUE(disk_->unmount());
  EXPECT_EQ(gauge("disk_drained"), 1);
  EXPECT_EQ(gauge("disk_fenced"), 0);
  EXPECT_FALSE(advertised());
  EXPECT_EQ(hits(*peer_, in_memory_), in_memory_);

  std::filesystem::create_directory(directory);  // below the mount point
  const Result<void> refused = owner_->attach_disk(directory, soon());
  ASSERT_FALSE(refused);
  EXPECT_TRUE(refused.error().message.contains("no longer mounted")) << refused.error().text();
  EXPECT_EQ(state(), State::drained);

  ASSERT_TRUE(disk_->mount());
  std::ofstream(directory + "/notes.meta") << "not an object";
  const int other_node = ::open(directory.c_str(), O_RDONLY | O_CLOEXEC);
  ASSERT_EQ(::flock(other_node, LOCK_EX), 0);
  EXPECT_FALSE(owner_->attach_disk(directory, Deadline::in_ms(200)));
  EXPECT_EQ(state(), State::drained) << "no attach without the lock";
  ::close(other_node);

  const int64_t start_ns = Clock::system().monotonic_ns();
  const Result<void> attached = owner_->attach_disk(directory, soon());
  ASSERT_TRUE(attached) << attached.error().text();
  fmt::print("attached in {} ms\n", ms_since(start_ns));
  EXPECT_EQ(state(), State::serving);
  EXPECT_TRUE(object_files().empty());
  EXPECT_TRUE(std::filesystem::exists(directory + "/notes.meta"));
  EXPECT_FALSE(advertised());
  EXPECT_EQ(hits(*peer_, in_memory_), Keys{}) << "the old host's segment must be gone, without read errors";
  EXPECT_EQ(put_all(*owner_, keys("again", 100), kLargeBytes), "");
  EXPECT_TRUE(eventually([&] { return !object_files().empty(); }));

  ASSERT_TRUE(disk_->shut_down());
  EXPECT_TRUE(eventually([&] { return unmounted(); })) << "an attached disk is monitored too";
  EXPECT_EQ(state(), State::fenced);
}

TEST_F(MooncakeDiskReplacement, DrainLastsAcrossRestarts_FULL) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  start_owner();
  ASSERT_TRUE(owner_->drain_disk(disk_->directory(), 0, soon()));
  owner_.reset();
  start_owner();
  EXPECT_TRUE(eventually([&] { return state() == State::drained; }));
  ASSERT_TRUE(disk_->unmount());

  owner_.reset();
  std::filesystem::create_directory(disk_->directory());  // below the mount point
  start_owner();
  EXPECT_EQ(state(), State::absent);
  EXPECT_TRUE(std::filesystem::is_empty(disk_->directory()));
}

TEST_F(MooncakeDiskReplacement, MissingDirectoryIsAConfigurationError) {
  const auto made = engine::EngineProvider::create(cluster_.config_with_ssd(cluster_.dir() / "none"));
  ASSERT_FALSE(made);
  EXPECT_EQ(made.error().code, ErrorCode::config);
  EXPECT_TRUE(made.error().message.contains("is not a directory")) << made.error().text();
}

}  // namespace
}  // namespace ragfs::engine_test
