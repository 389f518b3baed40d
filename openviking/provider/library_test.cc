// The library as its host uses it: through the table of functions, with an allocator that counts; what it answers over
// the embedded provider is what Redis answers.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>
#include <thread>

#include "openviking/provider/provider_api.h"
#include "ragfs/base/sync.h"
#include "tests/redis/redis_server.h"

extern "C" const ragfs::openviking::ProviderApi* openviking_cache_provider_v1();

namespace ragfs::openviking {
namespace {

// What the host gave out, by address: every piece comes back with the size and alignment it was asked for.
struct Ledger {
  Mutex mutex;
  std::map<uint8_t*, std::pair<size_t, size_t>> pieces RAGFS_GUARDED_BY(mutex);
  size_t refuse_after RAGFS_GUARDED_BY(mutex) = SIZE_MAX;
};
Ledger& ledger() {
  static Ledger all;
  return all;
}

uint8_t* give(size_t size, size_t alignment) {
  Ledger& all = ledger();
  const MutexLock lock(all.mutex);
  if (size == 0 || all.refuse_after == 0) return nullptr;
  --all.refuse_after;
  auto* piece = static_cast<uint8_t*>(::aligned_alloc(alignment, (size + alignment - 1) / alignment * alignment));
  all.pieces[piece] = {size, alignment};
  return piece;
}
void take_back(uint8_t* piece, size_t size, size_t alignment) {
  Ledger& all = ledger();
  const MutexLock lock(all.mutex);
  EXPECT_EQ(all.pieces[piece], std::pair(size, alignment));
  all.pieces.erase(piece);
  ::free(piece);
}
constexpr Host kHost = {kAbiVersion, sizeof(Host), give, take_back};

Slice slice(std::string_view text) { return {reinterpret_cast<const uint8_t*>(text.data()), text.size()}; }

std::string taken(Buffer& buffer) {
  if (buffer.data == nullptr) return {};
  std::string text(reinterpret_cast<char*>(buffer.data), buffer.size);
  take_back(buffer.data, buffer.size, 1);
  buffer = {};
  return text;
}
std::string taken(OptionalBuffer& buffer) { return buffer.present != 0 ? "=" + taken(buffer.value) : "absent"; }
template <typename Item>
std::string taken(Array<Item>& array) {
  std::string text = "[";
  for (size_t i = 0; i < array.size; ++i) text += taken(array.items[i]) + ",";
  if (array.items != nullptr) {
    take_back(reinterpret_cast<uint8_t*>(array.items), array.size * sizeof(Item), alignof(Item));
  }
  return text + "]";
}

// One cache as its host has it. Each call gives a text: the answer, or "error" with its status.
class Cache {
 public:
  explicit Cache(const std::string& parameters) {
    status_ = api_.create(&kHost, slice(parameters), &provider_, &error_);
    why_ = taken(error_);
  }
  ~Cache() {
    if (status_ != kOk) return;
    EXPECT_EQ(api_.close(provider_, &error_), kOk);
  }
  Cache(const Cache&) = delete;
  Cache& operator=(const Cache&) = delete;
  int32_t status() const { return status_; }
  const std::string& why() const { return why_; }

