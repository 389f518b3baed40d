// Single-flight reads must not carry a result from one caller's root to another's.
#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>
#include <thread>

#include "ragfs/runtime/instance.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::server {
namespace {

class SafetySingleFlight : public testing::Test {
 protected:
  void SetUp() override {
    directory_ = (std::filesystem::temp_directory_path() / "ragfs_confinement_XXXXXX").string();
    ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
    std::filesystem::create_directory(directory_ + "/acme");
    std::filesystem::create_directory(directory_ + "/other");
    std::ofstream(directory_ + "/other/secret") << "secret";
    std::filesystem::create_directory_symlink("../other", directory_ + "/acme/link");
    MountConfig mount;
    mount.path = "/local";
    mount.type = "localfs";
    mount.local_dir = directory_;
    Config config;
    config.mounts = {mount};
    auto opened = Instance::open(config);
    ASSERT_TRUE(opened) << opened.error().text();
    instance_ = std::move(*opened);
  }
  void TearDown() override {
    instance_.reset();
    std::filesystem::remove_all(directory_);
  }

  // Returns the file's contents, the name in the listing, or the kind of error.
  std::string read_through_link(bool confined, bool listing) {
    Context ctx;
    if (confined) ctx.root = *Path::parse("/local/acme");
    if (listing) {
      const auto entries = instance_->fs().read_dir(ctx, *Path::parse("/local/acme/link"));
      return entries ? entries->at(0).name : std::string(kind_name(entries.error().code));
    }
    const auto data = instance_->fs().read(ctx, *Path::parse("/local/acme/link/secret"), 0, 0);
    return data ? data->str() : std::string(kind_name(data.error().code));
  }

  uint64_t followers() const {
    for (const auto& [name, value] : instance_->cache_report().counters) {
      if (name == "inflight_follower") return value;
    }
    return 0;
  }

  std::string directory_;
  std::unique_ptr<Instance> instance_;
};

TEST_F(SafetySingleFlight, EachCallerGetsTheResultForItsOwnRoot) {
  for (const bool listing : {false, true}) {
    for (const bool tenant_leads : {false, true}) {
      SCOPED_TRACE(testing::Message() << "listing=" << listing << " tenant_leads=" << tenant_leads);
      const uint64_t before = followers();
      const auto paused = PausePoints::arm(listing ? "fill.after_backend_list" : "fill.after_backend_read");
      std::string leader_result;
      std::string follower_result;
      std::jthread leader([&] { leader_result = read_through_link(tenant_leads, listing); });
      ASSERT_TRUE(paused->wait_for_arrival());
      std::jthread follower([&] { follower_result = read_through_link(!tenant_leads, listing); });
      const Deadline deadline = Deadline::in_ms(20'000);
      while (followers() == before && !deadline.expired()) std::this_thread::yield();
      EXPECT_EQ(followers(), before + 1);
      paused->release();
      leader.join();
      follower.join();
      EXPECT_EQ(tenant_leads ? leader_result : follower_result, "permission_denied");
      EXPECT_EQ(tenant_leads ? follower_result : leader_result, "secret");
    }
  }
}

}  // namespace
}  // namespace ragfs::server
