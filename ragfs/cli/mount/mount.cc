// The `mount` command: runs a FuseMount in the foreground or in the background.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <pthread.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <nlohmann/json.hpp>
#include <optional>

#include "ragfs/base/log.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/build_config.h"
#include "ragfs/cache/prefetch/state_dir.h"
#include "ragfs/cli/long_running.h"
#include "ragfs/cli/mount/daemon.h"
#include "ragfs/cli/mount/mount_command.h"
#include "ragfs/cli/mount/mount_point.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/fuse/fuse_mount.h"
#include "ragfs/runtime/admin/control_socket.h"
#include "ragfs/runtime/metrics/metrics_page.h"

namespace ragfs::cli {
namespace {

// The usual hints are about paths in the tree, and these errors contain their own advice.
ExitCode report_mount_error(Session& session, const Error& error) {
  return session.console().report("mount", error, /*hint=*/"");
}

// Applies the defaults, and makes the checks that need no backend.
Result<fuse::MountOptions> prepare_mount(const Session& session, const Config& config,
                                         const MountCommandOptions& command) {
  if (command.read_only && command.read_write) {
    return fail(ErrorCode::invalid_argument, "use --read-only or --read-write, not both");
  }
  fuse::MountOptions options;
  options.source = session.source();
  options.read_only = command.read_only || (config.is_ov_conf && !command.read_write);
  options.accepted_risk = std::max(command.accepted_risk, command.read_write ? IndexRisk::stale : IndexRisk::none);
  options.allow_other = command.allow_other;
  options.uid = command.uid;
  options.gid = command.gid;
  options.file_mode = command.file_mode.value_or(options.file_mode);
  options.dir_mode = command.dir_mode.value_or(options.dir_mode);
  options.kernel_options = fmt::format("{}", fmt::join(command.flags, ","));
  options.staging_directory = command.staging_directory.empty() ? StateDir::default_path("staging")
                                                                : resolve_host_path(command.staging_directory, "./");
  if (options.staging_directory.empty() && !options.read_only) {
    return fail(ErrorCode::invalid_argument, "neither HOME nor XDG_STATE_HOME is set; use --staging-dir");
  }
  RAGFS_ASSIGN_OR_RETURN(const std::string directory, prepare_mount_point(command.directory));
  options.directory = directory;
  Result<void> valid = check_no_recursion(directory, config, {options.staging_directory, StateDir::default_path("")});
  if (valid) valid = check_fuse_usable(options.allow_other);
  RAGFS_RETURN_IF_ERROR(valid);
  if (!options.read_only) (void)StateDir(options.staging_directory).make();  // FuseMount reports a failure
  return options;
}

// The log names the data of failed uploads, so a background mount must have one.
Result<Daemon> fork_mount_daemon(const LogConfig& log) {
  if (!log.file.empty()) return Daemon::fork(log.file);
  const StateDir directory(StateDir::default_path(""));
  if (auto made = directory.make(); !made) {
    return fail(made.error().code, made.error().message + "; --background needs a log: set log.file or XDG_STATE_HOME");
  }
  return Daemon::fork(directory.path() + "mount.log");
}

void log_mount_warnings(const Instance& instance, const fuse::MountOptions& options) {
  log_startup(instance, options.read_only);
  Log& log = *instance.log();
  if (instance.config().is_ov_conf && !options.read_only) {
    log.write(LogLevel::warn, "OpenViking does not index the changes that are made through this mount");
  }
  if (options.uid.value_or(::getuid()) != ::getuid() && !options.allow_other) {
    log.write(LogLevel::warn, "--uid: that user cannot access the mount without --allow-other");
  }
  const bool has_modes = options.file_mode != kDefaultFileMode || options.dir_mode != kDefaultDirMode;
  for (const Mount& mount : instance.table().mounts()) {
    const FileSystemTraits& traits = mount.file_system->traits();
    if (!has_modes || !traits.guarantees.stores_attributes || traits.is_control()) continue;
    log.write(
        LogLevel::warn,
        fmt::format("--file-mode and --dir-mode do not apply to {}, which stores modes; use chmod", mount.path.text()));
  }
  const bool is_public = options.allow_other && (options.file_mode & S_IROTH) != 0 && (options.dir_mode & S_IXOTH) != 0;
  for (const Mount& mount : instance.table().mounts()) {
    const FileSystemTraits& traits = mount.file_system->traits();
    if (!is_public || traits.guarantees.stores_attributes || traits.process_local) continue;
    log.write(LogLevel::warn,
              fmt::format("--allow-other: S3 stores no modes, so every user can read all files in {}; see --file-mode",
                          mount.path.text()));
  }
}

// Returns the value of each series, by name.
Json fuse_metrics_json(const fuse::FuseMount& mount) {
  MetricsPage page;
  mount.add_metrics(page);
  const std::string text = page.text();
  Json values = Json::object();
  for (const std::string_view line : split_text(text, '\n')) {
    if (line.empty() || line.starts_with('#')) continue;
    const size_t space = line.rfind(' ');
    values[std::string(line.substr(0, space))] = static_cast<uint64_t>(std::strtod(&line[space], nullptr));
  }
  return values;
}

// Tells the caller that the mount is ready. `daemon` is empty in the foreground.
ExitCode announce_mount(Console& console, const fuse::MountOptions& options, std::optional<Daemon>& daemon) {
  if (console.json()) {
    Json result = {{"directory", options.directory}, {"read_only", options.read_only}, {"pid", ::getpid()}};
    if (daemon) result["log_file"] = daemon->log_file();
    console.print_json(std::move(result));
  } else {
    const std::string details = daemon ? fmt::format("; process {} logs to {}", ::getpid(), daemon->log_file()) : "";
    console.line(console.name(fmt::format("mounted {}{} at {}{}", options.source, options.read_only ? " read-only" : "",
                                          options.directory, details)));
  }
  const ExitCode code = console.finish(ExitCode::ok);
  if (code != ExitCode::ok) return code;
  if (daemon && !daemon->detach()) return ExitCode::io;
  return ExitCode::ok;
}

ExitCode serve_mount(Session& session, fuse::MountOptions options, std::optional<Daemon> daemon) {
  // Unlike in `serve`, the signals stay blocked to the end: a second one must not abandon the changes of open files.
  const sigset_t signals = signal_set({SIGTERM, SIGINT, SIGHUP});
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  limit_retained_memory();
  raise_descriptor_limit();
  session.set_serving();
  Result<Instance*> opened;
  if (!daemon) {
    opened = session.instance();
  } else {
    daemon->run_redirected([&] { opened = session.instance(); });
  }
  if (!opened) return session.console().report("mount", opened.error());
  Instance& instance = **opened;
  // Otherwise a refused upload would be repeated until it takes the place of a restarting server.
  const Result<void> may_write = options.read_only ? Result<void>() : instance.acquire_writer_locks(PathView(), {});
  if (!may_write) return report_mount_error(session, may_write.error());
  // Programs would see a wrong bucket or password only as EIO.
  for (const ComponentHealth& component : instance.health().check_now(Deadline::never()).components) {
    if (component.kind != ComponentKind::mount || component.state != HealthState::down) continue;
    const Error error{ErrorCode::io, fmt::format("{}: {}", component.subject(), component.cause())};
    return session.console().report("mount", error, component.hint);
  }

  options.on_unmount = [] { ::kill(::getpid(), SIGTERM); };
  const auto started = fuse::FuseMount::start(instance, options);
  if (!started) return report_mount_error(session, started.error());
  fuse::FuseMount& mount = **started;
  Log& log = *instance.log();
  log_mount_warnings(instance, options);
  instance.health().start(HealthMonitor::Polling::after_failure);
  const Admin admin(instance, /*request_latency=*/nullptr,
                    {.health = [&] { return mount.health(); }, .metrics = [&] { return fuse_metrics_json(mount); }});
  const auto control = ControlSocket::open(admin, "ragfs mount");
  if (!control) log.write(LogLevel::warn, control.error().message);
  if (const ExitCode code = announce_mount(session.console(), options, daemon); code != ExitCode::ok) return code;

  const std::string directory = log_value(options.directory);
  log.write(LogLevel::info,
            fmt::format("action=fuse_mounted directory={} version={} pid={}", directory, RAGFS_VERSION, ::getpid()));
  while (wait_for_signal(signals) == SIGHUP) {
    if (daemon) daemon->redirect_streams();
    if (const auto reopened = log.reopen(); !reopened) {
      log.write(LogLevel::error,
                fmt::format("action=log_reopen_failed - {}; writing to the old file", reopened.error().text()));
    }
  }
  const Result<void> stopped = mount.stop();
  log.write(LogLevel::info, "action=fuse_unmounted directory=" + directory);
  return stopped ? ExitCode::ok : report_mount_error(session, stopped.error());
}

}  // namespace

ExitCode run_mount(Session& session, const MountCommandOptions& options) {
  if (session.in_shell()) {
    return session.console().report("mount", ErrorCode::invalid_argument, "run `ragfs mount` outside the shell");
  }
  const Result<Config> config = session.load();
  if (!config) return session.console().report("mount", config.error());
  const Result<fuse::MountOptions> prepared = prepare_mount(session, *config, options);
  if (!prepared) return report_mount_error(session, prepared.error());
  if (!options.background) return serve_mount(session, *prepared, /*daemon=*/std::nullopt);
  Result<Daemon> daemon = fork_mount_daemon(config->log);
  if (!daemon) return report_mount_error(session, daemon.error());
  if (!daemon->is_parent()) return serve_mount(session, *prepared, *std::move(daemon));
  const Result<ExitCode> code = daemon->wait_until_ready();
  return code ? *code : report_mount_error(session, code.error());
}

}  // namespace ragfs::cli
