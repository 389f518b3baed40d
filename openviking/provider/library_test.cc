// Tests the library through its function table, with an allocator that tracks every block. Results from the embedded
// provider are compared with those from Redis.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <map>
#include <random>
#include <string>
#include <thread>

#include "ragfs/base/sync.h"
#include "ragfs/clients/dynamic/provider_api.h"
#include "tests/redis/redis_server.h"

extern "C" const ragfs::openviking::ProviderApi* openviking_cache_provider_v1();

namespace ragfs::openviking {
namespace {

// Size and alignment of each live block, by address. A block must be freed with the same values.
struct Allocations {
  Mutex mutex;
  std::map<uint8_t*, std::pair<size_t, size_t>> blocks RAGFS_GUARDED_BY(mutex);
  size_t fail_after RAGFS_GUARDED_BY(mutex) = SIZE_MAX;
};
Allocations& allocations() {
  static Allocations all;
  return all;
}

uint8_t* host_alloc(size_t size, size_t alignment) {
  Allocations& all = allocations();
  const MutexLock lock(all.mutex);
  if (size == 0 || all.fail_after == 0) return nullptr;
  --all.fail_after;
  auto* block = static_cast<uint8_t*>(::aligned_alloc(alignment, (size + alignment - 1) / alignment * alignment));
  all.blocks[block] = {size, alignment};
  return block;
}
void host_dealloc(uint8_t* block, size_t size, size_t alignment) {
  Allocations& all = allocations();
  const MutexLock lock(all.mutex);
  EXPECT_EQ(all.blocks[block], std::pair(size, alignment));
  all.blocks.erase(block);
  ::free(block);
}
constexpr Host kHost = {kAbiVersion, sizeof(Host), host_alloc, host_dealloc};

Slice slice(std::string_view text) { return {reinterpret_cast<const uint8_t*>(text.data()), text.size()}; }

std::string consume(Buffer& buffer) {
  if (buffer.data == nullptr) return {};
  std::string text(reinterpret_cast<char*>(buffer.data), buffer.size);
  host_dealloc(buffer.data, buffer.size, 1);
  buffer = {};
  return text;
}
std::string consume(OptionalBuffer& buffer) { return buffer.present != 0 ? "=" + consume(buffer.value) : "absent"; }
template <typename Item>
std::string consume(Array<Item>& array) {
  std::string text = "[";
  for (size_t i = 0; i < array.size; ++i) text += consume(array.items[i]) + ",";
  if (array.items != nullptr) {
    host_dealloc(reinterpret_cast<uint8_t*>(array.items), array.size * sizeof(Item), alignof(Item));
  }
  return text + "]";
}

// One provider instance, as the host sees it. Each call returns its result as a string, or "error".
class Cache {
 public:
  explicit Cache(const std::string& parameters) {
    status_ = api_.create(&kHost, slice(parameters), &provider_, &error_);
    message_ = consume(error_);
  }
  ~Cache() {
    if (status_ != kOk) return;
    EXPECT_EQ(api_.close(provider_, &error_), kOk);
  }
  Cache(const Cache&) = delete;
  Cache& operator=(const Cache&) = delete;
  int32_t status() const { return status_; }
  const std::string& message() const { return message_; }

  // Runs call(api, provider, error). On success, returns the string that `format_result` produces.
  template <typename Function, typename Format>
  std::string invoke(const Function& call, const Format& format_result) {
    Buffer error{};
    const int32_t status = call(api_, provider_, &error);
    const std::string message = consume(error);
    EXPECT_TRUE(status != kOk || message.empty()) << message;
    return status == kOk ? format_result() : "error";
  }
  std::string get(const std::string& key) {
    OptionalBuffer out{};
    return invoke([&](auto& api, void* provider, Buffer* error) { return api.get(provider, slice(key), &out, error); },
                  [&] { return consume(out); });
  }
  std::string set(const std::string& key, const std::string& value, SetOptions options = {-1, 0, 0}) {
    uint8_t not_met = 9;
    return invoke([&](auto& api, void* provider,
                      Buffer* error) { return api.set(provider, slice(key), slice(value), options, &not_met, error); },
                  [&] { return std::to_string(not_met); });
  }
  std::string mget(const std::vector<std::string>& keys) {
    Array<OptionalBuffer> out{};
    const std::vector<Slice> all = slices(keys);
    return invoke([&](auto& api, void* provider,
                      Buffer* error) { return api.mget(provider, all.data(), all.size(), &out, error); },
                  [&] { return consume(out); });
  }
  std::string del(const std::vector<std::string>& keys) {
    uint64_t removed = 0;
    const std::vector<Slice> all = slices(keys);
    return invoke([&](auto& api, void* provider,
                      Buffer* error) { return api.del(provider, all.data(), all.size(), &removed, error); },
                  [&] { return std::to_string(removed); });
  }
  static std::vector<Slice> slices(const std::vector<std::string>& texts) {
    std::vector<Slice> out;
    for (const std::string& text : texts) out.push_back(slice(text));
    return out;
  }

