#include "ragfs/cli/admin/status_summary.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string_view>

#include "ragfs/base/latency_histogram.h"
#include "ragfs/cli/admin/admin_command.h"
#include "ragfs/cli/output/text.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kStatusRow =
    "{:<8}  {:>7}  {:>9}  {:>7}  {:>6}  {:>8}  {:>8}  {:>9}  {:>8}  {:>9}  {:>15}  {:>15}";

// One member of a status, at the beginning and at the end of an interval.
class StatusInterval {
 public:
  // `before` is nullptr if the member did not exist at the beginning.
  StatusInterval(const Json* before, const Json& now) : before_(before), now_(&now) {}

  StatusInterval operator[](const std::string& member) const {
    const bool existed = before_ != nullptr && before_->contains(member);
    return {existed ? &before_->at(member) : nullptr, now_->at(member)};
  }
  const Json& now() const { return *now_; }

  // Of a total.
  uint64_t increase() const { return increase_of(before_, *now_); }
  // Of a histogram.
  LatencySnapshot latency() const {
    LatencySnapshot added{.sum_ns = (*this)["sum_ns"].increase()};
    for (size_t i = 0; i < kLatencyBuckets; ++i) {
      const Json* const earlier = before_ == nullptr ? nullptr : &before_->at("buckets").at(i);
      added.buckets[i] = increase_of(earlier, now_->at("buckets").at(i));
      added.count += added.buckets[i];
    }
    return added;
  }

 private:
  // A total can decrease after an unmount, which gives 0.
  static uint64_t increase_of(const Json* before, const Json& now) {
    const auto current = now.get<uint64_t>();
    return current - std::min(current, before == nullptr ? 0 : before->get<uint64_t>());
  }

  const Json* before_;
  const Json* now_;
};

Json quantile_json(const LatencySnapshot& latency, double fraction) {
  return latency.count == 0 ? Json() : Json(latency.quantile_ns(fraction));
}

Json mean_json(const LatencySnapshot& latency) {
  return latency.count == 0 ? Json() : Json(latency.sum_ns / latency.count);
}

// Adds the member "s3", with the requests of each mount by kind, and "s3_mean_ns" for all of them.
void summarize_s3(const StatusInterval& mounts, Json& summary) {
  summary["s3"] = Json::object();
  LatencySnapshot all;
  for (const auto& entry : mounts.now().items()) {
    const StatusInterval mount = mounts[entry.key()];
    Json kinds = Json::object();
    uint64_t total = 0;
    for (const auto& kind : mount["kinds"].now().items()) {
      const uint64_t requests = mount["kinds"][kind.key()]["requests"].increase();
      if (requests == 0) continue;
      const LatencySnapshot latency = mount["kinds"][kind.key()]["latency"].latency();
      kinds[kind.key()] = {
          {"requests", requests}, {"mean_ns", mean_json(latency)}, {"p99_ns", quantile_json(latency, 0.99)}};
      total += requests;
      all += latency;
    }
    Json& own = summary["s3"][entry.key()] = {{"requests", total}, {"kinds", std::move(kinds)}};
    for (const char* name : {"errors", "sent_bytes", "received_bytes"}) own[name] = mount[name].increase();
  }
  summary["s3_mean_ns"] = mean_json(all);
}

Json summarize_backups(const Json& components) {
  Json backups = Json::array();
  for (const Json& component : components) {
    if (component.at("kind") != "backup") continue;
    Json backup = Json::object();
    for (const char* name : {"name", "state", "pending", "lag_seconds"}) backup[name] = component.at(name);
    backups.push_back(std::move(backup));
  }
  return backups;
}

uint64_t figure_in(const Json& object, const char* name) { return object.at(name).get<uint64_t>(); }

std::string name_in(const Console& console, const Json& object, const char* name) {
  return console.name(object.at(name).get<std::string>());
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
    used_bytes += figure_in(tier, "used_bytes");
    capacity_bytes += figure_in(tier, "capacity_bytes");
  }
  if (capacity_bytes == 0) return "-";
  return fmt::format("{} {:>3}%", format_bytes(used_bytes), 100 * used_bytes / capacity_bytes);
}

void print_calls(Console& console, const Json& summary) {
  console.line(fmt::format("requests    {} ({} per second)", format_count(figure_in(summary, "requests")),
                           rate_text(summary.at("requests_per_second"))));
  console.line(fmt::format("errors      {} ({} per second)", format_count(figure_in(summary, "errors")),
                           rate_text(summary.at("errors_per_second"))));
  console.line(summary.at("p50_ns").is_null()
                   ? "latency     -"
                   : fmt::format("latency     p50 < {}, p99 < {}", latency_text(summary.at("p50_ns")),
                                 latency_text(summary.at("p99_ns"))));
}

