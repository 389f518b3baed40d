// Routes for health, readiness, version, capabilities and metrics, and for cache statistics and administration.
// The fields `gitCommit`, `buildTime` and `mounts.pending` are constant. They exist for compatibility with AGFS's API.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/server/api.h"
#include "ragfs/server/arguments.h"
#include "ragfs/server/redaction.h"

namespace ragfs::server {
namespace {

HttpResponse health(Services& services, Call& call) {
  const HealthReport report = redact(call.caller, services.instance.health().report());
  const std::vector<std::string> problems = health_problems(services, report);
  size_t total = 0;
  size_t failed = 0;
  for (const ComponentHealth& component : report.components) {
    if (component.kind != ComponentKind::mount) continue;
    ++total;
    if (component.state == HealthState::down) ++failed;
  }
  // The details require the metrics or admin scope, because they may name another tenant's mount.
  const bool sees_details = call.caller.scopes.metrics || call.caller.scopes.admin;
  Json json;
  json["status"] = !report.can_serve() ? "unhealthy" : problems.empty() ? "healthy" : "degraded";
  json["version"] = services.version;
  json["gitCommit"] = "";
  json["buildTime"] = "";
  json["ready"] = !services.draining && report.can_serve();
  json["degraded"] = !problems.empty();
  json["mounts"] = {{"total", total}, {"pending", 0}, {"mounted", total - failed}, {"failed", failed}};
  json["problems"] = sees_details ? Json(problems) : Json::array();
  json["components"] = sees_details ? components_json(report) : Json::array();
  json["checked_ms_ago"] = report.age_ms;
  return json_reply(json);
}

HttpResponse ready(Services& services, Call&) {
  if (services.draining) return error_reply(503, "unavailable", "the server is shutting down");
  if (!services.instance.health().report().can_serve()) {
    return error_reply(503, "unavailable", "no mount can be served; see /health");
  }
  return json_reply({{"ready", true}});
}

HttpResponse version_info(Services& services, Call&) {
  return json_reply({{"version", services.version}, {"gitCommit", ""}, {"buildTime", ""}});
}

HttpResponse capabilities(Services& services, Call&) {
  return json_reply({{"version", services.version},
                     {"features", {"handlefs", "grep", "digest", "stream", "touch", "tree", "glob", "cache"}}});
}

HttpResponse service_info(Services& services, Call&) {
  return json_reply({{"service", "ragfs"}, {"version", services.version}, {"status", "running"}});
}

HttpResponse metrics(Services& services, Call& call) {
  HttpResponse response;
  response.content_type = "text/plain; version=0.0.4; charset=utf-8";
  response.body = Bytes::from_string(metrics_text(services, call.caller));
  return response;
}

// Returns one member per latency histogram, with the key "NAME" or "NAME MOUNT". It holds the number of calls that were
// measured, and upper bounds of their median and 99th percentile.
Json latencies_json(const CacheReport& report) {
  Json out = Json::object();
  for (const CacheLatency& latency : report.latencies) {
    const std::string name = latency.mount.empty() ? latency.name : latency.name + " " + latency.mount;
    out[name] = {{"samples", latency.histogram.count},
                 {"p50_ns", latency.histogram.quantile_ns(0.5)},
                 {"p99_ns", latency.histogram.quantile_ns(0.99)}};
  }
  return out;
}

HttpResponse cache_stats(Services& services, Call& call) {
  const CacheReport report = redact(call.caller, services.instance.cache_report());
  Json counters = Json::object();
  for (const auto& [name, value] : report.counters) counters[name] = value;
  Json provider = Json::object();
  for (const ProviderMetric& metric : report.provider_metrics) provider[metric.full_name()] = metric.value;
  Json mounts = Json::object();
  for (const CacheMountReport& mount : report.mounts) {
    for (const auto& [name, value] : mount.counters) mounts[mount.path][name] = value;
  }
  Json json;
  json["mounts"] = std::move(mounts);
  json["latencies"] = latencies_json(report);
  json["inflight_active"] = report.inflight_active;
  json["retry_pending"] = report.retry_pending;
  json["configured"] = report.configured;
  json["on"] = report.on;
  json["provider"] = report.provider;
  json["state"] = report.state;
  json["availability"] = report.availability;
  json["availability_reason"] = report.availability_reason;
  json["warm"] = report.warm;
  json["hits"] = report.hits;
  json["misses"] = report.misses;
  const uint64_t lookups = report.hits + report.misses;
  json["hit_rate"] = lookups == 0 ? 0.0 : static_cast<double>(report.hits) / static_cast<double>(lookups);
  json["counters"] = std::move(counters);
  json["provider_metrics"] = std::move(provider);
  return json_reply(json);
}

HttpResponse cache_invalidate(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto path = body->path(call);
  if (!path) return error_reply(path.error());
  const auto done = services.instance.invalidate(*path);
  return done ? message_reply("invalidated") : error_reply(done.error());
}

HttpResponse cache_top(Services& services, Call& call) {
  constexpr int64_t kMaxLimit = 10'000;
  constexpr int64_t kDefaultLimit = 20;
  const auto path = path_parameter(call);
  if (!path) return error_reply(path.error());
  const auto limit = integer_parameter(call, "limit", 1, kMaxLimit);
  if (!limit) return error_reply(limit.error());
  const auto keys = services.instance.hot_keys(*path, static_cast<size_t>(limit->value_or(kDefaultLimit)));
  if (!keys) return error_reply(keys.error());
  Json list = Json::array();
  for (const HotKey& key : *keys) {
    Json entry = json_with_name("path", key.path);
    entry["kind"] = key.kind == ObjectKind::file ? "file" : "listing";
    entry["reads"] = key.reads;
    list.push_back(std::move(entry));
  }
  return json_reply({{"keys", std::move(list)}});
}

HttpResponse cache_warm(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto path = body->path(call);
  if (!path) return error_reply(path.error());
  const auto report = services.instance.warm_cache(call.context, *path);
  if (!report) return error_reply(report.error());
  return json_reply({{"keys", report->keys},
                     {"cached", report->cached},
                     {"read", report->read},
                     {"bytes", report->bytes},
                     {"not_found", report->not_found},
                     {"failed", report->failed}});
}

HttpResponse cache_new_epoch(Services& services, Call& call) {
  const auto done = services.instance.new_epoch(call.context.deadline);
  return done ? message_reply("started a new epoch") : error_reply(done.error());
}

HttpResponse cache_rejoin(Services& services, Call& call) {
  const auto done = services.instance.rejoin_cache(call.context.deadline);
  return done ? message_reply("rejoined") : error_reply(done.error());
}

}  // namespace

std::vector<std::string> health_problems(Services& services, const HealthReport& report) {
  std::vector<std::string> problems = report.problems();
  if (!report.can_serve()) problems.emplace_back("no mount can be served");
  WorkerPool& pool = services.pool;
  if (pool.busy() == pool.threads() && pool.queued() > 0) {
    problems.push_back(fmt::format("all {} workers are busy, {} requests are queued", pool.threads(), pool.queued()));
  }
  return problems;
}

// RunOn::loop handlers run on the event loop, so they respond even when all workers are busy. They must not block.
void add_status_routes(Router& router) {
  for (const std::string prefix : {"", "/api/v1"}) {
    router.add({"GET", prefix + "/health", Access::open, health, RunOn::loop});
    router.add({"GET", prefix + "/ready", Access::open, ready, RunOn::loop});
    router.add({"GET", prefix + "/metrics", Access::metrics, metrics, RunOn::loop});
  }
  router.add({"GET", "/", Access::open, service_info, RunOn::loop});
  router.add({"GET", "/api/v1", Access::open, service_info, RunOn::loop});
  router.add({"GET", "/api/v1/capabilities", Access::token, capabilities, RunOn::loop});
  router.add({"GET", "/api/v1/cache/stats", Access::metrics, cache_stats, RunOn::loop});
  router.add({"POST", "/api/v1/cache/invalidate", Access::admin, cache_invalidate});
  router.add({"GET", "/api/v1/cache/top", Access::admin, cache_top});
  router.add({"POST", "/api/v1/cache/warm", Access::admin, cache_warm});
  router.add({"POST", "/api/v1/cache/new-epoch", Access::admin, cache_new_epoch});
  router.add({"POST", "/api/v1/cache/rejoin", Access::admin, cache_rejoin});
  router.add({"GET", "/api/v1/version", Access::token, version_info, RunOn::loop});
}

}  // namespace ragfs::server
