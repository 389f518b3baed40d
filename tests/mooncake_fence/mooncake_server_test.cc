// Tests the life of a Mooncake SSD through `ragfs serve`, its metrics and the `ragfs disk` commands.
#include <signal.h>

#include <fstream>

#include "tests/mooncake_fence/mooncake_fence_fixture.h"

namespace ragfs::engine_test {
namespace {

class MooncakeDiskServer : public MooncakeFence {
 protected:
  static constexpr int kFiles = 400;  // more than the segment holds

  ~MooncakeDiskServer() override {
    if (server_ <= 0) return;
    ::kill(server_, SIGTERM);
    EXPECT_TRUE(eventually([&] { return redis_test::has_exited(server_); }));
    redis_test::end_program(server_);
  }

  void serve() {
    const redis_test::TempDir& dir = cluster_.dir();
    std::filesystem::create_directory(dir / "tree");
    for (int i = 0; i < kFiles; ++i) std::ofstream(dir / fmt::format("tree/{}", i)) << content(i);
    std::ofstream(dir / "tokens") << token_ << " scopes=read,admin,metrics\n";
    std::filesystem::permissions(dir / "tokens", std::filesystem::perms::owner_read);
    std::ofstream(dir / "ragfs.yaml") << fmt::format(R"(
server: {{tokens_file: tokens}}
storage:
  agfs:
    mounts: [{{path: /, type: localfs, local_dir: tree}}]
    cache:
      provider: mooncake
      default_ttl_seconds: 600
      near_cache_bytes: 0
      state_dir: state
      mooncake:
        python: {}
        global_segment_size: 16MiB
        ssd_dir: {}
)",
                                                     cluster_.python(), disk_->directory());
    server_ = redis_test::start_program(
        {built("ragfs"), "--config", dir / "ragfs.yaml", "serve", "--address", address_}, dir / "server");
    ASSERT_TRUE(eventually([&] { return metrics().contains("ragfs_cache_provider_host_up 1"); }))
        << redis_test::log_tail(dir / "server");
  }
  static std::string content(int file) { return std::to_string(file) + std::string(kLargeBytes, 'x'); }
  static std::string output_of(const std::vector<std::string>& command) {
    std::string out;
    redis_test::run_program(command, &out);
    return out;
  }
  std::string get(const std::string& target) const {
    return output_of({"curl", "-s", "--noproxy", "*", "--oauth2-bearer", token_, url_ + target});
  }
  std::string metrics() const { return get("/metrics"); }
  std::string disk_command(std::vector<std::string> words) const {
    words.insert(words.begin(), {"env", "RAGFS_TOKEN=" + token_, built("ragfs"), "--server", url_, "disk"});
    return output_of(words);
  }
  bool all_files_are_correct() const {
    std::string expected;
    for (int i = 0; i < kFiles; ++i) expected += content(i);
    return get(fmt::format("/api/v1/files?path=/[0-{}]", kFiles - 1)) == expected;  // curl expands the range
  }
  void read_until_offloaded() {
    EXPECT_TRUE(eventually([&] {
      EXPECT_TRUE(all_files_are_correct());
      wait_ms(500);
      return HasFailure() || !object_files().empty();
    }));
  }

  const std::string address_ = fmt::format("127.0.0.1:{}", redis_test::free_port());
  const std::string url_ = "http://" + address_;
  const std::string token_ = "9d41c7e05ab8f3627c1e";
  pid_t server_ = 0;
};

TEST_F(MooncakeDiskServer, ReplacesAFailedDiskWithoutClientErrors) {
  ASSERT_NO_FATAL_FAILURE(make_disk());
  ASSERT_NO_FATAL_FAILURE(serve());
  const std::string directory = disk_->directory();
  const std::string gauge = fmt::format("ragfs_store_disk_fenced{{dir=\"{}\"}} ", directory);
  EXPECT_TRUE(metrics().contains(gauge + "0"));
  read_until_offloaded();

  ASSERT_TRUE(disk_->shut_down());
  EXPECT_TRUE(all_files_are_correct());
  EXPECT_TRUE(eventually([&] { return metrics().contains(gauge + "1"); }));
  EXPECT_TRUE(get("/api/v1/health").contains("the disk is fenced")) << get("/api/v1/health");
  EXPECT_TRUE(disk_command({"list"}).contains("fenced"));
  EXPECT_TRUE(disk_command({"drain", directory}).contains("can be unmounted"));
  EXPECT_TRUE(disk_command({"attach", directory}).contains("repair or replace the disk"));
  EXPECT_TRUE(disk_command({"list"}).contains("fenced")) << "a dead disk was attached";
  ASSERT_TRUE(disk_->unmount() && disk_->mount());

  EXPECT_EQ(disk_command({"attach", directory}), directory + " is serving\n");
  EXPECT_TRUE(metrics().contains(gauge + "0"));
  read_until_offloaded();
}

}  // namespace
}  // namespace ragfs::engine_test