void print_savings(Console& console, const Json& summary) {
  console.line("hit ratio   " + ratio_text(summary.at("hit_ratio")));
  if (summary.contains("saved")) {
    const Json& saved = summary.at("saved");
    console.line(fmt::format("saved       {} and {} that the storage did not have to serve",
                             format_quantity(figure_in(saved, "reads"), "read", "reads"),
                             format_bytes(figure_in(saved, "bytes"))));
  }
  const uint64_t hits = figure_in(summary, "provider_hits");
  const uint64_t misses = figure_in(summary, "provider_misses");
  if (hits + misses == 0) return;  // only a remote provider has these counts
  console.line(fmt::format("provider    {}: {}, {}", name_in(console, summary, "provider"),
                           format_quantity(hits, "hit", "hits"), format_quantity(misses, "miss", "misses")));
}

void print_s3(Console& console, const Json& mounts) {
  for (const auto& entry : mounts.items()) {
    const Json& mount = entry.value();
    if (mount.contains("bucket")) {
      console.line(
          fmt::format("bucket      {}, mounted at {}", name_in(console, mount, "bucket"), console.name(entry.key())));
    }
    console.line(fmt::format("s3          {} for {}, {} failed; {} received, {} sent",
                             format_quantity(figure_in(mount, "requests"), "request", "requests"),
                             console.name(entry.key()), format_count(figure_in(mount, "errors")),
                             format_bytes(figure_in(mount, "received_bytes")),
                             format_bytes(figure_in(mount, "sent_bytes"))));
    for (const auto& kind : mount.at("kinds").items()) {
      const Json& requests = kind.value();
      const std::string latency =
          fmt::format(", mean {}, p99 < {}", latency_text(requests.at("mean_ns")), latency_text(requests.at("p99_ns")));
      console.line(fmt::format("  {:<9} {}{}", console.name(kind.key()), format_count(figure_in(requests, "requests")),
                               requests.at("mean_ns").is_null() ? "" : latency));
    }
  }
}

void print_lock_waits(Console& console, const Json& locks) {
  const uint64_t waits = figure_in(locks, "waits");
  console.line(fmt::format("lock waits  {}{}; {} waiting now, {} refused", format_count(waits),
                           waits == 0 ? "" : fmt::format(" ({} in total)", latency_text(locks.at("wait_ns"))),
                           format_count(figure_in(locks, "waiting")), format_count(figure_in(locks, "refused"))));
}

void print_backups(Console& console, const Json& backups) {
  for (const Json& backup : backups) {
    const uint64_t pending = figure_in(backup, "pending");
    std::string progress = backup.at("state") == "ok" ? "up to date" : name_in(console, backup, "state");
    if (pending > 0) {
      progress = fmt::format("{:.1f} s behind, {} pending", backup.at("lag_seconds").get<double>(),
                             format_quantity(pending, "change", "changes"));
    }
    console.line(fmt::format("backup      {}: {}", name_in(console, backup, "name"), progress));
  }
}

void print_tier(Console& console, const Json& tier) {
  const std::string usage = fmt::format("{} of {}", format_bytes(figure_in(tier, "used_bytes")),
                                        format_bytes(figure_in(tier, "capacity_bytes")));
  const std::string objects = format_quantity(figure_in(tier, "objects"), "object", "objects");
  std::string text = fmt::format("{}, {}", usage, objects);
  if (tier.contains("cached_bytes")) {
    text = fmt::format("{} cached in {}; {} allocated", format_bytes(figure_in(tier, "cached_bytes")), objects, usage);
  } else if (tier.at("kind") == "disk") {
    text += fmt::format(" ({}, {})", name_in(console, tier, "name"), name_in(console, tier, "state"));
  }
  console.line(fmt::format("{:<11} {}", name_in(console, tier, "kind"), text));
}

}  // namespace