  // `call` gets the provider, the table and where the error goes; `answer` tells what came.
  template <typename Call, typename Answer>
  std::string ask(const Call& call, const Answer& answer) {
    Buffer error{};
    const int32_t status = call(api_, provider_, &error);
    const std::string why = taken(error);
    EXPECT_TRUE(status != kOk || why.empty()) << why;
    return status == kOk ? answer() : "error";
  }
  std::string get(const std::string& key) {
    OptionalBuffer out{};
    return ask([&](auto& api, void* at, Buffer* error) { return api.get(at, slice(key), &out, error); },
               [&] { return taken(out); });
  }
  std::string set(const std::string& key, const std::string& value, SetOptions options = {-1, 0, 0}) {
    uint8_t not_met = 9;
    return ask([&](auto& api, void* at,
                   Buffer* error) { return api.set(at, slice(key), slice(value), options, &not_met, error); },
               [&] { return std::to_string(not_met); });
  }
  std::string mget(const std::vector<std::string>& keys) {
    Array<OptionalBuffer> out{};
    const std::vector<Slice> all = slices(keys);
    return ask([&](auto& api, void* at, Buffer* error) { return api.mget(at, all.data(), all.size(), &out, error); },
               [&] { return taken(out); });
  }
  std::string del(const std::vector<std::string>& keys) {
    uint64_t removed = 0;
    const std::vector<Slice> all = slices(keys);
    return ask([&](auto& api, void* at, Buffer* error) { return api.del(at, all.data(), all.size(), &removed, error); },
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
  std::string why_;
};

constexpr const char* kEmbedded = R"({"provider":"embedded","embedded":{"dram_bytes":"64MiB"}})";

class OpenVikingLibrary : public testing::Test {
 protected:
  void TearDown() override {
    const MutexLock lock(ledger().mutex);
    EXPECT_TRUE(ledger().pieces.empty()) << ledger().pieces.size() << " pieces were not given back";
  }
};

TEST_F(OpenVikingLibrary, TellsWhatIsWrongWithItsParameters) {
  EXPECT_EQ(Cache("{}").status(), kOk);
  EXPECT_EQ(Cache("").status(), kOk);
  const Cache unknown(R"({"provider":"nowhere"})");
  EXPECT_EQ(unknown.status(), kInvalidArgument);
  EXPECT_NE(unknown.why().find("nowhere"), std::string::npos) << unknown.why();
  const Cache misspelt(R"({"embeded":{}})");
  EXPECT_EQ(misspelt.status(), kInvalidArgument);
  EXPECT_NE(misspelt.why().find("embeded"), std::string::npos) << misspelt.why();
}

TEST(SafetyOpenVikingLibrary, RejectsParametersWithoutEffect) {
  for (const char* parameters : {R"({"redis":{"db":1}})", R"({"enabled":false})", R"({"max_file_size_bytes":5})",
                                 R"({"namespace":"n"})", R"({"provider":"redis","redis":{"key_prefix":"p"}})"}) {
    const Cache cache(parameters);
    EXPECT_EQ(cache.status(), kInvalidArgument) << parameters;
    EXPECT_NE(cache.why().find("has no effect"), std::string::npos) << cache.why();
  }
}

TEST_F(OpenVikingLibrary, ConditionsAndLifetimesAreThoseOfRedis) {
  Cache cache(kEmbedded);
  EXPECT_EQ(cache.set("k", "1", {-1, 2, 0}), "1") << "only when present";
  EXPECT_EQ(cache.set("k", "1", {-1, 1, 0}), "0");
  EXPECT_EQ(cache.set("k", "2", {-1, 1, 0}), "1") << "only when absent";
  EXPECT_EQ(cache.get("k"), "=1");
  EXPECT_EQ(cache.set("k", "3", {60'000, 2, 0}), "0");
  EXPECT_EQ(cache.set("k", "4", {-1, 0, 1}), "0") << "keeps its lifetime";
  EXPECT_EQ(cache.mget({"k", "none", "k"}), "[=4,absent,=4,]");
  EXPECT_EQ(cache.del({"k", "none"}), "1");
  EXPECT_EQ(cache.get("k"), "absent");
  EXPECT_EQ(cache.set("empty", ""), "0");
  EXPECT_EQ(cache.get("empty"), "=");
  EXPECT_EQ(cache.set("brief", "x", {1, 0, 0}), "0");
  const Deadline patience = Deadline::in_ms(5'000);
  while (cache.get("brief") != "absent" && !patience.expired()) std::this_thread::yield();
  EXPECT_EQ(cache.get("brief"), "absent");
}

TEST_F(OpenVikingLibrary, SetsManyAtOnceAndSaysThatItRunsNoScripts) {
  Cache cache(kEmbedded);
  cache.set("a", "old");
  const std::array<KeyValue, 2> entries = {{{slice("a"), slice("1")}, {slice("b"), slice("")}}};
  EXPECT_EQ(cache.ask([&](auto& api, void* at, Buffer* error) { return api.mset(at, entries.data(), 2, error); },
                      [] { return "set"; }),
            "set");
  EXPECT_EQ(cache.mget({"a", "b"}), "[=1,=,]");
  int32_t status = kOk;
  cache.ask(
      [&](auto& api, void* at, Buffer* error) {
        status = api.execute_script(at, slice("id"), slice("return 1"), nullptr, 0, nullptr, 0, nullptr, error);
        EXPECT_GT(error->size, 0U) << "it says why";
        return status;
      },
      [] { return ""; });
  EXPECT_EQ(status, kUnsupported);
}

TEST_F(OpenVikingLibrary, GivesEverythingBackWhenTheHostHasNoMemory) {
  Cache cache(kEmbedded);
  for (const char* key : {"a", "b", "c"}) cache.set(key, key);
  for (size_t pieces = 0; pieces < 4; ++pieces) {
    {
      const MutexLock lock(ledger().mutex);
      ledger().refuse_after = pieces;
    }
    Array<OptionalBuffer> out{};
    const std::vector<std::string> keys = {"a", "b", "c"};
    const auto all = Cache::slices(keys);
    EXPECT_EQ(cache.ask([&](auto& api, void* at, Buffer* error) { return api.mget(at, all.data(), 3, &out, error); },
                        [] { return "answered"; }),
              "error");
    EXPECT_EQ(out.items, nullptr);
    {
      const MutexLock lock(ledger().mutex);
      ledger().refuse_after = SIZE_MAX;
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
        cache.ask([&](auto& api, void* at, Buffer* error) { return api.incrby(at, slice("n"), 1, &value, error); },
                  [] { return ""; });
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(cache.get("n"), fmt::format("={}", kThreads * kEach));
}

// One random call, the same for both.
class Calls {
 public:
  explicit Calls(uint64_t seed) : random_(seed) {}
  std::string next(std::array<Cache*, 2> caches, std::string& shown) {
    const uint32_t kind = pick(20);
    const std::string key = "k" + std::to_string(pick(4));
    const std::string other = "k" + std::to_string(pick(4));
    const std::string value = pick(3) == 0 ? std::to_string(pick(5)) : std::string(pick(3), 'v') + "\r\n";
    const int64_t first = static_cast<int64_t>(pick(9)) - 4;
    const int64_t last = static_cast<int64_t>(pick(9)) - 4;
    const uint32_t flag = pick(2);
    shown = fmt::format("{} {} {} {:?} {} {} {}", kind, key, other, value, first, last, flag);
    std::array<std::string, 2> answers;
    for (size_t i = 0; i < 2; ++i) answers[i] = run(*caches[i], kind, key, other, value, first, last, flag);
    return answers[0] == answers[1] ? "" : answers[0] + " against " + answers[1];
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
    const auto ask = [&](const auto& call) {
      return cache.ask(call,
                       [&] { return fmt::format("{} {} {} {} {}", count, number, present, taken(one), taken(many)); });
    };
    switch (kind) {
      case 0: return cache.get(key);
      case 1: return cache.set(key, value, {-1, static_cast<uint32_t>(first + 4) % 3, static_cast<uint8_t>(flag)});
      case 2: return cache.del({key, other});
      case 3: return cache.mget({key, other, "none"});
      case 4: return ask([&](auto& api, void* p, Buffer* e) { return api.incrby(p, at, first, &number, e); });
      case 5: return ask([&](auto& api, void* p, Buffer* e) { return api.sismember(p, at, text, &present, e); });
      case 6: return ask([&](auto& api, void* p, Buffer* e) { return api.smembers(p, at, &many, e); });
      case 7: return ask([&](auto& api, void* p, Buffer* e) { return api.scard(p, at, &count, e); });
      case 8:
      case 9: return ask([&](auto& api, void* p, Buffer* e) { return api.lpush(p, at, two.data(), 2, &count, e); });
      case 10: return ask([&](auto& api, void* p, Buffer* e) { return api.rpush(p, at, two.data(), 2, &count, e); });
      case 11: return ask([&](auto& api, void* p, Buffer* e) { return api.lpop(p, at, flag, 2, &many, e); });
      case 12: return ask([&](auto& api, void* p, Buffer* e) { return api.rpop(p, at, flag, 2, &many, e); });
      case 13: return ask([&](auto& api, void* p, Buffer* e) { return api.llen(p, at, &count, e); });
      case 14: return ask([&](auto& api, void* p, Buffer* e) { return api.lrange(p, at, first, last, &many, e); });
      case 15: return ask([&](auto& api, void* p, Buffer* e) { return api.lindex(p, at, first, &one, e); });
      case 16: return ask([&](auto& api, void* p, Buffer* e) { return api.lset(p, at, first, text, e); });
      case 17:
        return ask([&](auto& api, void* p, Buffer* e) {
          return flag == 0 ? api.ltrim(p, at, first, last, e) : api.lrem(p, at, first, text, &count, e);
        });
      case 18:
        return ask([&](auto& api, void* p, Buffer* e) { return api.linsert(p, at, flag, text, two[1], &number, e); });
      default:
        return ask([&](auto& api, void* p, Buffer* e) {
          return api.lmove(p, at, two[1], flag, static_cast<uint32_t>(first) % 2, &one, e);
        });
    }
  }
  std::mt19937_64 random_;
};

TEST_F(OpenVikingLibrary, AnswersAsRedisDoes) {
  const redis_test::RedisServer server;
  Cache redis(fmt::format(R"({{"provider":"redis","redis":{{"endpoints":["{}"]}}}})", server.endpoint()));
  ASSERT_EQ(redis.status(), kOk) << redis.why();
  Cache embedded(kEmbedded);
  const uint64_t seed = std::random_device()();
  Calls calls(seed);
  std::string before;
  for (int i = 0; i < 20'000; ++i) {
    std::string shown;
    const std::string difference = calls.next({&embedded, &redis}, shown);
    ASSERT_EQ(difference, "") << "call " << i << " of seed " << seed << ": " << shown << "; before it: " << before;
    before = shown;
  }
}

}  // namespace
}  // namespace ragfs::openviking
