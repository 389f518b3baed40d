// The `serve` command: runs the HTTP server in the foreground.
#include <fmt/format.h>
#include <pthread.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <nlohmann/json.hpp>

#include "ragfs/base/log.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/thread.h"
#include "ragfs/build_config.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/long_running.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/server/http_server.h"
#include "ragfs/server/reloader.h"

namespace ragfs::cli {
namespace {

Config with_options(Config config, const ServeOptions& options) {
  ServerConfig& server = config.server;
  if (!options.address.empty()) server.address = options.address;
  if (!options.access_log.empty()) server.access_log = resolve_host_path(options.access_log, "./");
  if (!options.tokens_file.empty()) {
    server.tokens_env.clear();
    server.tokens_file = resolve_host_path(options.tokens_file, "./");
  }
  server.insecure = server.insecure || options.insecure;
  server.read_only = server.read_only || options.read_only;
  return config;
}

Result<Config> load_again(const Session& session, const ServeOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(Config loaded, session.load());
  return with_options(std::move(loaded), options);
}

// The usual soft limit of 1024 descriptors is below max_connections. Idle clients could then use up the descriptors
// that backends need, before the server starts to evict connections.
void fit_descriptor_limit(ServerConfig& config, Log& log) {
  constexpr rlim_t kReserved = 1024;  // descriptors left for backends and the cache
  const rlim_t limit = raise_descriptor_limit();
  const rlim_t usable = limit - std::min(kReserved, limit / 2);
  if (usable >= static_cast<rlim_t>(config.max_connections)) return;
  config.max_connections = static_cast<int64_t>(usable);
  log.write(LogLevel::warn,
            fmt::format("server.max_connections: reduced to {}, because the process may open only {} files; "
                        "raise `ulimit -n`",
                        usable, limit));
}

// A thread that is blocked in a backend cannot be cancelled, so the process exits without it. The effect on data and
// cache is that of a crash, which both tolerate.
void stop_or_exit(server::HttpServer& server, const Instance& instance, int64_t drain_timeout_ms, Console& console) {
  Log& log = *instance.log();
  constexpr int64_t kCancelMarginMs = 1'000;
  OneShotEvent stopped;
  Thread watchdog;  // if it cannot be started, the shutdown has no time limit
  (void)watchdog.start("ragfs-shutdown", [&] {
    if (stopped.wait_until(Deadline::in_ms(drain_timeout_ms + kCancelMarginMs))) return;
    log.write(LogLevel::warn, "some requests could not be cancelled at server.drain_timeout_ms; exiting without them");
    instance.wait_for_late_requests();
    std::_Exit(static_cast<int>(console.finish(ExitCode::ok)));
  });
  const bool drained = server.stop(Deadline::in_ms(drain_timeout_ms));
  stopped.set();
  if (!drained) log.write(LogLevel::warn, "some requests were cancelled at server.drain_timeout_ms");
}

}  // namespace

ExitCode run_serve(Session& session, const ServeOptions& options) {
  // wait_for_signal() needs blocked signals. Threads that start later inherit the mask. A SIGHUP that arrives during
  // the start stays pending, and one during the shutdown is never delivered.
  const sigset_t signals = signal_set({SIGTERM, SIGINT, SIGHUP});
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  limit_retained_memory();
  Console& console = session.console();
  session.set_serving();
  auto instance = session.instance();
  if (!instance) return console.report("serve", instance.error());
  Log& log = *(*instance)->log();
  const Config config = with_options((*instance)->config(), options);
  // The file was validated when it was loaded, so any error here comes from the command line.
  if (auto valid = config.validate(); !valid) {
    return console.report("serve", ErrorCode::invalid_argument, valid.error().message);
  }
  ServerConfig fitted = config.server;
  fit_descriptor_limit(fitted, log);
  auto server = server::HttpServer::start(**instance, fitted, RAGFS_VERSION, options.accepted_risk);
  // The usual hints for these error codes are about paths and the configuration's syntax.
  if (!server) return console.report("serve", server.error(), /*hint=*/"");
  server::Reloader reloader(**instance, **server, config);
  log_startup(**instance, config.server.read_only);
  log.write(LogLevel::info,
            fmt::format("action=server_started url={} version={} pid={}", (*server)->url(), RAGFS_VERSION, ::getpid()));
  if (console.json()) {
    console.print_json({{"url", (*server)->url()}});
  } else {
    const std::string_view mode = config.server.read_only ? " read-only" : "";
    console.line(fmt::format("serving {}{} at {}", console.name(session.source()), mode, (*server)->url()));
  }
  // Flush standard output now, so that a parent process can read the URL while the server runs.
  if (const ExitCode code = console.finish(ExitCode::ok); code != ExitCode::ok) return code;
  int signal_number = wait_for_signal(signals);
  while (signal_number == SIGHUP) {
    reloader.reload(load_again(session, options));
    signal_number = wait_for_signal(signals);
  }
  // A second signal terminates the process immediately.
  const sigset_t stop_signals = signal_set({SIGTERM, SIGINT});
  pthread_sigmask(SIG_UNBLOCK, &stop_signals, nullptr);
  log.write(LogLevel::info, fmt::format("action=server_stopping signal={}", signal_number == SIGINT ? "INT" : "TERM"));
  stop_or_exit(**server, **instance, reloader.config().server.drain_timeout_ms, console);
  return ExitCode::ok;
}

}  // namespace ragfs::cli
