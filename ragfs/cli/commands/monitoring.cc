// The `monitoring` commands: alerts and dashboard.
#include "ragfs/cli/commands/monitoring.h"

#include <nlohmann/json.hpp>

#include "ragfs/cli/commands/commands.h"

namespace ragfs::cli {

ExitCode run_monitoring_alerts(Session& session) {
  if (session.console().json()) {
    session.console().print_json({{"rules", alert_rules_yaml()}});
  } else {
    session.console().out(alert_rules_yaml());
  }
  return ExitCode::ok;
}

ExitCode run_monitoring_dashboard(Session& session) {
  session.console().out(dashboard_json());
  return ExitCode::ok;
}

}  // namespace ragfs::cli
