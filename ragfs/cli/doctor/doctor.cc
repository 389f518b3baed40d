// The `doctor` command: prints the findings of the offline checks (doctor_checks.h) and the health of the running
// processes, or else those of the storage test (storage_tester.h).
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/cli/admin/admin_target.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/doctor/doctor_checks.h"
#include "ragfs/cli/doctor/storage_tester.h"
#include "ragfs/cli/output/text.h"

namespace ragfs::cli {
namespace {

void check_running(const AdminTarget& target, Deadline deadline, Serving& serving, std::vector<Finding>& findings) {
  const std::string subject = target.is_local_process() ? target.label() : "server";
  Result<Json> health = target.call("health", Json::object(), deadline);
  if (!health) return findings.push_back({subject, health.error().text(), "", exit_code_of(health.error().code)});
  const HealthReport report = parse_components((*health)["components"]);
  const bool has_mounts = !(*health)["mounts"].is_object() || (*health)["mounts"]["total"] != 0;
  // /health needs no token, and then omits the components.
  if (!target.is_local_process() && report.components.empty() && has_mounts) {
    return findings.push_back({subject, "responds, but withholds the state of its components",
                               "set RAGFS_TOKEN or --token-file to a token with the metrics or admin scope",
                               ExitCode::permission});
  }
  findings.push_back({subject, "responds"});
  for (const ComponentHealth& component : report.components) {
    if (component.kind == ComponentKind::disk) serving.disks.push_back(component.name);
    findings.push_back(finding_of(component));
    if (target.is_local_process()) findings.back().subject.insert(0, fmt::format("process {}: ", target.pid));
  }
  // A server also reports problems of its own, such as busy workers.
  for (const Json& problem : (*health)["problems"]) {
    if (report.is_healthy() && problem.is_string()) {
      findings.push_back(Finding::warning(subject, problem.get<std::string>()));
    }
  }
}

std::vector<Finding> collect_findings(Session& session) {
  const bool is_remote = !session.server_url().empty();
  if (session.in_shell() && !is_remote) return run_checks(session);  // which check the shell's own instance
  const Result<std::vector<AdminTarget>> targets = TargetFinder(session).find();
  if (!targets && is_remote) return {{"server", targets.error().message, "", exit_code_of(targets.error().code)}};
  if (!targets) return run_checks(session);  // which report the invalid configuration
  Serving serving{.is_served = !targets->empty(), .disks = {}};
  std::vector<Finding> of_processes;
  if (targets->empty()) of_processes.push_back({"processes", "no process of this user serves the tree"});
  for (const AdminTarget& target : *targets) check_running(target, session.context().deadline, serving, of_processes);
  std::vector<Finding> findings;
  if (!is_remote) findings = run_checks(session, serving);
  findings.insert(findings.end(), of_processes.begin(), of_processes.end());
  return findings;
}

void print_finding(Console& console, const Finding& finding) {
  std::string mark = console.styled(Style::good, "ok  ");
  if (finding.is_warning) mark = "warn";
  if (!finding.passed()) mark = console.styled(Style::bad, "FAIL");
  // The detail has one line per problem.
  std::string prefix = fmt::format("{}  {}: ", mark, escape_for_terminal(finding.subject));
  for (const std::string_view line : split_text(finding.detail, '\n')) {
    console.line(prefix + escape_for_terminal(line));
    prefix = "      ";
  }
  if (!finding.hint.empty()) console.line("      " + escape_lines(finding.hint));
  console.flush();
}

}  // namespace

ExitCode run_doctor(Session& session, const DoctorOptions& options) {
  Console& console = session.console();
  if (options.test_storage && !session.server_url().empty()) {
    return console.report("doctor", ErrorCode::invalid_argument,
                          "--test-storage does not work through a server; run it on the server's host, with --config");
  }
  ExitCode code = ExitCode::ok;
  bool has_warnings = false;
  Json list = Json::array();
  const auto report = [&](const Finding& finding) {
    code = first_failure(code, finding.code);
    has_warnings = has_warnings || finding.is_warning;
    if (!console.json()) return print_finding(console, finding);
    list.push_back(
        {{"subject", finding.subject}, {"ok", finding.passed()}, {"detail", finding.detail}, {"hint", finding.hint}});
  };
  if (options.test_storage) {
    test_storage(session, report);
  } else {
    for (const Finding& finding : collect_findings(session)) report(finding);
  }
  if (console.json()) {
    console.print_json({{"findings", std::move(list)}, {"ok", code == ExitCode::ok}});
  } else if (code != ExitCode::ok) {
    console.line("some checks failed; see FAIL above");
  } else {
    console.line(has_warnings ? "no check failed, but there are warnings; see above" : "all checks passed");
  }
  return code;
}

}  // namespace ragfs::cli
