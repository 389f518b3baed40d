#include "tests/plugins/engine_fixture.h"

#include <signal.h>

#include <chrono>
#include <filesystem>
#include <thread>

#include "tests/redis/redis_server.h"
#include "tests/support/build_paths.h"

namespace ragfs::engine_test {

std::string built(std::string_view name) { return built_program(name); }

double metric(const CacheProvider& provider, std::string_view name) {
  for (const ProviderMetric& one : provider.metrics()) {
    if (one.full_name() == name) return one.value;
  }
  return -1;
}

void wait_ms(int64_t ms) { std::this_thread::sleep_for(std::chrono::milliseconds(ms)); }

void signal_host(const CacheProvider& provider, int signal) {
  const auto pid = static_cast<pid_t>(metric(provider, "host_pid"));
  if (pid <= 1) return;
  if (signal == SIGSTOP) {
    redis_test::stop_program(pid);
  } else {
    ::kill(pid, signal);
  }
}

ExampleEngine::ExampleEngine() { restore_plugin(); }

void ExampleEngine::remove_plugin() const { std::filesystem::remove(dir_ / "engine.so"); }

void ExampleEngine::restore_plugin() const {
  if (std::filesystem::exists(dir_ / "engine.so")) return;
  std::filesystem::create_symlink(built("libragfs_engine_example.so"), dir_ / "engine.so");
}

engine::EngineConfig ExampleEngine::config(bool in_process) const {
  engine::EngineConfig config;
  config.name = "example";
  config.in_process = in_process;
  config.plugin = dir_ / "engine.so";
  config.command = {built("ragfs-engine-host"), dir_ / "engine.so"};
  config.first_pause_ms = 10;
  config.max_pause_ms = 100;
  config.start_wait_ms = 20'000;
  return config;
}

std::shared_ptr<engine::EngineProvider> connected_provider(engine::EngineConfig config) {
  std::shared_ptr<engine::EngineProvider> provider = engine::EngineProvider::create(std::move(config)).value();
  // If it never answers, the test's first call reports why.
  (void)eventually([&] { return provider->get(CacheKey("file:absent"), soon()).has_value(); });
  return provider;
}

}  // namespace ragfs::engine_test
