#include "ragfs/runtime/health/health_report.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>

#include "ragfs/base/time_text.h"
#include "ragfs/runtime/metrics/metrics_page.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs {
namespace {

constexpr std::array<std::string_view, 4> kComponentKindNames = {"mount", "provider", "disk", "backup"};
constexpr std::array<std::string_view, 3> kHealthStateNames = {"ok", "degraded", "down"};

}  // namespace

std::string_view name_of(ComponentKind kind) { return kComponentKindNames[static_cast<size_t>(kind)]; }

std::string_view name_of(HealthState state) { return kHealthStateNames[static_cast<size_t>(state)]; }

std::string ComponentHealth::subject() const {
  const bool is_cache = kind == ComponentKind::provider || kind == ComponentKind::disk;
  return fmt::format("{}{} {}", is_cache ? "cache " : "", name_of(kind), name);
}

std::string ComponentHealth::cause() const { return detail.empty() ? reason : reason + ": " + detail; }

bool ComponentHealth::is_problem() const {
  return state == HealthState::down || (state == HealthState::degraded && kind != ComponentKind::disk);
}

std::vector<std::string> HealthReport::problems() const {
  std::vector<std::string> lines;
  for (const ComponentHealth& component : components) {
    if (component.is_problem()) lines.push_back(component.subject() + ": " + component.cause());
  }
  return lines;
}

bool HealthReport::is_healthy() const { return std::ranges::none_of(components, &ComponentHealth::is_problem); }

bool HealthReport::can_serve() const {
  return std::ranges::any_of(components, [](const ComponentHealth& component) {
    return component.kind == ComponentKind::mount && component.state != HealthState::down &&
           holds_user_data(component.type);
  });
}

std::string HealthReport::availability_of(const CacheReport& cache) const {
  const bool is_down = std::ranges::any_of(components, [&](const ComponentHealth& component) {
    return component.kind == ComponentKind::provider && component.name == cache.provider &&
           component.state == HealthState::down;
  });
  return is_down && cache.availability == "active" ? "down" : cache.availability;
}

Json components_json(const HealthReport& report) {
  Json list = Json::array();
  for (const ComponentHealth& component : report.components) {
    list.push_back({{"kind", name_of(component.kind)},
                    {"name", component.name},
                    {"type", component.type},
                    {"state", name_of(component.state)},
                    {"reason", component.cause()},
                    {"hint", component.hint},
                    {"since", format_rfc3339(component.since_ms * 1'000'000, TimeFraction::never)}});
    if (!component.coordination.empty()) list.back()["coordination"] = component.coordination;
    if (component.degradation == Degradation::failing_writes) list.back()["writes_failing"] = true;
    if (component.kind != ComponentKind::backup) continue;
    list.back()["pending"] = component.pending;
    list.back()["lag_seconds"] = component.lag_seconds;
    list.back()["errors"] = component.errors;
  }
  return list;
}

HealthReport parse_components(const Json& components) {
  HealthReport report;
  for (const Json& element : components) {
    const auto text = [&](const char* key) {
      const auto found = element.find(key);
      return found != element.end() && found->is_string() ? found->get<std::string>() : std::string();
    };
    const auto* const kind = std::ranges::find(kComponentKindNames, text("kind"));
    const auto* const state = std::ranges::find(kHealthStateNames, text("state"));
    if (kind == kComponentKindNames.end() || state == kHealthStateNames.end()) continue;
    report.components.push_back({.kind = static_cast<ComponentKind>(kind - kComponentKindNames.begin()),
                                 .name = text("name"),
                                 .type = text("type"),
                                 .state = static_cast<HealthState>(state - kHealthStateNames.begin()),
                                 .reason = text("reason"),
                                 .hint = text("hint"),
                                 .coordination = text("coordination")});
    if (element.contains("writes_failing")) report.components.back().degradation = Degradation::failing_writes;
  }
  return report;
}

void add_health_metrics(MetricsPage& page, const HealthReport& report) {
  for (const ComponentHealth& component : report.components) {
    const double up = component.state == HealthState::down ? 0 : 1;
    if (component.kind == ComponentKind::mount) {
      page.add("ragfs_mount_up", up, {{"mount", component.name}});
    } else if (component.kind == ComponentKind::provider) {
      page.add("ragfs_cache_provider_up", up, {{"provider", component.name}});
    }
  }
}

}  // namespace ragfs
