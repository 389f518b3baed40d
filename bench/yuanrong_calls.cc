// Measures openYuanrong's native client for bench_engines. Uses the same line protocol as peers/mooncake_calls.py.
//
// Arguments: the worker's host and port.
#include <datasystem/kv_client.h>
#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>

#include "bench/engine_calls.h"

namespace {

constexpr int kKeys = 64;

void require_ok(const datasystem::Status& status) {
  if (status.IsOk()) return;
  fmt::print(stderr, "yuanrong_calls: {}\n", status.ToString());
  std::_Exit(1);
}

// Copies the value out of shared memory, as the provider does.
void copy_out(datasystem::Optional<datasystem::ReadOnlyBuffer>& value) {
  thread_local std::string buffer;
  buffer.resize(static_cast<size_t>(value->GetSize()));
  std::memcpy(buffer.data(), value->ImmutableData(), buffer.size());
}

void call(datasystem::KVClient& client, const std::string& op, const std::string& value, int i) {
  const auto key = [&](int k) { return "k" + std::to_string(value.size()) + ":" + std::to_string(k % kKeys); };
  datasystem::SetParam param;
  param.writeMode = datasystem::WriteMode::NONE_L2_CACHE_EVICT;
  if (op == "put") return require_ok(client.Set(key(i), value, param));
  if (op == "erase") return require_ok(client.Del("none:" + std::to_string(i % kKeys)));
  if (op == "miss") {
    datasystem::Optional<datasystem::ReadOnlyBuffer> result;
    (void)client.Get("none:" + std::to_string(i % kKeys), result);
    return;
  }
  if (op == "get") {
    datasystem::Optional<datasystem::ReadOnlyBuffer> result;
    require_ok(client.Get(key(i), result));
    return copy_out(result);
  }
  std::vector<std::string> keys;
  for (int k = 0; k < kKeys; ++k) keys.push_back(key(k));
  std::vector<datasystem::Optional<datasystem::ReadOnlyBuffer>> result;
  require_ok(client.Get(keys, result));
  for (auto& buffer : result) copy_out(buffer);
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3) return 2;
  datasystem::ConnectOptions options;
  options.host = argv[1];
  options.port = std::atoi(argv[2]);
  options.connectTimeoutMs = 5'000;
  options.requestTimeoutMs = 5'000;
  datasystem::KVClient client(options);
  require_ok(client.Init());
  std::puts("ready");
  std::fflush(stdout);
  char op[32];
  size_t size = 0;
  int threads = 0;
  long ms = 0;
  while (std::scanf("%31s %zu %d %ld", op, &size, &threads, &ms) == 4) {
    const std::string value(size, 'v');
    if (std::strncmp(op, "get", 3) == 0) {
      for (int k = 0; k < kKeys; ++k) call(client, "put", value, k);
    }
    const auto stats = ragfs::bench::measure_calls(threads, ms, [&](int i) { call(client, op, value, i); });
    fmt::print("{:.1f} {:.0f}\n", stats.p50_us, stats.per_s);
    std::fflush(stdout);
  }
  std::_Exit(0);  // skip the SDK's slow shutdown
}
