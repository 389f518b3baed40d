// Tests of Client. The concurrency test mimics asyncio.to_thread() and is mainly intended for ThreadSanitizer.
#include "openviking/client/client.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <string>
#include <thread>
#include <vector>

#include "openviking/client/client_metrics.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/runtime/metrics/metrics_page.h"
#include "tests/redis/redis_server.h"
#include "tests/support/hooks/pause_points.h"

namespace ragfs::openviking {
namespace {

constexpr int kThreads = 64;

uint64_t reads_per_phase() { return std::getenv("RAGFS_TEST_FULL") != nullptr ? 60'000 : 2'000; }

std::unique_ptr<Client> open_client(bool encrypted) {
  Options options;
  options.cache_enabled = true;
  options.config.cache.provider = "embedded";
  options.config.cache.name_space = encrypted ? "threads-encrypted" : "threads-plain";
  options.pathlock.lock_timeout_secs = 60.0;
  if (encrypted) options.keys = std::make_shared<const KeyRing>(SecretKey());
  return std::move(*Client::open(std::move(options)));
}

class ClientConcurrency : public ::testing::TestWithParam<bool> {};

TEST_P(ClientConcurrency, ConcurrentCallsNeverReturnTornReads) {
  const std::unique_ptr<Client> client = open_client(GetParam());
  ASSERT_TRUE(client->mounts().mount("memfs", "/local", nlohmann::json::object()).has_value());
  const uint64_t phase_reads = reads_per_phase();  // the second phase runs without the cache
  std::atomic<bool> closed{false};
  std::atomic<uint64_t> reads_after_close{0};
  std::atomic<uint64_t> unmounts{0};
  std::atomic<uint64_t> torn{0};
  std::atomic<uint64_t> reads{0};
  std::atomic<uint64_t> failed{0};
  const auto path_of = [](int number) {
    return "/local/a" + std::to_string(number % 3) + "/f" + std::to_string(number % 7);
  };
  for (int i = 0; i < 21; ++i)
    ASSERT_TRUE(client->writer().write(Context(), path_of(i), std::string(100, 'a')).has_value());
  const auto work = [&](int thread) {
    const Context ctx;  // not shared between threads, as in the bindings
    for (int i = thread; reads_after_close < phase_reads; ++i) {
      if (thread == 0 && reads >= phase_reads) {
        client->close();
        closed = true;
      }
      if (closed) ++reads_after_close;
      const std::string path = path_of(i);
      const auto read = client->reader().try_read(ctx, path, 0, 0);
      const ClientResult<Bytes> bytes = read ? ClientResult<Bytes>(*read) : client->reader().read(ctx, path, 0, 0);
      ++reads;
      if (!bytes || bytes->size() != 100 ||
          bytes->view().find_first_not_of(bytes->view()[0]) != std::string_view::npos) {
        ++torn;
      }
      switch ((i + thread) % 9) {
        case 0: failed += !client->writer().write(ctx, path, std::string(100, static_cast<char>('a' + i % 26))); break;
        case 1: failed += !client->reader().list(ctx, "/local", {}); break;
        case 2: failed += !client->reader().tree(ctx, "/local", {}); break;
        case 3: failed += !client->reader().stat(ctx, path); break;
        case 4:
          failed += client->reader().read_many(ctx, std::vector<std::string>{path, path_of(i + 1)}).size() != 2;
          break;
        case 5: (void)collect_metrics(client->instance()).text(); break;
        case 6:
          (void)client->mounts().mount("memfs", "/m" + std::to_string(thread % 4), nlohmann::json::object());
          break;
        case 7: unmounts += client->mounts().unmount("/m" + std::to_string(thread % 4)).has_value(); break;
        default: failed += !client->mounts().invalidate("/local"); break;
      }
    }
  };
  std::vector<std::thread> threads;
  for (int i = 0; i < kThreads; ++i) threads.emplace_back(work, i);
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(torn.load(), 0U) << "of " << reads.load();
  EXPECT_EQ(failed.load(), 0U);
  EXPECT_GT(unmounts.load(), 0U);
}

INSTANTIATE_TEST_SUITE_P(Storages, ClientConcurrency, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "encrypted" : "plain"; });

// Regression test: rm saw only a lock file in a directory, and then also deleted a file that was created concurrently.
TEST(ClientLocks, RemoveKeepsConcurrentlyCreatedFile) {
  const redis_test::TempDir dir;
  const std::unique_ptr<Client> client = std::move(*Client::open(Options()));
  ASSERT_TRUE(client->mounts().mount("localfs", "/local", {{"local_dir", dir.path()}}).has_value());
  ASSERT_TRUE(client->writer().mkdir(Context(), "/local/d", kDefaultDirMode).has_value());
  const std::string lock_file = sidecar_lock_path("/local/d/new");
  std::optional<LockManager::Hold> writer =
      std::move(*client->locks().manager().hold({{"/local/d/new", false, {}}}, 0));
  Context within_lock;
  within_lock.bypass.auto_pathlock = true;
  PausePoints::set_handler("lock_files.listed",
                           [&] { (void)client->writer().write(within_lock, "/local/d/new", "kept"); });
  const auto removed = client->writer().remove(Context(), "/local/d", false);
  PausePoints::clear();
  EXPECT_FALSE(removed.has_value());
  const auto kept = client->reader().read(Context(), "/local/d/new", 0, 0);
  ASSERT_TRUE(kept.has_value()) << kept.error().message;
  EXPECT_EQ(kept->view(), "kept");
  EXPECT_TRUE(client->reader().read(Context(), lock_file, 0, 0).has_value()) << "the writer still holds its lock";

  ASSERT_TRUE(client->writer().remove(within_lock, "/local/d/new", false).has_value());
  EXPECT_TRUE(client->writer().remove(Context(), "/local/d", false).has_value())
      << "a lock file alone does not prevent the removal";
  writer.reset();
}

TEST(ClientMounts, QueueDatabasePathMustBeText) {
  const std::unique_ptr<Client> client = open_client(false);
  for (const nlohmann::json& path : {nlohmann::json("None"), nlohmann::json(5), nlohmann::json(true)}) {
    const auto mounted = client->mounts().mount("queuefs", "/queue", {{"backend", "sqlite"}, {"db_path", path}});
    ASSERT_FALSE(mounted) << path;
    EXPECT_TRUE(mounted.error().message.contains("db_path is required")) << mounted.error().message;
  }
}

// Regression test: very long times, used to mean "never", overflowed the nanosecond clock.
TEST(ClientLocks, VeryLongTimeoutsDoNotOverflow) {
  const nlohmann::json config = {{"service_name", "s"},
                                 {"pathlock", {{"lock_expire_secs", 5e9}, {"lock_timeout_secs", 1e10}}}};
  auto options = parse_options("", config, nullptr);
  ASSERT_TRUE(options.has_value()) << options.error().message;
  const std::unique_ptr<Client> client = std::move(*Client::open(std::move(*options)));
  ASSERT_TRUE(client->mounts().mount("memfs", "/local", nlohmann::json::object()).has_value());
  const auto lock_set = client->locks().manager().acquire({{"/local/f", false, {}}}, 0, "");
  ASSERT_TRUE(lock_set.has_value());
  EXPECT_TRUE(client->locks().manager().refresh(lock_set->lease_ref, lock_set->ownership_ref).has_value())
      << "the lock set expired immediately";

  std::atomic<bool> ended{false};
  bool written = false;
  std::thread writer([&] {
    written = client->writer().write(Context(), "/local/f", "x").has_value();
    ended = true;
  });
  while (!ended && client->locks().manager().report().waiting == 0) std::this_thread::yield();
  EXPECT_FALSE(ended) << "the write did not wait for the lock";
  (void)client->locks().manager().release(lock_set->lease_ref, lock_set->ownership_ref);
  writer.join();
  EXPECT_TRUE(written);
}

}  // namespace
}  // namespace ragfs::openviking
