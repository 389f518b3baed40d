// The `stats` command: what the cache saves and where the time goes, since the start or for each interval.
#include <fmt/format.h>
#include <unistd.h>

#include <cmath>
#include <ctime>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/cli/admin/admin_command.h"
#include "ragfs/cli/admin/status_summary.h"
#include "ragfs/cli/commands/commands.h"

namespace ragfs::cli {
namespace {

constexpr size_t kRowsPerHeader = 20;

// Prints one row for each target and interval.
class StatusWatcher {
 public:
  explicit StatusWatcher(Session& session) : session_(session), console_(session.console()), finder_(session) {}

  // Looks for the targets again, so that workers may come and go. Fails if none responds.
  ExitCode poll() {
    const Result<std::vector<AdminTarget>> targets = finder_.find();
    if (!targets) return console_.report("stats", targets.error());
    if (targets->empty()) return finder_.report_none("stats");
    ExitCode code = ExitCode::ok;
    std::map<std::string, Json> current;
    for (const AdminTarget& target : *targets) {
      Result<Json> status = target.call("status", Json::object(), session_.context().deadline);
      try {
        if (status) print(target, *status);
      } catch (const Json::exception& error) {
        status = std::unexpected(unexpected_result(error));
      }
      if (status) {
        current[target.socket_path] = *std::move(status);
      } else {
        code = first_failure(code, console_.report("stats", target.labelled(status.error()), ""));
      }
    }
    previous_ = std::move(current);
    return console_.finish(previous_.empty() ? code : ExitCode::ok);
  }

 private:
  void print(const AdminTarget& target, const Json& status) {
    if (!console_.json() && !header_is_current_) {
      console_.line(console_.styled(Style::dim, status_table_header()));
      header_is_current_ = true;
    }
    // The first status of a process is only the start of its first interval. A server may also have restarted.
    const Json& before = previous_[target.socket_path];
    if (before.is_null() || before.at("uptime_ms") > status.at("uptime_ms")) return;
    Json row = summarize_status(before, status);
    if (console_.json()) {
      row["time"] = format_rfc3339(Clock::system().wall_ns());
      target.add_process_to(row);
      return console_.print_json(std::move(row));
    }
    const std::time_t now = std::time(nullptr);
    std::tm local{};
    ::localtime_r(&now, &local);
    console_.line(status_table_row(fmt::format("{:02}:{:02}:{:02}", local.tm_hour, local.tm_min, local.tm_sec),
                                   target.is_local_process() ? std::to_string(target.pid) : "-", row));
    // A problem is printed once, because it would otherwise hide the rows.
    Json subjects = Json::array();
    for (const Json& problem : row.value("problems", Json::array())) subjects.push_back(problem.at("subject"));
    if (std::exchange(problem_subjects_[target.socket_path], subjects) != subjects) print_problems(console_, row);
    if (++rows_ % kRowsPerHeader == 0 && console_.out_is_terminal()) header_is_current_ = false;
  }

  Session& session_;
  Console& console_;
  TargetFinder finder_;
  std::map<std::string, Json> previous_;          // the last status of each target, by socket path
  std::map<std::string, Json> problem_subjects_;  // those of the last row of each target
  size_t rows_ = 0;
  bool header_is_current_ = false;
};

// Adds the member "bucket" to each mount in S3, because the mount's path can mislead: OpenViking mounts every storage
// at /local. Only a local process reveals its buckets.
void add_buckets(const AdminTarget& target, Json& summary) {
  if (!summary.contains("s3")) return;
  for (const RecordedMount& mount : target.mounts) {
    if (summary["s3"].contains(mount.path)) summary["s3"][mount.path]["bucket"] = describe_storage(mount);
  }
}

ExitCode watch_status(Session& session, int64_t interval_ms) {
  if (session.in_shell()) {
    return session.console().report("stats", ErrorCode::invalid_argument,
                                    "--watch would block this shell; run it in another terminal");
  }
  const Deadline end = session.context().deadline;
  StatusWatcher watcher(session);
  while (true) {
    const Deadline next = Deadline::in_ms(interval_ms);
    if (const ExitCode code = watcher.poll(); code != ExitCode::ok) return code;
    // Without any events, the wait ends early only if nobody reads the output any more.
    const bool closed =
        session.console().out_closed() || wait_for_socket(STDOUT_FILENO, 0, Deadline::earlier(next, end));
    if (closed || end.expired()) return ExitCode::ok;
  }
}

}  // namespace

ExitCode run_stats(Session& session, const StatsOptions& options) {
  if (options.watch) return watch_status(session, std::llround(options.interval_s * 1000));
  AdminCommand command{.name = "stats", .print = print_status_summary};
  command.call = [](const AdminTarget& target, const Json& arguments, Deadline deadline) -> Result<Json> {
    refresh_health(target, deadline);
    RAGFS_ASSIGN_OR_RETURN(const Json status, target.call("status", arguments, deadline));
    Json summary = summarize_status(Json(), status);
    add_buckets(target, summary);
    if (status.contains("fuse")) summary["fuse"] = status.at("fuse");
    return summary;
  };
  return run_admin_command(session, command, Json::object());
}

}  // namespace ragfs::cli
