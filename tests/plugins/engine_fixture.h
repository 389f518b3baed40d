// Helpers for tests of the engine provider: the example plugin, and ways to make its host fail.
//
// Thread safety: none.
#pragma once

#include <sys/types.h>

#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/providers/plugin/engine_provider.h"
#include "tests/redis/redis_server.h"
#include "tests/support/eventually.h"

namespace ragfs::engine_test {

// Returns the path of a file in the build directory.
std::string built(std::string_view name);
// Returns the value of a provider metric, or -1 if it is absent.
double metric(const CacheProvider& provider, std::string_view name);
// Sleeps, for engines whose clock a test cannot control.
void wait_ms(int64_t ms);
// Sends `signal` to the provider's host process.
void signal_host(const CacheProvider& provider, int signal);

// The example plugin behind a private symlink that a test can remove.
class ExampleEngine {
 public:
  ExampleEngine();
  // Makes later host starts fail.
  void remove_plugin() const;
  void restore_plugin() const;
  engine::EngineConfig config(bool in_process) const;

 private:
  redis_test::TempDir dir_;
};

// The deadline of a call that is expected to succeed.
inline Deadline soon() { return Deadline::in_ms(20'000); }

// Returns a provider whose engine has answered. On a busy machine, the first attempt to connect can time out.
inline std::shared_ptr<engine::EngineProvider> connected_provider(engine::EngineConfig config) {
  std::shared_ptr<engine::EngineProvider> provider = engine::EngineProvider::create(std::move(config)).value();
  GetResult answer;
  if (eventually([&] { return (answer = provider->get(CacheKey("file:absent"), soon())).has_value(); }))
    return provider;
  throw std::runtime_error("the engine does not answer: " + answer.error().text());
}

inline int64_t ms_since(int64_t start_ns) { return (Clock::system().monotonic_ns() - start_ns) / kNsPerMs; }

}  // namespace ragfs::engine_test
