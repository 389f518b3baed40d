// The `cache` subcommands, which inspect and control the cache of this process.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {
namespace {

// The default if --timeout is absent. An epoch change takes one or two provider calls.
constexpr int64_t kEpochChangeTimeoutMs = 10'000;

Deadline epoch_change_deadline(const Context& ctx) {
  return ctx.deadline.is_never() ? Deadline::in_ms(kEpochChangeTimeoutMs) : ctx.deadline;
}

// How long the effect of a command lasts.
enum class Effect : uint8_t {
  process,   // until this process exits
  provider,  // as long as the provider keeps its objects
  none,      // the command changes nothing
};

// Rejects a command whose effect would be lost: each process has its own cache, and outside `ragfs shell` it exits now.
Result<void> check_effect(Session& session, Instance& instance, Effect effect) {
  const CacheReport report = instance.cache_report();
  if (!report.configured) return {};  // the command itself reports this
  // "off" means that this process cannot use the cache, for example because another process holds the writer lock.
  // The command `cache off` changes `report.on` instead.
  if (report.availability == "off") {
    return fail(ErrorCode::unavailable,
                "this process cannot use the cache; if a server owns it, use the server's HTTP API, otherwise run "
                "`ragfs doctor`");
  }
  if (session.in_shell() || effect == Effect::none || (effect == Effect::provider && report.outlives_process)) {
    return {};
  }
  return fail(ErrorCode::invalid_argument,
              "this would affect only this process, which exits now; use `ragfs shell` or a server's HTTP API");
}

ExitCode report_result(Session& session, std::string_view command, const Result<void>& result,
                       std::string_view message) {
  if (!result) return session.console().report(command, result.error());
  if (session.console().json()) {
    session.console().print_json({{"done", message}});
  } else {
    session.console().line(message);
  }
  return ExitCode::ok;
}

void print_counters(Console& console, const std::vector<std::pair<std::string, uint64_t>>& counters) {
  for (const auto& [name, value] : counters) {
    if (value != 0) console.line(fmt::format("  {:<32} {:>14}", name, format_count(value)));
  }
}

void print_mounts(Console& console, const CacheReport& report) {
  if (report.mounts.size() < 2) return;
  for (const CacheMountReport& mount : report.mounts) {
    console.line(console.name(mount.path));
    print_counters(console, mount.counters);
  }
}

void print_latencies(Console& console, const CacheReport& report) {
  for (const CacheLatency& latency : report.latencies) {
    const LatencySnapshot& snapshot = latency.histogram;
    if (snapshot.count == 0) continue;
    const std::string name =
        latency.mount.empty() || report.mounts.size() < 2 ? latency.name : latency.name + " " + latency.mount;
    const auto quantile = [&](double fraction) {
      return format_duration(static_cast<int64_t>(snapshot.quantile_ns(fraction)));
    };
    console.line(fmt::format("  {:<32} {:>14} samples, p50 < {}, p99 < {}", console.name(name),
                             format_count(snapshot.count), quantile(0.5), quantile(0.99)));
  }
}

void print_stats(Console& console, const CacheReport& report) {
  const uint64_t lookups = report.hits + report.misses;
  console.line(fmt::format("cache       {}", !report.configured ? "none (no mount is cached)"
                                             : report.on        ? console.styled(Style::good, "on")
                                                                : console.styled(Style::warn, "off")));
  if (!report.configured) return;
  console.line(fmt::format("provider    {} (breaker {})", report.provider, report.state));
  console.line(fmt::format("status      {}{}{}", report.availability, report.warm ? ", warm start" : "",
                           report.availability_reason.empty() ? "" : ": " + report.availability_reason));
  console.line(lookups == 0 ? std::string("hit rate    - (no lookups yet)")
                            : fmt::format("hit rate    {:.1f}% ({} of {})",
                                          100.0 * static_cast<double>(report.hits) / static_cast<double>(lookups),
                                          format_count(report.hits), format_count(lookups)));
  print_counters(console, report.counters);
  print_mounts(console, report);
  print_latencies(console, report);
  for (const ProviderMetric& metric : report.provider_metrics) {
    console.line(fmt::format("  {:<32} {:>14}", report.provider + "." + metric.full_name(),
                             format_count(static_cast<uint64_t>(metric.value < 0 ? 0 : metric.value))));
  }
}

Json stats_json(const CacheReport& report) {
  const auto counters_json = [](const auto& counters) {
    Json object = Json::object();
    for (const auto& [name, value] : counters) object[std::string(name)] = value;
    return object;
  };
  Json json = {{"configured", report.configured},
               {"on", report.on},
               {"provider", report.provider},
               {"breaker", report.state},
               {"availability", report.availability},
               {"availability_reason", report.availability_reason},
               {"warm", report.warm},
               {"hits", report.hits},
               {"misses", report.misses},
               {"scope", "process"},
               {"counters", counters_json(report.counters)},
               {"mounts", Json::object()},
               {"latencies", Json::object()},
               {"provider_metrics", Json::object()}};
  for (const CacheMountReport& mount : report.mounts) {
    json["mounts"][replace_invalid_bytes(mount.path)] = counters_json(mount.counters);
  }
  for (const CacheLatency& latency : report.latencies) {
    const std::string name = latency.mount.empty() ? latency.name : latency.name + " " + latency.mount;
    json["latencies"][replace_invalid_bytes(name)] = {{"samples", latency.histogram.count},
                                                      {"p50_ns", latency.histogram.quantile_ns(0.5)},
                                                      {"p99_ns", latency.histogram.quantile_ns(0.99)}};
  }
  for (const ProviderMetric& metric : report.provider_metrics) {
    json["provider_metrics"][metric.full_name()] = json_number(metric.value);
  }
  return json;
}

}  // namespace