Json summarize_status(const Json& before, const Json& now) {
  const StatusInterval status(before.is_null() ? nullptr : &before, now);
  const uint64_t interval_ms = std::max<uint64_t>(status["uptime_ms"].increase(), 1);
  const auto per_second = [&](const StatusInterval& total) {
    return static_cast<double>(total.increase()) * 1000 / static_cast<double>(interval_ms);
  };
  const StatusInterval requests = status["requests"];
  const StatusInterval cache = status["cache"];
  const LatencySnapshot latency = requests["latency"].latency();
  const uint64_t hits = cache["hits"].increase();
  const uint64_t lookups = hits + cache["misses"].increase();
  Json summary = {{"version", now.at("version")},
                  {"interval_ms", interval_ms},
                  {"requests", requests["total"].increase()},
                  {"requests_per_second", per_second(requests["total"])},
                  {"errors", requests["errors"].increase()},
                  {"errors_per_second", per_second(requests["errors"])},
                  {"hit_ratio", lookups == 0 ? Json() : Json(static_cast<double>(hits) / static_cast<double>(lookups))},
                  {"provider", cache["provider"].now()},
                  {"provider_hits", cache["provider_hits"].increase()},
                  {"provider_misses", cache["provider_misses"].increase()},
                  {"p50_ns", quantile_json(latency, 0.5)},
                  {"p99_ns", quantile_json(latency, 0.99)},
                  {"backend_requests_per_second", per_second(status["backend"]["requests"])},
                  {"coordination", cache["coordination"].now()},
                  {"tiers", now.at("tiers")}};
  if (!now.contains("components")) return summary;  // an older release
  summary["saved"] = {{"reads", cache["saved_reads"].increase()}, {"bytes", cache["saved_bytes"].increase()}};
  summarize_s3(status["s3"], summary);
  for (const char* name : {"waits", "wait_ns", "refused"}) summary["locks"][name] = status["locks"][name].increase();
  summary["locks"]["waiting"] = status["locks"]["waiting"].now();
  summary["backups"] = summarize_backups(now.at("components"));
  summary["problems"] = now.at("problems");
  return summary;
}

void print_problems(Console& console, const Json& result) {
  for (const Json& problem : result.value("problems", Json::array())) {
    console.line(fmt::format("{}     {}: {}", console.styled(Style::warn, "problem"),
                             name_in(console, problem, "subject"), name_in(console, problem, "reason")));
    if (!name_in(console, problem, "hint").empty()) console.line("            " + name_in(console, problem, "hint"));
  }
}

void print_status_summary(Console& console, const Json& summary) {
  const uint64_t uptime_s = figure_in(summary, "interval_ms") / 1000;
  console.line("version     " + name_in(console, summary, "version"));
  console.line(fmt::format("uptime      {}:{:02}:{:02}", uptime_s / 3600, uptime_s / 60 % 60, uptime_s % 60));
  print_calls(console, summary);
  print_savings(console, summary);
  console.line(fmt::format("backend     {} requests per second", rate_text(summary.at("backend_requests_per_second"))));
  if (summary.contains("s3")) print_s3(console, summary.at("s3"));
  if (summary.contains("locks")) print_lock_waits(console, summary.at("locks"));
  if (summary.contains("backups")) print_backups(console, summary.at("backups"));
  print_coordination(console, summary.at("coordination"));
  for (const Json& tier : summary.at("tiers")) print_tier(console, tier);
  if (summary.contains("fuse")) {
    for (const auto& series : summary.at("fuse").items()) {
      console.line(fmt::format("fuse        {} {}", console.name(series.key()), series.value().get<uint64_t>()));
    }
  }
  print_problems(console, summary);
}

std::string status_table_header() {
  return fmt::format(kStatusRow, "TIME", "PID", "REQ/S", "ERR/S", "HITS", "P50", "P99", "BACKEND/S", "S3_MEAN",
                     "LOCK_WAIT", "MEMORY", "DISK");
}

std::string status_table_row(const std::string& time, const std::string& pid, const Json& summary) {
  const bool has_waited = summary.contains("locks") && figure_in(summary.at("locks"), "waits") > 0;
  return fmt::format(
      kStatusRow, time, pid, rate_text(summary.at("requests_per_second")), rate_text(summary.at("errors_per_second")),
      ratio_text(summary.at("hit_ratio")), latency_text(summary.at("p50_ns")), latency_text(summary.at("p99_ns")),
      rate_text(summary.at("backend_requests_per_second")), latency_text(summary.value("s3_mean_ns", Json())),
      has_waited ? latency_text(summary.at("locks").at("wait_ns")) : "-",
      usage_text(summary.at("tiers"), /*disks=*/false), usage_text(summary.at("tiers"), /*disks=*/true));
}

}  // namespace ragfs::cli
