// serve: the HTTP server in the foreground.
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

// SIGTERM and SIGINT wait for sigwait() instead of ending the process. Threads made later inherit it.
sigset_t hold_signals() {
  sigset_t ending;
  sigemptyset(&ending);
  sigaddset(&ending, SIGTERM);
  sigaddset(&ending, SIGINT);
  pthread_sigmask(SIG_BLOCK, &ending, nullptr);
  return ending;
}

ServerConfig server_config(const Instance& instance, const ServeOptions& options) {
  ServerConfig config = instance.config().server;
  if (!options.address.empty()) config.address = options.address;
  if (!options.access_log.empty()) config.access_log = resolve_host_path(options.access_log, "./command line");
  if (!options.tokens_file.empty()) {
    config.tokens_env.clear();
    config.tokens_file = resolve_host_path(options.tokens_file, "./command line");
  }
  config.insecure = config.insecure || options.insecure;
  config.read_only = config.read_only || options.read_only;
  return config;
}

// The usual soft limit of 1024 descriptors is below max_connections. Idle clients could then use up the descriptors
// that backends need, before the server starts to evict connections.
void fit_descriptor_limit(ServerConfig& config, Console& console) {
  constexpr rlim_t kReserved = 1024;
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
  if (!drained.get()) console.warn("serve", "some requests were cut off at server.drain_timeout_ms");
}

}  // namespace

ExitCode run_serve(Session& session, const ServeOptions& options) {
  const sigset_t ending = hold_signals();
  Console& console = session.console();
  auto instance = session.instance();
  if (!instance) return console.report("serve", instance.error());
  Config whole = (*instance)->config();
  whole.server = server_config(**instance, options);
  // The file was checked when it was read: what is wrong now came by the command line.
  if (auto valid = whole.validate(); !valid) {
    return console.report("serve", ErrorCode::invalid_argument, valid.error().message);
  }
  fit_descriptor_limit(whole.server, console);
  auto server = server::HttpServer::start(**instance, whole.server, RAGFS_VERSION);
  if (!server) return console.report("serve", server.error());
  for (const std::string& warning : (*instance)->warnings()) console.warn("serve", warning);
  if (console.json()) {
    console.print_json({{"url", (*server)->url()}});
  } else {
    const std::string_view mode = whole.server.read_only ? " read-only" : "";
    console.line(fmt::format("serving {}{} at {}", session.source(), mode, (*server)->url()));
  }
  if (const ExitCode code = console.finish(ExitCode::ok); code != ExitCode::ok) return code;
  int signal_number = 0;
  sigwait(&ending, &signal_number);
  // A second signal ends the process at once.
  pthread_sigmask(SIG_UNBLOCK, &ending, nullptr);
  stop_or_exit(**server, whole.server.drain_timeout_ms, console);
  return ExitCode::ok;
}

}  // namespace ragfs::cli