ExitCode run_cache_stats(Session& session) {
  return with_instance(session, "cache stats", [&](Instance& instance, const Context&) {
    const CacheReport report = instance.cache_report();
    Console& console = session.console();
    if (console.json()) {
      console.print_json(stats_json(report));
      return ExitCode::ok;
    }
    print_stats(console, report);
    if (!session.in_shell()) {
      console.err(
          "ragfs: cache stats: note: the counters cover only this process, which exits now; use `ragfs shell` to run "
          "commands in one process\n");
    }
    return ExitCode::ok;
  });
}

ExitCode run_cache_switch(Session& session, bool on) {
  const std::string_view command = on ? "cache on" : "cache off";
  return with_instance(session, command, [&](Instance& instance, const Context&) {
    Result<void> result = check_effect(session, instance, Effect::process);
    if (result) result = instance.set_cache_on(on);
    return report_result(session, command, result, on ? "cache is on" : "cache is off");
  });
}

ExitCode run_cache_flush(Session& session) {
  return with_instance(session, "cache flush", [&](Instance& instance, const Context&) {
    Result<void> result = check_effect(session, instance, Effect::provider);
    if (result) result = instance.flush_cache();
    return report_result(session, "cache flush", result, "cache is empty");
  });
}

ExitCode run_cache_invalidate(Session& session, const std::string& raw_path) {
  return with_path(session, "cache invalidate", raw_path, [&](Instance& instance, const Context&, PathView path) {
    Result<void> result = check_effect(session, instance, Effect::provider);
    if (result) result = instance.invalidate(path);
    return report_result(session, "cache invalidate", result,
                         fmt::format("invalidated {} and everything below it", session.console().name(path.text())));
  });
}

ExitCode run_cache_new_epoch(Session& session) {
  return with_instance(session, "cache new-epoch", [&](Instance& instance, const Context& ctx) {
    Result<void> result = check_effect(session, instance, Effect::provider);
    if (result) result = instance.new_epoch(epoch_change_deadline(ctx));
    return report_result(session, "cache new-epoch", result,
                         "started a new epoch; all previously cached objects are invalidated");
  });
}

ExitCode run_cache_rejoin(Session& session) {
  return with_instance(session, "cache rejoin", [&](Instance& instance, const Context& ctx) {
    Result<void> result = check_effect(session, instance, Effect::process);
    if (result) result = instance.rejoin_cache(epoch_change_deadline(ctx));
    return report_result(session, "cache rejoin", result, "the cache is in use");
  });
}

