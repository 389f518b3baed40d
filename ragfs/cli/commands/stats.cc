// The `stats` command: request rate, hit ratio, latency and tier usage, computed from the operation "status".
#include <fmt/format.h>
#include <unistd.h>

#include <cmath>
#include <ctime>
#include <map>
#include <nlohmann/json.hpp>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/cli/admin/admin_command.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"

namespace ragfs::cli {
namespace {

constexpr size_t kRowsPerHeader = 20;
constexpr std::string_view kWatchRow = "{:<8}  {:>7}  {:>9}  {:>7}  {:>6}  {:>8}  {:>8}  {:>9}  {:>15}  {:>15}";

// Returns the activity between two results of "status". If `before` is null, that is the activity since the start.
Json summarize_status(const Json& before, const Json& now) {
  const auto increase = [&](const std::string& member) {
    const Json::json_pointer pointer(member);
    const auto current = now.at(pointer).get<uint64_t>();
    return current -
           std::min(current, before.is_null() ? 0 : before.at(pointer).get<uint64_t>());  // 0 after an unmount
  };
  const uint64_t interval_ms = std::max<uint64_t>(increase("/uptime_ms"), 1);
  const auto per_second = [&](const char* member) {
    return static_cast<double>(increase(member)) * 1000 / static_cast<double>(interval_ms);
  };
  LatencySnapshot latency;
  for (size_t i = 0; i < kLatencyBuckets; ++i) {
    latency.buckets[i] = increase(fmt::format("/requests/latency/buckets/{}", i));
    latency.count += latency.buckets[i];
  }
  const auto quantile = [&](double fraction) {
    return latency.count == 0 ? Json() : Json(latency.quantile_ns(fraction));
  };
  const uint64_t hits = increase("/cache/hits");
  const uint64_t lookups = hits + increase("/cache/misses");
  return {{"interval_ms", interval_ms},
          {"requests", increase("/requests/total")},
          {"requests_per_second", per_second("/requests/total")},
          {"errors_per_second", per_second("/requests/errors")},
          {"hit_ratio", lookups == 0 ? Json() : Json(static_cast<double>(hits) / static_cast<double>(lookups))},
          {"provider", now.at("cache").at("provider")},
          {"provider_hits", increase("/cache/provider_hits")},
          {"provider_misses", increase("/cache/provider_misses")},
          {"p50_ns", quantile(0.5)},
          {"p99_ns", quantile(0.99)},
          {"backend_requests_per_second", per_second("/backend/requests")},
          {"coordination", now.at("cache").at("coordination")},
          {"tiers", now.at("tiers")}};
}

std::string rate_text(const Json& rate) {
  const auto value = rate.get<double>();
  if (value > 0 && value < 10) return fmt::format("{:.1f}", value);
  return format_count(static_cast<uint64_t>(std::round(value)));
}

std::string ratio_text(const Json& ratio) {
  return ratio.is_null() ? "-" : fmt::format("{:.1f}%", 100 * ratio.get<double>());
}

std::string latency_text(const Json& ns) { return ns.is_null() ? "-" : format_duration(ns.get<int64_t>()); }

// Returns the total usage of the disks, or of the other tiers, such as "1.5 MiB 12%".
std::string usage_text(const Json& tiers, bool disks) {
  uint64_t used_bytes = 0;
  uint64_t capacity_bytes = 0;
  for (const Json& tier : tiers) {
    if ((tier.at("kind") == "disk") != disks) continue;
    used_bytes += tier.at("used_bytes").get<uint64_t>();
    capacity_bytes += tier.at("capacity_bytes").get<uint64_t>();
  }
  if (capacity_bytes == 0) return "-";
  return fmt::format("{} {:>3}%", format_bytes(used_bytes), 100 * used_bytes / capacity_bytes);
}

// Only a remote provider has these counts.
void print_provider_hits(Console& console, const Json& summary) {
  const auto hits = summary.at("provider_hits").get<uint64_t>();
  const auto misses = summary.at("provider_misses").get<uint64_t>();
  if (hits + misses == 0) return;
  console.line(fmt::format("provider    {}: {}, {}", console.name(summary.at("provider").get<std::string>()),
                           format_quantity(hits, "hit", "hits"), format_quantity(misses, "miss", "misses")));
}

void print_summary(Console& console, const Json& summary) {
  const auto uptime_s = summary.at("interval_ms").get<uint64_t>() / 1000;
  console.line(fmt::format("uptime      {}:{:02}:{:02}", uptime_s / 3600, uptime_s / 60 % 60, uptime_s % 60));
  console.line(fmt::format("requests    {} ({} per second)", format_count(summary.at("requests").get<uint64_t>()),
                           rate_text(summary.at("requests_per_second"))));
  console.line(fmt::format("errors      {} per second", rate_text(summary.at("errors_per_second"))));
  console.line("hit ratio   " + ratio_text(summary.at("hit_ratio")));
  print_provider_hits(console, summary);
  console.line(summary.at("p50_ns").is_null()
                   ? "latency     -"
                   : fmt::format("latency     p50 < {}, p99 < {}", latency_text(summary.at("p50_ns")),
                                 latency_text(summary.at("p99_ns"))));
  console.line(fmt::format("backend     {} requests per second", rate_text(summary.at("backend_requests_per_second"))));
  print_coordination(console, summary.at("coordination"));
  for (const Json& tier : summary.at("tiers")) {
    const auto text = [&](const char* name) { return console.name(tier.at(name).get<std::string>()); };
    const auto number = [&](const char* name) { return tier.at(name).get<uint64_t>(); };
    console.line(fmt::format("{:<11} {} of {}, {}{}", text("kind"), format_bytes(number("used_bytes")),
                             format_bytes(number("capacity_bytes")),
                             format_quantity(number("objects"), "object", "objects"),
                             tier.at("kind") == "disk" ? fmt::format(" ({}, {})", text("name"), text("state")) : ""));
  }
  if (!summary.contains("fuse")) return;
  for (const auto& series : summary.at("fuse").items()) {
    console.line(fmt::format("fuse        {} {}", console.name(series.key()), series.value().get<uint64_t>()));
  }
}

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
      console_.line(console_.styled(Style::dim, fmt::format(kWatchRow, "TIME", "PID", "REQ/S", "ERR/S", "HITS", "P50",
                                                            "P99", "BACKEND/S", "MEMORY", "DISK")));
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
    console_.line(fmt::format(kWatchRow, fmt::format("{:02}:{:02}:{:02}", local.tm_hour, local.tm_min, local.tm_sec),
                              target.is_local_process() ? std::to_string(target.pid) : "-",
                              rate_text(row["requests_per_second"]), rate_text(row["errors_per_second"]),
                              ratio_text(row["hit_ratio"]), latency_text(row["p50_ns"]), latency_text(row["p99_ns"]),
                              rate_text(row["backend_requests_per_second"]), usage_text(row["tiers"], /*disks=*/false),
                              usage_text(row["tiers"], /*disks=*/true)));
    if (++rows_ % kRowsPerHeader == 0 && console_.out_is_terminal()) header_is_current_ = false;
  }

  Session& session_;
  Console& console_;
  TargetFinder finder_;
  std::map<std::string, Json> previous_;  // the last status of each target, by socket path
  size_t rows_ = 0;
  bool header_is_current_ = false;
};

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
  AdminCommand command{.name = "stats", .print = print_summary};
  command.call = [](const AdminTarget& target, const Json& arguments, Deadline deadline) -> Result<Json> {
    RAGFS_ASSIGN_OR_RETURN(const Json status, target.call("status", arguments, deadline));
    Json summary = summarize_status(Json(), status);
    if (status.contains("fuse")) summary["fuse"] = status.at("fuse");
    return summary;
  };
  return run_admin_command(session, command, Json::object());
}

}  // namespace ragfs::cli
