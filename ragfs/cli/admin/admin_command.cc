#include "ragfs/cli/admin/admin_command.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/cli/stop_signals.h"
#include "ragfs/fs/utf8.h"

namespace ragfs::cli {
namespace {

// Returns whether the path has changed.
bool translate_path(const PathMapping& paths, Json& path) {
  const Result<Path> remote = Path::parse(path.get<std::string>());
  const std::optional<Path> own = remote ? paths.from_remote(*remote) : std::nullopt;
  if (!own || *own == *remote) return false;
  path = own->text();
  return true;
}

void translate_result(const PathMapping& paths, Json& result) {
  if (result.contains("mismatched_paths")) {
    for (Json& path : result["mismatched_paths"]) translate_path(paths, path);
  }
  if (result.contains("keys") && result["keys"].is_array()) {
    for (Json& key : result["keys"]) {
      if (translate_path(paths, key.at("path"))) key.erase("path_b64");
    }
  }
}

Result<Json> call_target(const AdminCommand& command, const AdminTarget& target, Json arguments,
                         Deadline deadline) try {
  if (arguments.contains("path")) {
    const std::string own = arguments["path"].get<std::string>();
    const std::optional<Path> remote = target.paths.to_remote(PathView::from_normal(own));
    if (!remote) return fail(ErrorCode::not_found, own + " is not in any of its mounts");
    arguments["path"] = remote->text();
  }
  Result<Json> result =
      command.call ? command.call(target, arguments, deadline) : target.call(command.operation, arguments, deadline);
  if (result) translate_result(target.paths, *result);
  return result;
} catch (const Json::exception& error) {
  return std::unexpected(unexpected_result(error));
}

ExitCode print_result(Console& console, const AdminCommand& command, const AdminTarget& target, Json result) try {
  const ExitCode code = command.exit_code ? command.exit_code(result) : ExitCode::ok;
  if (console.json()) {
    target.add_process_to(result);
    console.print_json(std::move(result));
    return code;
  }
  if (target.is_local_process()) console.line(console.styled(Style::dim, target.label() + ":"));
  command.print(console, result);
  return code;
} catch (const Json::exception& error) {
  return console.report(command.name, target.labelled(unexpected_result(error)), "");
}

ExitCode run_on_targets(Session& session, const AdminCommand& command, const std::vector<AdminTarget>& targets,
                        const Json& arguments) {
  Console& console = session.console();
  ExitCode code = ExitCode::ok;
  bool applied = false;
  std::vector<Error> inapplicable;
  for (const AdminTarget& target : targets) {
    if (stop_requested()) break;
    Result<Json> result = call_target(command, target, arguments, session.context().deadline);
    if (!result && (target.lacks_cache || result.error().code == ErrorCode::not_found)) {
      inapplicable.push_back(target.labelled(result.error()));
      continue;
    }
    applied = true;
    // The usual hints are about files, so none is shown.
    const ExitCode own = result ? print_result(console, command, target, *std::move(result))
                                : console.report(command.name, target.labelled(result.error()), "");
    code = console.finish(first_failure(code, own));
  }
  for (const Error& error : inapplicable) {
    if (applied) {
      console.warn(command.name, "skipped " + error.message);
    } else {
      code = first_failure(code, console.report(command.name, error, ""));
    }
  }
  return code;
}

ExitCode run_offline(Session& session, const AdminCommand& command, const TargetFinder& finder, const Json& arguments) {
  const StopSignals signals;  // a cache disk that is not closed loses its entries
  const Result<const Admin*> admin = session.admin();
  if (!admin) return session.console().report(command.name, admin.error());
  const CacheReport cache = (*admin)->instance().cache_report();
  // Without a cache, the operation itself says so.
  const bool lacks_process = cache.configured && !cache.outlives_process;
  const bool updates_backups = command.operation == "cache/invalidate" && !(*admin)->instance().mirrors().empty();
  if (lacks_process && !updates_backups) return finder.report_none(command.name);
  session.report_config_warnings(command.name);
  if (lacks_process) {
    session.console().warn(command.name, "no running process of this user serves the tree; updating only the backups");
  } else if (cache.configured && !session.console().json()) {
    session.console().line(session.console().styled(Style::dim, "no process is running; using the stored cache:"));
  }
  return run_on_targets(session, command, {target_in_this_process(**admin)}, arguments);
}

}  // namespace

Error unexpected_result(const std::exception& error) {
  return {ErrorCode::serialization, fmt::format("unexpected reply; do the versions of RAGFS differ? {}", error.what())};
}

void refresh_health(const AdminTarget& target, Deadline deadline) {
  constexpr int64_t kMaxWaitNs = 4 * kNsPerSec;
  if (!target.is_local_process()) return;  // the HTTP server probes its components periodically
  // If the process does not respond, the caller's next request reports that.
  (void)target.call("health", Json::object(), Deadline::in_ns(std::min(kMaxWaitNs, deadline.remaining_ns() / 2)));
}

void print_coordination(Console& console, const Json& coordination) {
  for (const auto& [mount, status] : coordination.items()) {
    const std::string reason = console.name(status.at("reason").get<std::string>());
    console.line(fmt::format("mode        {} for {}{}{}", console.name(status.at("mode").get<std::string>()),
                             console.name(mount), reason.empty() ? "" : ": ", reason));
    if (status.contains("upgrade_period_left_ms")) {
      const auto left_s = (status.at("upgrade_period_left_ms").get<uint64_t>() + 999) / 1000;
      console.line(fmt::format("upgrade     {} min {} s left for {}; until then, no read counts as a hit", left_s / 60,
                               left_s % 60, console.name(mount)));
    }
    if (status.contains("check_advice")) {
      console.line(fmt::format("advice      {}: {}", console.name(mount),
                               console.name(status.at("check_advice").get<std::string>())));
    }
    if (status.contains("scan_warning")) {
      console.line(fmt::format("warning     {}: {}", console.name(mount),
                               console.name(status.at("scan_warning").get<std::string>())));
    }
  }
}

ExitCode run_admin_command(Session& session, const AdminCommand& command, const Json& arguments) {
  Console& console = session.console();
  // JSON would replace the invalid bytes, and the command would then succeed on another name.
  for (const Json& value : arguments) {
    if (!value.is_string() || is_valid_utf8(value.get<std::string>())) continue;
    return console.report(command.name, ErrorCode::invalid_argument,
                          value.get<std::string>() + " is not valid UTF-8; name a directory above it");
  }
  TargetFinder finder(session);
  const Result<std::vector<AdminTarget>> targets = finder.find();
  if (!targets) return console.report(command.name, targets.error());
  if (!targets->empty()) return run_on_targets(session, command, *targets, arguments);
  return command.works_offline ? run_offline(session, command, finder, arguments) : finder.report_none(command.name);
}

}  // namespace ragfs::cli