 private:
  const ProviderApi& api_ = *openviking_cache_provider_v1();
  void* provider_ = nullptr;
  Buffer error_{};
  int32_t status_ = 0;
  std::string message_;
};

constexpr const char* kEmbedded = R"({"provider":"embedded","embedded":{"dram_bytes":"64MiB"}})";

class OpenVikingLibrary : public testing::Test {
 protected:
  void TearDown() override {
    const MutexLock lock(allocations().mutex);
    EXPECT_TRUE(allocations().blocks.empty()) << allocations().blocks.size() << " blocks were leaked";
  }
};

TEST_F(OpenVikingLibrary, ReportsInvalidParameters) {
  EXPECT_EQ(Cache("{}").status(), kOk);
  EXPECT_EQ(Cache("").status(), kOk);
  const Cache unknown(R"({"provider":"nowhere"})");
  EXPECT_EQ(unknown.status(), kInvalidArgument);
  EXPECT_NE(unknown.message().find("nowhere"), std::string::npos) << unknown.message();
  const Cache misspelt(R"({"embeded":{}})");
  EXPECT_EQ(misspelt.status(), kInvalidArgument);
  EXPECT_NE(misspelt.message().find("embeded"), std::string::npos) << misspelt.message();
}

TEST(SafetyOpenVikingLibrary, RejectsParametersWithoutEffect) {
  for (const char* parameters : {R"({"redis":{"db":1}})", R"({"enabled":false})", R"({"max_file_size_bytes":5})",
                                 R"({"namespace":"n"})", R"({"provider":"redis","redis":{"key_prefix":"p"}})"}) {
    const Cache cache(parameters);
    EXPECT_EQ(cache.status(), kInvalidArgument) << parameters;
    EXPECT_NE(cache.message().find("has no effect"), std::string::npos) << cache.message();
  }
}

TEST_F(OpenVikingLibrary, ConditionsAndTtlsMatchRedis) {
  Cache cache(kEmbedded);
  EXPECT_EQ(cache.set("k", "1", {-1, 2, 0}), "1") << "only when present";
  EXPECT_EQ(cache.set("k", "1", {-1, 1, 0}), "0");
  EXPECT_EQ(cache.set("k", "2", {-1, 1, 0}), "1") << "only when absent";
  EXPECT_EQ(cache.get("k"), "=1");
  EXPECT_EQ(cache.set("k", "3", {60'000, 2, 0}), "0");
  EXPECT_EQ(cache.set("k", "4", {-1, 0, 1}), "0") << "keeps the TTL";
  EXPECT_EQ(cache.mget({"k", "none", "k"}), "[=4,absent,=4,]");
  EXPECT_EQ(cache.del({"k", "none"}), "1");
  EXPECT_EQ(cache.get("k"), "absent");
  EXPECT_EQ(cache.set("empty", ""), "0");
  EXPECT_EQ(cache.get("empty"), "=");
  EXPECT_EQ(cache.set("brief", "x", {1, 0, 0}), "0");
  const Deadline deadline = Deadline::in_ms(5'000);
  while (cache.get("brief") != "absent" && !deadline.expired()) std::this_thread::yield();
  EXPECT_EQ(cache.get("brief"), "absent");
}

TEST_F(OpenVikingLibrary, SupportsMsetAndRejectsScripts) {
  Cache cache(kEmbedded);
  cache.set("a", "old");
  const std::array<KeyValue, 2> entries = {{{slice("a"), slice("1")}, {slice("b"), slice("")}}};
  EXPECT_EQ(cache.invoke(
                [&](auto& api, void* provider, Buffer* error) { return api.mset(provider, entries.data(), 2, error); },
                [] { return "set"; }),
            "set");
  EXPECT_EQ(cache.mget({"a", "b"}), "[=1,=,]");
  int32_t status = kOk;
  cache.invoke(
      [&](auto& api, void* provider, Buffer* error) {
        status = api.execute_script(provider, slice("id"), slice("return 1"), nullptr, 0, nullptr, 0, nullptr, error);
        EXPECT_GT(error->size, 0U) << "the error has a message";
        return status;
      },
      [] { return ""; });
  EXPECT_EQ(status, kUnsupported);
}

TEST_F(OpenVikingLibrary, LeaksNothingWhenHostAllocationFails) {
  Cache cache(kEmbedded);
  for (const char* key : {"a", "b", "c"}) cache.set(key, key);
  for (size_t blocks = 0; blocks < 4; ++blocks) {
    {
      const MutexLock lock(allocations().mutex);
      allocations().fail_after = blocks;
    }
    Array<OptionalBuffer> out{};
    const std::vector<std::string> keys = {"a", "b", "c"};
    const auto all = Cache::slices(keys);
    EXPECT_EQ(cache.invoke([&](auto& api, void* provider,
                               Buffer* error) { return api.mget(provider, all.data(), 3, &out, error); },
                           [] { return "ok"; }),
              "error");
    EXPECT_EQ(out.items, nullptr);
    {
      const MutexLock lock(allocations().mutex);
      allocations().fail_after = SIZE_MAX;
    }
  }
  EXPECT_EQ(cache.mget({"a", "b", "c"}), "[=a,=b,=c,]");
}

TEST_F(OpenVikingLibrary, CountsEveryIncrementOfManyThreads) {
  Cache cache(kEmbedded);
  constexpr int kThreads = 8;
  constexpr int kEach = 2'000;
  std::vector<std::thread> threads;
  for (int i = 0; i < kThreads; ++i) {
    threads.emplace_back([&] {
      for (int n = 0; n < kEach; ++n) {
        int64_t value = 0;
        cache.invoke([&](auto& api, void* provider,
                         Buffer* error) { return api.incrby(provider, slice("n"), 1, &value, error); },
                     [] { return ""; });
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(cache.get("n"), fmt::format("={}", kThreads * kEach));
}

// Generates random calls and applies each to two caches. next() returns "" if the results are equal.
class RandomCalls {
 public:
  explicit RandomCalls(uint64_t seed) : random_(seed) {}
  std::string next(std::array<Cache*, 2> caches, std::string& description) {
    const uint32_t kind = pick(20);
    const std::string key = "k" + std::to_string(pick(4));
    const std::string other = "k" + std::to_string(pick(4));
    const std::string value = pick(3) == 0 ? std::to_string(pick(5)) : std::string(pick(3), 'v') + "\r\n";
    const int64_t first = static_cast<int64_t>(pick(9)) - 4;
    const int64_t last = static_cast<int64_t>(pick(9)) - 4;
    const uint32_t flag = pick(2);
    description = fmt::format("{} {} {} {:?} {} {} {}", kind, key, other, value, first, last, flag);
    std::array<std::string, 2> results;
    for (size_t i = 0; i < 2; ++i) results[i] = run(*caches[i], kind, key, other, value, first, last, flag);
    return results[0] == results[1] ? "" : results[0] + " != " + results[1];
  }

 private:
  uint32_t pick(uint32_t below) { return static_cast<uint32_t>(random_() % below); }
  static std::string run(Cache& cache, uint32_t kind, const std::string& key, const std::string& other,
                         const std::string& value, int64_t first, int64_t last, uint32_t flag) {
    uint64_t count = 0;
    int64_t number = 0;
    uint8_t present = 0;
    OptionalBuffer one{};
    Array<Buffer> many{};
    const Slice at = slice(key);
    const Slice text = slice(value);
    const std::array<Slice, 2> two = {text, slice(other)};
    const auto invoke = [&](const auto& call) {
      return cache.invoke(
          call, [&] { return fmt::format("{} {} {} {} {}", count, number, present, consume(one), consume(many)); });
    };
    switch (kind) {
      case 0: return cache.get(key);
      case 1: return cache.set(key, value, {-1, static_cast<uint32_t>(first + 4) % 3, static_cast<uint8_t>(flag)});
      case 2: return cache.del({key, other});
      case 3: return cache.mget({key, other, "none"});
      case 4: return invoke([&](auto& api, void* p, Buffer* e) { return api.incrby(p, at, first, &number, e); });
      case 5: return invoke([&](auto& api, void* p, Buffer* e) { return api.sismember(p, at, text, &present, e); });
      case 6: return invoke([&](auto& api, void* p, Buffer* e) { return api.smembers(p, at, &many, e); });
      case 7: return invoke([&](auto& api, void* p, Buffer* e) { return api.scard(p, at, &count, e); });
      case 8:
      case 9: return invoke([&](auto& api, void* p, Buffer* e) { return api.lpush(p, at, two.data(), 2, &count, e); });
      case 10: return invoke([&](auto& api, void* p, Buffer* e) { return api.rpush(p, at, two.data(), 2, &count, e); });
      case 11: return invoke([&](auto& api, void* p, Buffer* e) { return api.lpop(p, at, flag, 2, &many, e); });
      case 12: return invoke([&](auto& api, void* p, Buffer* e) { return api.rpop(p, at, flag, 2, &many, e); });
      case 13: return invoke([&](auto& api, void* p, Buffer* e) { return api.llen(p, at, &count, e); });
      case 14: return invoke([&](auto& api, void* p, Buffer* e) { return api.lrange(p, at, first, last, &many, e); });
      case 15: return invoke([&](auto& api, void* p, Buffer* e) { return api.lindex(p, at, first, &one, e); });
      case 16: return invoke([&](auto& api, void* p, Buffer* e) { return api.lset(p, at, first, text, e); });
      case 17:
        return invoke([&](auto& api, void* p, Buffer* e) {
          return flag == 0 ? api.ltrim(p, at, first, last, e) : api.lrem(p, at, first, text, &count, e);
        });
      case 18:
        return invoke(
            [&](auto& api, void* p, Buffer* e) { return api.linsert(p, at, flag, text, two[1], &number, e); });
      default:
        return invoke([&](auto& api, void* p, Buffer* e) {
          return api.lmove(p, at, two[1], flag, static_cast<uint32_t>(first) % 2, &one, e);
        });
    }
  }
  std::mt19937_64 random_;
};

TEST_F(OpenVikingLibrary, MatchesRedisOnRandomCalls) {
  const redis_test::RedisServer server;
  Cache redis(fmt::format(R"({{"provider":"redis","redis":{{"endpoints":["{}"]}}}})", server.endpoint()));
  ASSERT_EQ(redis.status(), kOk) << redis.message();
  Cache embedded(kEmbedded);
  const uint64_t seed = std::random_device()();
  RandomCalls calls(seed);
  std::string before;
  for (int i = 0; i < 20'000; ++i) {
    std::string description;
    const std::string difference = calls.next({&embedded, &redis}, description);
    ASSERT_EQ(difference, "") << "call " << i << " of seed " << seed << ": " << description
                              << "; before it: " << before;
    before = description;
  }
}

TEST(OpenVikingLibraryDisk, DoesNotServeValuesThatMissedADelete) {
  const std::string parent = std::filesystem::temp_directory_path() / fmt::format("library-disk-{}", ::getpid());
  const std::string disk = parent + "/disk";
  std::filesystem::create_directories(disk);
  const std::string parameters = fmt::format(
      R"({{"embedded": {{"dram_bytes": "8MiB", "disk": {{"directories": ["{}"], "capacity_bytes": "64MiB",
          "bucket_bytes": "1MiB", "min_free_bytes": 0, "admission": "all"}}}}}})",
      disk);
  EXPECT_EQ(Cache(parameters).set("k", "old"), "0");
  EXPECT_EQ(Cache(parameters).get("k"), "=old") << "a clean restart is warm";

  std::filesystem::rename(disk, parent + "/away");
  EXPECT_EQ(Cache(parameters).set("k", "new"), "0");
  std::filesystem::rename(parent + "/away", disk);
  EXPECT_EQ(Cache(parameters).get("k"), "absent");

  EXPECT_EQ(Cache(parameters).set("k", "newer"), "0");
  EXPECT_EQ(Cache(parameters).get("k"), "=newer");
  std::filesystem::remove_all(parent);
}

}  // namespace
}  // namespace ragfs::openviking
