// Tests of the engine host: supervision, late replies, protocol versions and invalid plugins.
#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstring>
#include <fstream>
#include <thread>

#include "ragfs/cache/tiers/guarded_provider.h"
#include "ragfs/providers/plugin/host_channel.h"
#include "tests/plugins/engine_fixture.h"

namespace ragfs::engine_test {
namespace {

using engine::EngineConfig;
using engine::EngineProvider;

bool healthy(EngineProvider& provider) {
  return eventually([&] { return provider.health(Deadline::in_ms(1'000)).has_value(); });
}

TEST(EngineHost, RestartsWithTheNewContentsOfASecretFile) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  const std::string file = config.plugin + ".secret";
  std::ofstream(file) << "100000000\n";
  config.secrets.emplace_back("capacity_bytes", Secret::from_file(file).value());  // the engine's only option
  const auto provider = EngineProvider::create(config).value();
  ASSERT_TRUE(healthy(*provider));
  std::ofstream(file) << "rotated\n";
  EXPECT_TRUE(eventually([&] {
    const Result<void> health = provider->health(Deadline::in_ms(1'000));
    return !health && health.error().message.contains("rotated is invalid");
  }));
  std::ofstream(file) << "200000000\n";
  EXPECT_TRUE(healthy(*provider));
}

TEST(EngineHost, KilledHostRestarts) {
  const ExampleEngine example;
  const auto provider = EngineProvider::create(example.config(false)).value();
  ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", "v"}, {}, soon()));
  signal_host(*provider, SIGKILL);
  ASSERT_TRUE(eventually([&] { return metric(*provider, "host_starts_total") == 2; }));
  ASSERT_TRUE(healthy(*provider));
  EXPECT_FALSE(provider->get(CacheKey("file:a"), soon()).value().has_value())
      << "the values must be lost with the host";
  EXPECT_EQ(metric(*provider, "host_exits_total"), 1);
  EXPECT_TRUE(provider->close(soon()));
}

TEST(EngineHost, SuspendedHostTimesOutAndLateRepliesReleaseMemory) {
  const ExampleEngine example;
  const auto provider = EngineProvider::create(example.config(false)).value();
  ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", std::string(100'000, 'a')}, {}, soon()));
  signal_host(*provider, SIGSTOP);
  for (int i = 0; i < 4; ++i) {
    const int64_t began_ns = Clock::system().monotonic_ns();
    const auto got = provider->get(CacheKey("file:a"), Deadline::in_ms(200));
    ASSERT_FALSE(got);
    EXPECT_EQ(got.error().code, ErrorCode::timeout);
    EXPECT_GE(ms_since(began_ns), 199);
  }
  EXPECT_GE(metric(*provider, "arena_used_bytes"), 4 * 100'000) << "the host may still write there";
  signal_host(*provider, SIGCONT);
  EXPECT_TRUE(eventually([&] { return metric(*provider, "arena_used_bytes") == 0; }));
  EXPECT_GE(metric(*provider, "late_replies_total"), 4);
  EXPECT_EQ(provider->get(CacheKey("file:a"), soon()).value().value().size(), 100'000U);
  EXPECT_EQ(metric(*provider, "host_starts_total"), 1) << "a slow host must not be restarted";
}

TEST(EngineHost, LargeBatchHasFewRequestsInFlight) {
  const ExampleEngine example;
  const EngineConfig config = example.config(false);
  const auto provider = EngineProvider::create(config).value();
  std::vector<CacheKey> keys;
  for (int i = 0; i < 5'000; ++i) keys.emplace_back(fmt::format("file:{}", i));
  signal_host(*provider, SIGSTOP);
  EXPECT_FALSE(provider->get_many(keys, Deadline::in_ms(300)).back());
  // Each of these requests holds an eighth of the arena until the host replies, so all of them would fill it.
  EXPECT_LE(metric(*provider, "arena_used_bytes"), config.arena_bytes / 2);
  signal_host(*provider, SIGCONT);
  for (const GetResult& got : provider->get_many(keys, soon())) ASSERT_TRUE(got && !got->has_value());
}

TEST(EngineHost, WaitForArenaSpaceEndsAtDeadline) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.arena_bytes = 1 << 20;
  config.max_value_bytes = 128 << 10;
  const auto provider = EngineProvider::create(config).value();
  signal_host(*provider, SIGSTOP);
  const std::string value(120'000, 'v');
  for (int i = 0; i < 12; ++i) {
    const auto put = provider->put(CacheKey("file:a"), {"", value}, {}, Deadline::in_ms(100));
    ASSERT_FALSE(put);
    EXPECT_EQ(put.error().code, ErrorCode::timeout);
  }
  EXPECT_GE(metric(*provider, "arena_waits_total"), 1);
  signal_host(*provider, SIGCONT);
  EXPECT_TRUE(eventually([&] { return metric(*provider, "arena_used_bytes") == 0; }));
  EXPECT_TRUE(provider->put(CacheKey("file:a"), {"", value}, {}, soon()));
}

TEST(EngineHost, UnresponsiveHostIsKilled) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.hang_ms = 1'000;
  const auto provider = EngineProvider::create(config).value();
  signal_host(*provider, SIGSTOP);
  ASSERT_TRUE(eventually([&] { return metric(*provider, "host_kills_total") == 1; }));
  EXPECT_TRUE(healthy(*provider));
  EXPECT_TRUE(provider->put(CacheKey("file:a"), {"", "v"}, {}, soon()));
}

TEST(EngineHost, ConnectsWhenEngineBecomesAvailable) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.command = {"/bin/sh", "-c", "test -e \"$1\" && exec \"$0\" \"$1\"", config.command[0], config.command[1]};
  example.remove_plugin();
  const auto provider = EngineProvider::create(config).value();
  const auto got = provider->get(CacheKey("file:a"), soon());
  ASSERT_FALSE(got);
  EXPECT_EQ(got.error().code, ErrorCode::unavailable) << "must fail without waiting for the deadline";
  EXPECT_EQ(provider->capabilities().atomic_put, 0U) << "the capabilities are still unknown";
  example.restore_plugin();
  ASSERT_TRUE(healthy(*provider));
  ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", "v"}, {.ttl_ms = 600'000}, soon()));
  EXPECT_EQ(provider->get(CacheKey("file:a"), soon()).value().value().str(), "v");
}

TEST(EngineHost, InvalidConfigurationFailsAtStart) {
  const ExampleEngine example;
  EngineConfig unknown = example.config(false);
  unknown.options = {"colour=blue"};
  const auto rejected = EngineProvider::create(unknown);
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::config);
  EXPECT_NE(rejected.error().message.find("option colour: unknown option"), std::string::npos)
      << rejected.error().message;
  for (const char* value : {"", "much", "64k", "-1", "1"}) {
    EngineConfig wrong = example.config(false);
    wrong.options = {fmt::format("capacity_bytes={}", value)};
    const auto provider = EngineProvider::create(wrong);
    ASSERT_FALSE(provider) << value;
    EXPECT_EQ(provider.error().code, ErrorCode::config);
    EXPECT_NE(provider.error().message.find("at least 1048576"), std::string::npos) << provider.error().message;
  }

  for (const bool in_process : {false, true}) {
    redis_test::TempDir dir;
    std::ofstream(dir / "text.so") << "no library";
    EngineConfig config = example.config(in_process);
    config.plugin = dir / "text.so";
    config.command.back() = config.plugin;
    const auto broken = EngineProvider::create(config);
    ASSERT_FALSE(broken);
    EXPECT_EQ(broken.error().code, ErrorCode::config);
    EXPECT_NE(broken.error().message.find("cannot be loaded"), std::string::npos) << broken.error().message;
  }
}

TEST(EngineHost, RejectsOtherProtocolVersion) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.command = {"python3", "-c",
                    "import socket; s = socket.socket(fileno=3); s.recv(99999); "
                    "s.send(b'RGE1\\2\\0' + bytes(60)); s.recv(9)"};
  const auto rejected = EngineProvider::create(config);
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::config);
  EXPECT_NE(rejected.error().message.find("incompatible protocol version"), std::string::npos);
}

// The host is written in Python from docs/internals/formats.md. It reports a value limit of 100 bytes.
TEST(EngineHost, RejectsEngineWithTinyValueLimit) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.command = {"python3", "-c", R"(
import socket, struct, zlib
s = socket.socket(fileno=3)
s.recv(99999)
body = struct.pack("<6IQ", 1, 0, 0, 1, 0, 64, 100) + b"small\nsmall 1.0"
def header(checksum):
    return struct.pack("<IHHQQqIIiI", 0x31454752, 1, 1 | 0x8000, 0, 0, 0, 0, len(body), 0, checksum)
s.send(header(zlib.crc32(header(0) + body)) + body)
s.recv(9)
)"};
  const auto rejected = EngineProvider::create(config);
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::config);
  EXPECT_NE(rejected.error().message.find("limits values to 100 bytes"), std::string::npos) << rejected.error().message;
}

TEST(EngineHost, OversizedAtomicPutIsRejectedNotSplit) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.arena_bytes = 1 << 20;
  config.max_value_bytes = 128 << 10;
  const auto provider = EngineProvider::create(config).value();
  const std::string value(100'000, 'v');
  std::vector<PutItem> items;
  for (const char* key : {"file:a", "file:b", "file:c", "file:d"}) items.push_back({CacheKey(key), {"", value}, {}});
  const auto rejected = provider->put_atomic(items, soon());
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::too_large) << rejected.error().message;
  for (const PutItem& item : items) EXPECT_FALSE(provider->get(item.key, soon()).value().has_value());
  items.resize(2);
  EXPECT_TRUE(provider->put_atomic(items, soon()));
}

// Regression test: the host destroyed its engine while a worker was still calling it.
TEST(EngineHost, DestroysEngineOnlyAfterRunningCallsFinish) {
  EngineConfig config = ExampleEngine().config(false);
  config.command = {built("ragfs-engine-host"), built("libragfs_engine_slow.so")};
  const auto provider = EngineProvider::create(config).value();
  const auto got = provider->get(CacheKey("file:suspend"), Deadline::in_ms(100));
  ASSERT_FALSE(got);
  EXPECT_EQ(got.error().code, ErrorCode::timeout);
  const auto pid = static_cast<pid_t>(metric(*provider, "host_pid"));
  ASSERT_TRUE(eventually([&] {
    std::string status;
    std::getline(std::ifstream("/proc/" + std::to_string(pid) + "/stat"), status);
    return status.contains(") T ");
  })) << "the get did not reach the engine";
  signal_host(*provider, SIGCONT);
  const auto closed = provider->close(soon());
  EXPECT_TRUE(closed) << closed.error().message;
}

TEST(EngineHost, CloseDoesNotWaitForStartingHost) {
  const ExampleEngine example;
  EngineConfig config = example.config(false);
  config.command = {"sleep", "1000"};
  config.connect_timeout_ms = 600'000;  // waiting for the host would exceed the test's time limit
  config.start_wait_ms = 0;
  auto provider = EngineProvider::create(config).value();
  ASSERT_TRUE(eventually([&] { return metric(*provider, "host_starts_total") == 1; }));
  EXPECT_TRUE(provider->close(soon()));
  provider.reset();
}

TEST(EngineHost, CloseKillsSuspendedHostAtDeadline) {
  const ExampleEngine example;
  const auto provider = EngineProvider::create(example.config(false)).value();
  const auto pid = static_cast<pid_t>(metric(*provider, "host_pid"));
  signal_host(*provider, SIGSTOP);
  const auto closed = provider->close(Deadline::in_ms(200));
  ASSERT_FALSE(closed);
  EXPECT_EQ(closed.error().code, ErrorCode::timeout);
  EXPECT_NE(::kill(pid, 0), 0) << "the host must be killed and reaped";
}

TEST(EngineHost, BreakerShedsCallsToSuspendedHost) {
  const ExampleEngine example;
  const std::shared_ptr<EngineProvider> provider = EngineProvider::create(example.config(false)).value();
  GuardedProvider guarded(provider, {.operation_timeout_ms = 50,
                                     .failures_to_open = 3,
                                     .window_ms = 3'600'000,
                                     .first_pause_ms = 60'000,
                                     .max_pause_ms = 60'000});
  signal_host(*provider, SIGSTOP);
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(guarded.get(CacheKey("file:a"), Deadline::never()));
  for (int i = 0; i < 1'000; ++i) EXPECT_FALSE(guarded.get(CacheKey("file:a"), Deadline::never()));
  EXPECT_EQ(guarded.counts().shed, 1'000U);
  signal_host(*provider, SIGCONT);
}

// A host process that has completed the handshake, without a provider. For tests of how it exits.
class BareHost {
 public:
  BareHost(const std::string& plugin, std::string_view options) {
    int ends[2];
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), 0);
    const int memory = ::memfd_create("test", 0);
    EXPECT_EQ(::ftruncate(memory, 4096), 0);
    pid_ = ::fork();
    if (pid_ == 0) {
      ::close(ends[0]);
      ::dup2(::fcntl(ends[1], F_DUPFD, 20), 3);
      ::dup2(::fcntl(memory, F_DUPFD, 20), 4);
      for (int fd = 5; fd < 64; ++fd) ::close(fd);
      ::execl(built("ragfs-engine-host").c_str(), "host", built(plugin).c_str(), nullptr);
      ::_exit(127);
    }
    ::close(ends[1]);
    ::close(memory);
    socket_ = ends[0];
    engine::FrameHeader hello;
    hello.op = static_cast<uint16_t>(engine::Op::hello);
    const timeval timeout{.tv_sec = 20, .tv_usec = 0};
    EXPECT_EQ(::setsockopt(socket_, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout), 0);
    const std::string frame = engine::make_frame(hello, options);
    EXPECT_EQ(::send(socket_, frame.data(), frame.size(), 0), static_cast<ssize_t>(frame.size()));
    char reply[4096];
    EXPECT_GT(::recv(socket_, reply, sizeof reply, 0), 0);
  }
  ~BareHost() { hang_up(); }
  BareHost(const BareHost&) = delete;
  BareHost& operator=(const BareHost&) = delete;

  pid_t pid() const { return pid_; }
  void hang_up() {
    if (socket_ >= 0) ::close(socket_);
    socket_ = -1;
  }
  // Waits for the host to exit and returns its status, or -1 after a timeout or a signal.
  int exit_status() const {
    int status = 0;
    const bool ended = eventually([&] { return ::waitpid(pid_, &status, WNOHANG) == pid_; });
    if (!ended) {
      ::kill(pid_, SIGKILL);
      ::waitpid(pid_, &status, 0);
    }
    return ended && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
  }

 private:
  pid_t pid_ = 0;
  int socket_ = -1;
};

TEST(EngineHost, ExitsWhenParentDisconnects) {
  BareHost host("libragfs_engine_example.so", "");
  host.hang_up();
  EXPECT_EQ(host.exit_status(), 0);
}

TEST(EngineHost, SigtermClosesOrAbandonsEngine) {
  const BareHost host("libragfs_engine_example.so", "");
  ::kill(host.pid(), SIGTERM);
  EXPECT_EQ(host.exit_status(), 0);
  const BareHost hanging("libragfs_engine_slow.so", std::string_view("hang=1\0", 7));
  ::kill(hanging.pid(), SIGTERM);
  EXPECT_EQ(hanging.exit_status(), 3) << "destroy() hangs";
}

TEST(EngineHost, QueuedGetsAreBatched) {
  constexpr int kGets = 300;  // far more than the host has workers
  EngineConfig config = ExampleEngine().config(false);
  config.command = {built("ragfs-engine-host"), built("libragfs_engine_slow.so")};
  engine::EngineStats stats;
  engine::HostChannel channel(config, stats);
  ASSERT_TRUE(channel.wait_for_start(soon()));
  std::atomic<uint64_t> largest_batch{0};
  {
    std::vector<std::jthread> threads;
    for (int i = 0; i < kGets; ++i) {
      threads.emplace_back([&] {
        engine::ChannelItem item{.key = "file:a", .capacity = 64};
        const auto reply = channel.call(engine::Op::get, std::span(&item, 1), soon());
        ASSERT_TRUE(reply) << reply.error().text();
        uint64_t batch_size = 0;
        ASSERT_EQ(item.value.size(), sizeof batch_size);
        std::memcpy(&batch_size, item.value.data(), sizeof batch_size);
        for (uint64_t seen = largest_batch;
             batch_size > seen && !largest_batch.compare_exchange_weak(seen, batch_size);) {
        }
      });
    }
  }
  EXPECT_GE(largest_batch, 10U) << "the gets were not batched";
}

TEST(EngineHost, ForwardsPluginWarnings) {
  const ExampleEngine example;
  for (const bool in_process : {false, true}) {
    const auto provider = EngineProvider::create(example.config(in_process)).value();
    const auto warnings = provider->warnings(soon());
    ASSERT_EQ(warnings.size(), 1U);
    EXPECT_NE(warnings[0].find("memory of its host"), std::string::npos);
  }
}

TEST(EngineHost, SizeHintFromPutAvoidsBufferRetry) {
  const ExampleEngine example;
  const auto provider = EngineProvider::create(example.config(false)).value();
  const std::string value(1 << 20, 'm');
  ASSERT_TRUE(provider->put(CacheKey("file:a"), {"", value}, {}, soon()));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(provider->get(CacheKey("file:a"), soon()).value().value().size(), 1U << 20);
  EXPECT_EQ(metric(*provider, "buffer_retries_total"), 0) << "the put must set the size hint";
}

}  // namespace
}  // namespace ragfs::engine_test
