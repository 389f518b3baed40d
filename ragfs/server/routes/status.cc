// Routes for health, readiness, version, capabilities and metrics.
// The fields `gitCommit`, `buildTime` and `mounts.pending` are constant. They exist for compatibility with AGFS's API.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/server/dispatch/redaction.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/reply.h"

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
  json["status"] = problems.empty() ? "healthy" : "degraded";
  if (!report.can_serve()) json["status"] = "unhealthy";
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

HttpResponse metrics(Services& services, Call& call) {
  HttpResponse response;
  response.content_type = "text/plain; version=0.0.4; charset=utf-8";
  response.body = Bytes::from_string(metrics_text(services, call.caller));
  return response;
}

}  // namespace

std::vector<std::string> health_problems(Services& services, const HealthReport& report) {
  std::vector<std::string> problems = report.problems();
  if (!report.can_serve()) problems.emplace_back("no mount can be served");
  WorkerPool& pool = services.pool;
  if (pool.busy() >= pool.threads() && pool.queued() > 0) {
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
  router.add({"GET", "/api/v1/capabilities", Access::token, capabilities, RunOn::loop});
  router.add({"GET", "/api/v1/version", Access::token, version_info, RunOn::loop});
}

}  // namespace ragfs::server
