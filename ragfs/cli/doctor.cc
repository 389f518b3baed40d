// The `doctor` command: prints the findings of the checks in doctor_checks.h.
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/doctor_checks.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {

ExitCode run_doctor(Session& session) {
  Console& console = session.console();
  const std::vector<Finding> findings = run_checks(session);
  ExitCode code = ExitCode::ok;
  Json list = Json::array();
  for (const Finding& finding : findings) {
    code = first_failure(code, finding.code);
    if (console.json()) {
      list.push_back(
          {{"subject", finding.subject}, {"ok", finding.passed()}, {"detail", finding.detail}, {"hint", finding.hint}});
      continue;
    }
    const std::string mark =
        finding.passed() ? console.styled(Style::good, "ok  ") : console.styled(Style::bad, "FAIL");
    // The detail has one line per problem.
    std::string prefix = fmt::format("{}  {}: ", mark, finding.subject);
    for (const std::string_view line : split_text(finding.detail, '\n')) {
      console.line(prefix + escape_for_terminal(line));
      prefix = "      ";
    }
    if (!finding.hint.empty()) console.line("      " + finding.hint);
  }
  if (console.json()) {
    console.print_json({{"findings", std::move(list)}, {"ok", code == ExitCode::ok}});
  } else {
    console.line(code == ExitCode::ok ? "all checks passed" : "some checks failed; see FAIL above");
  }
  return code;
}

}  // namespace ragfs::cli
