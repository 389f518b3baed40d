// The `serve` command: runs the HTTP server in the foreground.
#include <fmt/format.h>
#include <pthread.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <future>
#include <nlohmann/json.hpp>

#include "ragfs/build_config.h"
#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/server/http_server.h"

namespace ragfs::cli {
namespace {

// Blocks SIGTERM and SIGINT so that sigwait() receives them. Threads started later inherit the signal mask.
sigset_t block_stop_signals() {
  sigset_t stop_signals;
  sigemptyset(&stop_signals);
  sigaddset(&stop_signals, SIGTERM);
  sigaddset(&stop_signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &stop_signals, nullptr);
  return stop_signals;
}

ServerConfig server_config(const Instance& instance, const ServeOptions& options) {
  ServerConfig config = instance.config().server;
  if (!options.address.empty()) config.address = options.address;
  if (!options.access_log.empty()) config.access_log = resolve_host_path(options.access_log, "./");
  if (!options.tokens_file.empty()) {
    config.tokens_env.clear();
    config.tokens_file = resolve_host_path(options.tokens_file, "./");
  }
  config.insecure = config.insecure || options.insecure;
  config.read_only = config.read_only || options.read_only;
  return config;
}

// The usual soft limit of 1024 descriptors is below max_connections. Idle clients could then use up the descriptors
// that backends need, before the server starts to evict connections.
void fit_descriptor_limit(ServerConfig& config, Console& console) {
  constexpr rlim_t kReserved = 1024;  // descriptors left for backends and the cache
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  const rlimit raised{limit.rlim_max, limit.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
  const rlim_t usable = limit.rlim_cur - std::min(kReserved, limit.rlim_cur / 2);
  if (usable >= static_cast<rlim_t>(config.max_connections)) return;
  config.max_connections = static_cast<int64_t>(usable);
  console.warn("serve",
               fmt::format("server.max_connections: reduced to {}, because the process may open only {} files; "
                           "raise `ulimit -n`",
                           usable, limit.rlim_cur));
}

// A thread that is blocked in a backend cannot be cancelled, so the process exits without it. The effect on data and
// cache is that of a crash, which both tolerate.
void stop_or_exit(server::HttpServer& server, int64_t drain_timeout_ms, Console& console) {
  constexpr int64_t kCancelMarginMs = 1'000;
  auto drained = std::async(std::launch::async, [&] { return server.stop(Deadline::in_ms(drain_timeout_ms)); });
  if (drained.wait_for(std::chrono::milliseconds(drain_timeout_ms + kCancelMarginMs)) == std::future_status::timeout) {
    console.warn("serve", "some requests could not be cancelled at server.drain_timeout_ms; exiting without them");
    std::_Exit(static_cast<int>(console.finish(ExitCode::ok)));
  }
  if (!drained.get()) console.warn("serve", "some requests were cancelled at server.drain_timeout_ms");
}

}  // namespace

ExitCode run_serve(Session& session, const ServeOptions& options) {
  const sigset_t stop_signals = block_stop_signals();
  Console& console = session.console();
  auto instance = session.instance();
  if (!instance) return console.report("serve", instance.error());
  Config config = (*instance)->config();
  config.server = server_config(**instance, options);
  // The file was validated when it was loaded, so any error here comes from the command line.
  if (auto valid = config.validate(); !valid) {
    return console.report("serve", ErrorCode::invalid_argument, valid.error().message);
  }
  fit_descriptor_limit(config.server, console);
  auto server = server::HttpServer::start(**instance, config.server, RAGFS_VERSION);
  if (!server) return console.report("serve", server.error());
  for (const std::string& warning : (*instance)->warnings()) console.warn("serve", warning);
  if (!config.server.read_only) {
    for (const std::string& warning : (*instance)->backend_warnings()) console.warn("serve", warning);
  }
  if (console.json()) {
    console.print_json({{"url", (*server)->url()}});
  } else {
    const std::string_view mode = config.server.read_only ? " read-only" : "";
    console.line(fmt::format("serving {}{} at {}", session.source(), mode, (*server)->url()));
  }
  // Flush standard output now, so that a parent process can read the URL while the server runs.
  if (const ExitCode code = console.finish(ExitCode::ok); code != ExitCode::ok) return code;
  int signal_number = 0;
  sigwait(&stop_signals, &signal_number);
  // A second signal terminates the process immediately.
  pthread_sigmask(SIG_UNBLOCK, &stop_signals, nullptr);
  stop_or_exit(**server, config.server.drain_timeout_ms, console);
  return ExitCode::ok;
}

}  // namespace ragfs::cli