ExitCode run_cache_verify(Session& session, const std::string& raw_path) {
  return with_path(session, "cache verify", raw_path, [&](Instance& instance, const Context& ctx, PathView path) {
    Console& console = session.console();
    if (auto allowed = check_effect(session, instance, Effect::none); !allowed) {
      return console.report("cache verify", allowed.error());
    }
    const auto report = instance.verify_cache(ctx, path);
    if (!report) return console.report("cache verify", report.error());
    if (console.json()) {
      console.print_json({{"scanned_paths", report->scanned_paths},
                          {"objects", report->objects},
                          {"unreadable", report->unreadable},
                          {"skipped_directories", report->skipped_directories},
                          {"mismatches", report->mismatches},
                          {"mismatched_paths", report->mismatched_paths}});
    } else {
      for (const std::string& mismatch : report->mismatched_paths) console.line("mismatch: " + console.name(mismatch));
      if (const uint64_t more = report->mismatches - report->mismatched_paths.size(); more > 0) {
        console.line(fmt::format("mismatch: {} more, not listed", more));
      }
      console.line(fmt::format(
          "{} compared of {}: {} mismatched, {} unreadable", format_quantity(report->objects, "object", "objects"),
          format_quantity(report->scanned_paths, "path", "paths"), report->mismatches, report->unreadable));
      if (report->skipped_directories > 0) {
        console.line(fmt::format("{} skipped, because the tree has too many",
                                 format_quantity(report->skipped_directories, "directory", "directories")));
      }
    }
    if (report->mismatches > 0) return ExitCode::negative;
    return report->unreadable + report->skipped_directories == 0 ? ExitCode::ok : ExitCode::io;
  });
}

ExitCode run_cache_top(Session& session, const std::string& raw_path, size_t limit) {
  return with_path(session, "cache top", raw_path, [&](Instance& instance, const Context&, PathView path) {
    Console& console = session.console();
    auto keys = instance.hot_keys(path, limit_plus_one(limit));
    if (!keys) return console.report("cache top", keys.error());
    const bool truncated = truncate_to_limit(session, "cache top", "--number", limit, *keys);
    if (console.json()) {
      Json list = Json::array();
      for (const HotKey& key : *keys) {
        list.push_back(
            {{"path", key.path}, {"reads", key.reads}, {"kind", key.kind == ObjectKind::file ? "file" : "listing"}});
      }
      console.print_json({{"more", truncated}, {"keys", std::move(list)}});
      return ExitCode::ok;
    }
    for (const HotKey& key : *keys) {
      console.line(fmt::format("{:>14}  {}{}", format_count(key.reads), console.name(key.path),
                               key.kind == ObjectKind::file ? "" : "  (listing)"));
    }
    if (keys->empty()) console.line("no reads recorded yet");
    return ExitCode::ok;
  });
}

ExitCode run_cache_warm(Session& session, const std::string& raw_path) {
  return with_path(session, "cache warm", raw_path, [&](Instance& instance, const Context& ctx, PathView path) {
    Console& console = session.console();
    if (auto allowed = check_effect(session, instance, Effect::provider); !allowed) {
      return console.report("cache warm", allowed.error());
    }
    const auto report = instance.warm_cache(ctx, path);
    if (!report) return console.report("cache warm", report.error());
    // warm_cache() also succeeds while the cache is bypassed, although it then stores nothing.
    if (instance.cache_report().availability != "active") {
      return console.report("cache warm", ErrorCode::unavailable, "the cache is not in use; see `ragfs cache stats`");
    }
    const ExitCode code = report->failed == 0 ? ExitCode::ok : ExitCode::io;
    if (console.json()) {
      console.print_json({{"keys", report->keys},
                          {"cached", report->cached},
                          {"read", report->read},
                          {"bytes", report->bytes},
                          {"not_found", report->not_found},
                          {"failed", report->failed}});
      return code;
    }
    console.line(fmt::format("{}: {} already cached, {} read, {} not found, {} failed",
                             format_quantity(report->keys, "hot key", "hot keys"), report->cached, report->read,
                             report->not_found, report->failed));
    return code;
  });
}

ExitCode run_cache_purge(Session& session, const std::string& account) {
  return with_instance(session, "cache purge", [&](Instance& instance, const Context& ctx) {
    Console& console = session.console();
    if (auto allowed = check_effect(session, instance, Effect::provider); !allowed) {
      return console.report("cache purge", allowed.error());
    }
    const Result<uint64_t> erased = instance.purge_account(account, ctx.deadline);
    if (!erased) return console.report("cache purge", erased.error());
    if (console.json()) {
      console.print_json({{"erased", *erased}});
    } else {
      console.line(
          fmt::format("{} of {} erased", format_quantity(*erased, "object", "objects"), console.name(account)));
    }
    return ExitCode::ok;
  });
}

}  // namespace ragfs::cli
