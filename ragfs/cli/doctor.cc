// The `doctor` command: checks that the configuration, the mounts and the cache provider work on this machine.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/text.h"
#include "ragfs/clock.h"
#include "ragfs/runtime/factories.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kCheckTimeoutMs = 5'000;

struct Finding {
  std::string subject;  // "mount /local"
  std::string detail;   // one sentence
  std::string hint;     // only for a failed check
  ExitCode code = ExitCode::ok;

  bool passed() const { return code == ExitCode::ok; }
};

Finding failure_finding(std::string subject, const Error& error) {
  return {std::move(subject), error.text(), std::string(hint_for(error.code)), exit_code_of(error.code)};
}

Finding check_mount(Instance& instance, const MountStatus& mount) {
  const std::string subject = "mount " + mount.path;
  const auto path = Path::parse(mount.path);
  if (!path) return failure_finding(subject, path.error());
  Context context;
  context.deadline = Deadline::in_ms(kCheckTimeoutMs);
  context.bypass_cache = true;
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto entries = instance.fs().read_dir(context, *path);
  if (!entries) {
    Finding finding = failure_finding(subject, entries.error());
    if (mount.type != "localfs") finding.hint.clear();  // the generic hints assume local files
    return finding;
  }
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  return {subject,
          fmt::format("{}{}{} responds in {}: {}; {}", mount.type, mount.detail.empty() ? "" : " ", mount.detail,
                      format_duration(elapsed_ns), format_quantity(entries->size(), "entry", "entries"),
                      mount.cached ? "cached" : "not cached")};
}

Finding check_provider(Instance& instance) {
  const CacheReport report = instance.cache_report();
  if (!report.configured) return {"cache", "no mount has a cache"};
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto health = instance.check_provider(Deadline::in_ms(kCheckTimeoutMs));
  const int64_t elapsed_ns = Clock::system().monotonic_ns() - start_ns;
  const auto round_trip =
      health ? instance.try_provider(Deadline::in_ms(kCheckTimeoutMs)) : std::unexpected(health.error());
  if (!round_trip) {
    Finding finding = failure_finding("cache provider " + report.provider, round_trip.error());
    finding.code = ExitCode::cache;
    return finding;
  }
  return {"cache provider " + report.provider,
          fmt::format("works, responds in {}; a value was stored and read back{}{}", format_duration(elapsed_ns),
                      round_trip->empty() ? "" : "; ", *round_trip)};
}

std::vector<Finding> run_checks(Session& session) {
  const auto config = session.load();
  if (!config) return {failure_finding("configuration", config.error())};
  std::vector<Finding> findings;
  findings.push_back({"configuration", session.source() + " is valid"});
  for (const std::string& warning : config->warnings) {
    findings.push_back({"configuration", "warning: " + warning});
  }
  // Open each backend separately, because Instance::open() stops at the first failure.
  for (const MountConfig& mount : config->mounts) {
    if (const auto opened = open_backend(mount, config->cache); !opened) {
      findings.push_back(failure_finding(fmt::format("mount {} ({})", mount.path, mount.type), opened.error()));
    }
  }
  if (!std::ranges::all_of(findings, &Finding::passed)) return findings;
  auto instance = session.instance();
  if (!instance) {
    findings.push_back(failure_finding("start", instance.error()));
    return findings;
  }
  for (const MountStatus& mount : (*instance)->mounts()) findings.push_back(check_mount(**instance, mount));
  for (const std::string& warning : (*instance)->warnings()) {
    if (std::ranges::count(config->warnings, warning) > 0) continue;
    findings.push_back({"start", "warning: " + warning});
  }
  for (const std::string& warning : (*instance)->backend_warnings()) {
    findings.push_back({"mount", "warning: " + warning});
  }
  findings.push_back(check_provider(**instance));
  if (!findings.back().passed()) return findings;
  for (const std::string& warning : (*instance)->provider_warnings(Deadline::in_ms(kCheckTimeoutMs))) {
    findings.push_back({"cache provider", "warning: " + warning});
  }
  return findings;
}

}  // namespace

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
