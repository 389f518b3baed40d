// The `cache` commands, which inspect and control the cache of running processes.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/admin/admin_command.h"
#include "ragfs/cli/admin/status_summary.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/runtime/setup/provider_descriptor.h"

namespace ragfs::cli {
namespace {

uint64_t count_in(const Json& object, const char* name) { return object.at(name).get<uint64_t>(); }

std::string text_in(const Console& console, const Json& object, const char* name) {
  return console.name(object.at(name).get<std::string>());
}

void print_message(Console& console, const Json& result) { console.line(text_in(console, result, "message")); }

void print_counters(Console& console, const Json& counters) {
  for (const auto& [name, value] : counters.items()) {
    if (value != 0) {
      console.line(fmt::format("  {:<32} {:>14}", console.name(name), format_count(value.get<uint64_t>())));
    }
  }
}

void print_latencies(Console& console, const Json& stats) {
  for (const auto& [key, latency] : stats.at("latencies").items()) {
    if (count_in(latency, "samples") == 0) continue;
    // The key is "NAME" or "NAME MOUNT".
    const std::string name = stats.at("mounts").size() < 2 ? key.substr(0, key.find(' ')) : key;
    console.line(fmt::format(
        "  {:<32} {:>14} samples, p50 < {}, p99 < {}", console.name(name), format_count(count_in(latency, "samples")),
        format_duration(latency.at("p50_ns").get<int64_t>()), format_duration(latency.at("p99_ns").get<int64_t>())));
  }
}

void print_cache_stats(Console& console, const Json& stats) {
  if (stats.at("configured") == false) return console.line("cache       none (no mount is cached)");
  console.line("cache       " +
               (stats.at("on") == true ? console.styled(Style::good, "on") : console.styled(Style::warn, "off")));
  const std::string provider = text_in(console, stats, "provider");
  console.line(fmt::format("provider    {} (breaker {})", provider, text_in(console, stats, "state")));
  console.line("status      " + text_in(console, stats, "availability"));
  print_problems(console, stats);
  print_coordination(console, stats.at("coordination"));
  const uint64_t hits = count_in(stats, "hits");
  const uint64_t lookups = hits + count_in(stats, "misses");
  console.line(lookups == 0 ? std::string("hit rate    - (no lookups yet)")
                            : fmt::format("hit rate    {:.1f}% ({} of {})", 100 * stats.at("hit_rate").get<double>(),
                                          format_count(hits), format_count(lookups)));
  print_counters(console, stats.at("counters"));
  for (const auto& [path, counters] : stats.at("mounts").items()) {
    if (stats.at("mounts").size() < 2) break;
    console.line(console.name(path));
    print_counters(console, counters);
  }
  print_latencies(console, stats);
  for (const auto& [name, value] : stats.at("provider_metrics").items()) {
    console.line(fmt::format("  {:<32} {:>14}", provider + "." + console.name(name),
                             format_count(static_cast<uint64_t>(std::max(value.get<double>(), 0.0)))));
  }
}

void print_verify_report(Console& console, const Json& report) {
  const Json& listed = report.at("mismatched_paths");
  for (const Json& path : listed) console.line("mismatch: " + console.name(path.get<std::string>()));
  const uint64_t mismatches = count_in(report, "mismatches");
  if (mismatches > listed.size()) {
    console.line(fmt::format("mismatch: {} more, not listed", mismatches - listed.size()));
  }
  console.line(fmt::format("{} compared of {}: {} mismatched, {} unreadable",
                           format_quantity(count_in(report, "objects"), "object", "objects"),
                           format_quantity(count_in(report, "scanned_paths"), "path", "paths"), mismatches,
                           count_in(report, "unreadable")));
}

ExitCode verify_exit_code(const Json& report) {
  if (count_in(report, "mismatches") > 0) return ExitCode::negative;
  return count_in(report, "unreadable") == 0 ? ExitCode::ok : ExitCode::io;
}

void print_hot_keys(Console& console, const Json& result) {
  for (const Json& key : result.at("keys")) {
    console.line(fmt::format("{:>14}  {}{}", format_count(count_in(key, "reads")), text_in(console, key, "path"),
                             key.at("kind") == "file" ? "" : "  (listing)"));
  }
  if (result.at("keys").empty()) console.line("no reads recorded yet");
  if (result.at("more") == true) console.warn("cache top", "output is truncated; raise --number");
}

void warn_of_missing(Console& console, const Json& report) {
  if (count_in(report, "missing") == 0) return;
  console.warn("cache warm", fmt::format("{} of them did not stay in the cache; enlarge it, or see `ragfs doctor`",
                                         count_in(report, "missing")));
}

ExitCode warm_exit_code(const Json& report) {
  if (count_in(report, "failed") != 0) return ExitCode::io;
  return count_in(report, "missing") == 0 ? ExitCode::ok : ExitCode::cache;
}

void print_warm_report(Console& console, const Json& report) {
  console.line(fmt::format("{}: {} already cached, {} read, {} not found, {} failed",
                           format_quantity(count_in(report, "keys"), "hot key", "hot keys"), count_in(report, "cached"),
                           count_in(report, "read"), count_in(report, "not_found"), count_in(report, "failed")));
  warn_of_missing(console, report);
}

void print_subtree_report(Console& console, const Json& report) {
  console.line(fmt::format("{}: {} already cached, {} read ({}), {} not found, {} failed; {} too large or excluded",
                           format_quantity(count_in(report, "keys"), "file", "files"), count_in(report, "cached"),
                           count_in(report, "read"), format_bytes(count_in(report, "bytes")),
                           count_in(report, "not_found"), count_in(report, "failed"), count_in(report, "skipped")));
  warn_of_missing(console, report);
}

void add_counts(const Json& step, Json& sums) {
  for (const auto& [name, value] : step.items()) {
    if (value.is_number()) sums[name] = sums.value(name, uint64_t{0}) + value.get<uint64_t>();
  }
}

// Calls cache/warm until its last step, and returns the sums of the counts.
Result<Json> warm_in_steps(const AdminTarget& target, Json arguments, Deadline deadline, Progress& progress) {
  Json sums = Json::object();
  while (true) {
    RAGFS_ASSIGN_OR_RETURN(Json step, target.call("cache/warm", arguments, deadline));
    if (stop_requested()) return fail(ErrorCode::timeout, "interrupted");
    add_counts(step, sums);
    progress.advance(count_in(step, "keys"), count_in(step, "bytes"));
    if (step.at("next_token") == "") return sums;
    arguments["token"] = step.at("next_token");
  }
}

Result<Json> verify_in_steps(Console& console, const AdminTarget& target, Json arguments, Deadline deadline) {
  Progress progress(console, "verifying", 0);
  if (!progress.enabled()) return target.call("cache/verify", arguments, deadline);
  const StopSignals signals;  // so that the progress line is erased
  Json sums = {{"mismatched_paths", Json::array()}};
  arguments["token"] = "";
  do {
    RAGFS_ASSIGN_OR_RETURN(const Json step, target.call("cache/verify", arguments, deadline));
    if (stop_requested()) return fail(ErrorCode::timeout, "interrupted");
    add_counts(step, sums);
    for (const Json& path : step.at("mismatched_paths")) {
      if (sums["mismatched_paths"].size() < VerifyReport::kMaxPaths) sums["mismatched_paths"].push_back(path);
    }
    progress.advance(count_in(step, "scanned_paths"), /*bytes=*/0);
    arguments["token"] = step.at("next_token");
  } while (arguments["token"] != "");
  return sums;
}

Result<Json> load_subtree(Console& console, const AdminTarget& target, Json arguments, Deadline deadline) {
  Progress loading(console, "loading", 0);
  if (loading.enabled()) {  // the bar needs the total; the second pass finds the listings in the cache
    Progress listing(console, "listing", 0);
    arguments["load"] = "listings";
    RAGFS_ASSIGN_OR_RETURN(Json counted, warm_in_steps(target, arguments, deadline, listing));
    loading.set_total(count_in(counted, "keys"));
  }
  arguments["load"] = "subtree";
  return warm_in_steps(target, std::move(arguments), deadline, loading);
}

// Returns how many objects the target's cache can keep after this command. The memory of this process is lost then.
uint64_t max_lasting_objects(Session& session, const AdminTarget& target) {
  if (target.is_local_process() || session.in_shell() || !session.server_url().empty()) return UINT64_MAX;
  const Instance& instance = **session.instance();  // already open, because it is the target
  const CacheReport report = instance.cache_report();
  if (!provider_descriptor(report.provider).is_in_process) return UINT64_MAX;
  uint64_t objects = 0;
  for (const ProviderDisk& disk : report.disks) objects += disk.objects;
  return objects;
}

// Later files can evict earlier ones, so only a second pass shows what has stayed in the cache.
Result<Json> warm_subtree_of(Session& session, const AdminTarget& target, Json arguments, Deadline deadline) {
  const StopSignals signals;  // so that the progress line is erased
  Result<Json> report = load_subtree(session.console(), target, arguments, deadline);
  if (!report) return report;
  Progress checking(session.console(), "checking", count_in(*report, "keys"));
  arguments["load"] = "check";
  RAGFS_ASSIGN_OR_RETURN(Json checked, warm_in_steps(target, std::move(arguments), deadline, checking));
  const uint64_t loaded = count_in(*report, "cached") + count_in(*report, "read");
  const uint64_t kept = count_in(checked, "keys") - count_in(checked, "missing");
  (*report)["missing"] = loaded - std::min({loaded, kept, max_lasting_objects(session, target)});
  return report;
}

// Returns the command `cache NAME`, which calls the operation of that name.
AdminCommand cache_command(const std::string& name, bool works_offline,
                           std::function<void(Console&, const Json&)> print = print_message) {
  return {"cache " + name, "cache/" + name, works_offline, std::move(print)};
}

ExitCode run_on_path(Session& session, const AdminCommand& command, const std::string& raw_path,
                     Json arguments = Json::object()) {
  const Result<Path> path = Path::parse(raw_path);
  if (!path) return session.console().report(command.name, path.error());
  arguments["path"] = path->text();
  return run_admin_command(session, command, arguments);
}

}  // namespace

ExitCode run_cache_stats(Session& session) {
  AdminCommand command = cache_command("stats", /*works_offline=*/false, print_cache_stats);
  command.call = [](const AdminTarget& target, const Json& arguments, Deadline deadline) {
    refresh_health(target, deadline);
    return target.call("cache/stats", arguments, deadline);
  };
  return run_admin_command(session, command, Json::object());
}

ExitCode run_cache_switch(Session& session, bool on) {
  return run_admin_command(session, cache_command(on ? "on" : "off", /*works_offline=*/false), Json::object());
}

ExitCode run_cache_flush(Session& session) {
  return run_admin_command(session, cache_command("flush", /*works_offline=*/true), Json::object());
}

ExitCode run_cache_invalidate(Session& session, const std::string& raw_path) {
  const auto print = [&](Console& console, const Json& result) {
    console.line(fmt::format("invalidated {} and everything below it", console.name(raw_path)));
    if (!result.value("is_missing", false)) return;
    console.warn("cache invalidate",
                 raw_path + " does not exist in the storage; unless it was removed, check the path");
  };
  AdminCommand command = cache_command("invalidate", /*works_offline=*/true, print);
  command.call = [&](const AdminTarget& target, const Json& arguments, Deadline deadline) -> Result<Json> {
    Result<Json> reply = target.call("cache/invalidate", arguments, deadline);
    if (!reply || !reply->contains("is_account_missing")) return reply;
    return fail(ErrorCode::invalid_argument,
                fmt::format("{}: the storage has no such account; unless it was removed, check its name", raw_path));
  };
  return run_on_path(session, command, raw_path);
}

ExitCode run_cache_verify(Session& session, const std::string& raw_path) {
  AdminCommand command = cache_command("verify", /*works_offline=*/true, print_verify_report);
  command.exit_code = verify_exit_code;
  command.call = [&](const AdminTarget& target, const Json& arguments, Deadline deadline) {
    return verify_in_steps(session.console(), target, arguments, deadline);
  };
  return run_on_path(session, command, raw_path);
}

ExitCode run_cache_top(Session& session, const std::string& raw_path, size_t limit) {
  return run_on_path(session, cache_command("top", /*works_offline=*/true, print_hot_keys), raw_path,
                     Json{{"limit", limit}});
}

ExitCode run_cache_warm(Session& session, const std::string& raw_path) {
  AdminCommand command = cache_command("warm", /*works_offline=*/true, print_warm_report);
  command.exit_code = warm_exit_code;
  if (raw_path.empty()) return run_on_path(session, command, "/");
  command.print = print_subtree_report;
  command.call = [&](const AdminTarget& target, const Json& arguments, Deadline deadline) {
    return warm_subtree_of(session, target, arguments, deadline);
  };
  return run_on_path(session, command, raw_path);
}

ExitCode run_cache_purge(Session& session, const std::string& account) {
  const auto print = [&](Console& console, const Json& result) {
    console.line(fmt::format("{} of {} erased", format_quantity(count_in(result, "erased"), "object", "objects"),
                             console.name(account)));
  };
  return run_admin_command(session, cache_command("purge", /*works_offline=*/true, print), Json{{"account", account}});
}

}  // namespace ragfs::cli
