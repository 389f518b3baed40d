// cache stats, on, off, flush, invalidate, new-epoch, rejoin, verify, top, warm, purge: the cache of this process.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {
namespace {

// One run of the program is one process: what is done to its cache ends with it.
constexpr std::string_view kOwnProcess =
    "this is the cache of this very process, which ends now; use `ragfs shell` to see it work";

void note_own_process(Session& session, std::string_view command) {
  if (!session.in_shell() && !session.console().json())
    session.console().err(fmt::format("ragfs: {}: note: {}\n", command, kOwnProcess));
}

enum class Effect : uint8_t {
  process,   // ends with this process
  provider,  // lasts if the provider's objects do
  none,      // only reads
};

// Fails if a command would report success without having reached the cache that the operator means.
Result<void> check_effect(Session& session, Instance& instance, Effect effect) {
  const CacheReport report = instance.cache_report();
  if (!report.configured) return {};  // the command reports that
  if (report.availability == "off") {
    return fail(ErrorCode::unavailable,
                "this process cannot use the cache; if a server holds it, use its HTTP API, else see `ragfs doctor`");
  }
  if (session.in_shell() || effect == Effect::none || (effect == Effect::provider && report.outlives_process))
    return {};
  return fail(ErrorCode::invalid_argument,
              "this would affect only this process, which ends now; use `ragfs shell` or a server's HTTP API");
}

ExitCode report_done(Session& session, std::string_view command, const Result<void>& done, std::string_view what) {
  if (!done) return session.console().report(command, done.error());
  if (session.console().json()) {
    session.console().print_json({{"done", what}});
  } else {
    session.console().line(what);
  }
  return ExitCode::ok;
}

void print_mounts(Console& console, const CacheReport& report) {
  if (report.mounts.size() < 2) return;
  for (const CacheMountReport& mount : report.mounts) {
    console.line(console.name(mount.path));
    for (const auto& [name, value] : mount.counters) {
      if (value != 0) console.line(fmt::format("  {:<32} {:>14}", name, grouped(value)));
    }
  }
}

void print_latencies(Console& console, const CacheReport& report) {
  for (const CacheLatency& latency : report.latencies) {
    const LatencySnapshot& of = latency.histogram;
    if (of.count == 0) continue;
    const std::string name =
        latency.mount.empty() || report.mounts.size() < 2 ? latency.name : latency.name + " " + latency.mount;
    const auto bound = [&](double part) { return human_duration_ns(static_cast<int64_t>(of.quantile_ns(part))); };
    console.line(fmt::format("  {:<32} {:>14} timed, half below {}, 99 % below {}", console.name(name),
                             grouped(of.count), bound(0.5), bound(0.99)));
  }
}

void print_stats(Console& console, const CacheReport& report) {
  const uint64_t asked = report.hits + report.misses;
  console.line(fmt::format("cache       {}", !report.configured ? "none: no mount has one"
                                             : report.on        ? console.styled(Style::good, "on")
                                                                : console.styled(Style::warn, "off")));
  if (!report.configured) return;
  console.line(fmt::format("provider    {} (breaker {})", report.provider, report.state));
  console.line(fmt::format("status      {}{}{}", report.availability,
                           report.warm ? ", went on with what was cached before" : "",
                           report.availability_reason.empty() ? "" : ": " + report.availability_reason));
  console.line(asked == 0 ? std::string("hit rate    - (nothing was asked yet)")
                          : fmt::format("hit rate    {:.1f}% ({} of {})",
                                        100.0 * static_cast<double>(report.hits) / static_cast<double>(asked),
                                        grouped(report.hits), grouped(asked)));
  for (const auto& [name, value] : report.counters) {
    if (value != 0) console.line(fmt::format("  {:<32} {:>14}", name, grouped(value)));
  }
  print_mounts(console, report);
  print_latencies(console, report);
  for (const ProviderMetric& metric : report.provider_metrics) {
    console.line(fmt::format("  {:<32} {:>14}", report.provider + "." + metric.full_name(),
                             grouped(static_cast<uint64_t>(metric.value < 0 ? 0 : metric.value))));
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
    json["latencies"][replace_invalid_bytes(name)] = {{"timed", latency.histogram.count},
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
    if (!console.json()) {
      print_stats(console, report);
      note_own_process(session, "cache stats");
      return ExitCode::ok;
    }
    console.print_json(stats_json(report));
    return ExitCode::ok;
  });
}

ExitCode run_cache_switch(Session& session, bool on) {
  const std::string_view command = on ? "cache on" : "cache off";
  return with_instance(session, command, [&](Instance& instance, const Context&) {
    Result<void> done = check_effect(session, instance, Effect::process);
    if (done) done = instance.set_cache_on(on);
    return report_done(session, command, done, on ? "cache is on" : "cache is off");
  });
}

ExitCode run_cache_flush(Session& session) {
  return with_instance(session, "cache flush", [&](Instance& instance, const Context&) {
    Result<void> done = check_effect(session, instance, Effect::provider);
    if (done) done = instance.flush_cache();
    return report_done(session, "cache flush", done, "cache is empty");
  });
}

ExitCode run_cache_invalidate(Session& session, const std::string& typed) {
  return with_path(session, "cache invalidate", typed, [&](Instance& instance, const Context&, PathView path) {
    Result<void> done = check_effect(session, instance, Effect::provider);
    if (done) done = instance.invalidate(path);
    return report_done(session, "cache invalidate", done,
                       fmt::format("{} and all below it will be read anew", session.console().name(path.text())));
  });
}

namespace {

// Without --timeout: for a provider that is asked once or twice.
constexpr int64_t kEpochChangeTimeoutMs = 10'000;

Deadline epoch_change_deadline(const Context& ctx) {
  return ctx.deadline.is_never() ? Deadline::in_ms(kEpochChangeTimeoutMs) : ctx.deadline;
}

}  // namespace

ExitCode run_cache_new_epoch(Session& session) {
  return with_instance(session, "cache new-epoch", [&](Instance& instance, const Context& ctx) {
    Result<void> done = check_effect(session, instance, Effect::provider);
    if (done) done = instance.new_epoch(epoch_change_deadline(ctx));
    return report_done(session, "cache new-epoch", done,
                       "a new epoch has begun; nothing that was cached before is served any more");
  });
}

ExitCode run_cache_rejoin(Session& session) {
  return with_instance(session, "cache rejoin", [&](Instance& instance, const Context& ctx) {
    Result<void> done = check_effect(session, instance, Effect::process);
    if (done) done = instance.rejoin_cache(epoch_change_deadline(ctx));
    return report_done(session, "cache rejoin", done, "the cache is in use");
  });
}

ExitCode run_cache_verify(Session& session, const std::string& typed) {
  return with_path(session, "cache verify", typed, [&](Instance& instance, const Context& ctx, PathView path) {
    Console& console = session.console();
    if (auto usable = check_effect(session, instance, Effect::none); !usable) {
      return console.report("cache verify", usable.error());
    }
    const auto report = instance.verify_cache(ctx, path);
    if (!report) return console.report("cache verify", report.error());
    if (console.json()) {
      console.print_json({{"looked_at", report->looked_at},
                          {"objects", report->objects},
                          {"unreadable", report->unreadable},
                          {"left_out", report->left_out},
                          {"wrong", report->wrong},
                          {"wrong_paths", report->wrong_paths}});
    } else {
      for (const std::string& wrong : report->wrong_paths) console.line("wrong: " + console.name(wrong));
      if (const uint64_t more = report->wrong - report->wrong_paths.size(); more > 0) {
        console.line(fmt::format("wrong: {} more, not listed", more));
      }
      console.line(fmt::format("{} compared of {}: {} wrong, {} not readable",
                               counted(report->objects, "object", "objects"),
                               counted(report->looked_at, "path", "paths"), report->wrong, report->unreadable));
      if (report->left_out > 0)
        console.line(
            fmt::format("{} left out: there are too many", counted(report->left_out, "directory", "directories")));
    }
    if (report->wrong > 0) return ExitCode::negative;
    return report->unreadable + report->left_out == 0 ? ExitCode::ok : ExitCode::io;
  });
}

ExitCode run_cache_top(Session& session, const std::string& typed, size_t most) {
  return with_path(session, "cache top", typed, [&](Instance& instance, const Context&, PathView path) {
    Console& console = session.console();
    auto keys = instance.hot_keys(path, one_more_than(most));
    if (!keys) return console.report("cache top", keys.error());
    const bool more = truncate_to_limit(session, "cache top", "--number", most, *keys);
    if (console.json()) {
      Json list = Json::array();
      for (const HotKey& key : *keys) {
        list.push_back(
            {{"path", key.path}, {"reads", key.reads}, {"kind", key.kind == ObjectKind::file ? "file" : "listing"}});
      }
      console.print_json({{"more", more}, {"keys", std::move(list)}});
      return ExitCode::ok;
    }
    for (const HotKey& key : *keys) {
      console.line(fmt::format("{:>14}  {}{}", grouped(key.reads), console.name(key.path),
                               key.kind == ObjectKind::file ? "" : "  (listing)"));
    }
    if (keys->empty()) console.line("nothing was read yet");
    return ExitCode::ok;
  });
}

ExitCode run_cache_warm(Session& session, const std::string& typed) {
  return with_path(session, "cache warm", typed, [&](Instance& instance, const Context& ctx, PathView path) {
    Console& console = session.console();
    if (auto usable = check_effect(session, instance, Effect::provider); !usable) {
      return console.report("cache warm", usable.error());
    }
    const auto report = instance.warm_cache(ctx, path);
    if (!report) return console.report("cache warm", report.error());
    if (instance.cache_report().availability != "active") {
      return console.report("cache warm", ErrorCode::unavailable, "the cache is not in use; see `ragfs cache stats`");
    }
    const ExitCode code = report->failed == 0 ? ExitCode::ok : ExitCode::io;
    if (console.json()) {
      console.print_json({{"keys", report->keys},
                          {"cached", report->cached},
                          {"read", report->read},
                          {"bytes", report->bytes},
                          {"gone", report->gone},
                          {"failed", report->failed}});
      return code;
    }
    console.line(fmt::format("{}: {} cached already, {} read, {} gone, {} failed",
                             counted(report->keys, "hot key", "hot keys"), report->cached, report->read, report->gone,
                             report->failed));
    return code;
  });
}

ExitCode run_cache_purge(Session& session, const std::string& account) {
  return with_instance(session, "cache purge", [&](Instance& instance, const Context& ctx) {
    Console& console = session.console();
    if (auto usable = check_effect(session, instance, Effect::provider); !usable) {
      return console.report("cache purge", usable.error());
    }
    const Result<uint64_t> erased = instance.purge_account(account, ctx.deadline);
    if (!erased) return console.report("cache purge", erased.error());
    if (console.json()) {
      console.print_json({{"erased", *erased}});
    } else {
      console.line(fmt::format("{} of {} erased", counted(*erased, "object", "objects"), console.name(account)));
    }
    return ExitCode::ok;
  });
}

}  // namespace ragfs::cli
