// doctor: is this configuration usable on this machine, now?
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "ragfs/clock.h"
#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/text.h"
#include "ragfs/runtime/factories.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kCheckTimeoutMs = 5'000;

struct Finding {
  std::string what;  // "mount /local"
  bool good = false;
  std::string detail;  // one sentence
  std::string advice;  // when it is not good
  ExitCode code = ExitCode::ok;
};

Finding failed(std::string what, const Error& error) {
  return {std::move(what), false, error.text(), std::string(hint_for(error.code)), exit_code_of(error.code)};
}

Finding check_mount(Instance& instance, const MountStatus& mount) {
  const std::string what = "mount " + mount.path;
  const auto path = Path::parse(mount.path);
  if (!path) return failed(what, path.error());
  Context context;
  context.deadline = Deadline::in_ms(kCheckTimeoutMs);
  context.bypass_cache = true;
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto entries = instance.fs().read_dir(context, *path);
  if (!entries) {
    Finding finding = failed(what, entries.error());
    if (mount.type != "localfs") finding.advice.clear();  // general ones speak of files; the error says what to do
    return finding;
  }
  const int64_t took_ns = Clock::system().monotonic_ns() - start_ns;
  return {what, true,
          fmt::format("{}{}{} answers in {}: {}; {}", mount.type, mount.detail.empty() ? "" : " ", mount.detail,
                      human_duration_ns(took_ns), counted(entries->size(), "entry", "entries"),
                      mount.cached ? "cached" : "not cached"),
          "", ExitCode::ok};
}

Finding check_provider(Instance& instance) {
  const CacheReport report = instance.cache_report();
  if (!report.configured) return {"cache", true, "no mount has a cache", "", ExitCode::ok};
  const int64_t start_ns = Clock::system().monotonic_ns();
  const auto health = instance.check_provider(Deadline::in_ms(kCheckTimeoutMs));
  const int64_t took_ns = Clock::system().monotonic_ns() - start_ns;
  const auto tried = health ? instance.try_provider(Deadline::in_ms(kCheckTimeoutMs)) : std::unexpected(health.error());
  if (!tried) {
    Finding finding = failed("cache provider " + report.provider, tried.error());
    finding.code = ExitCode::cache;
    return finding;
  }
  return {"cache provider " + report.provider, true,
          fmt::format("works, answers in {}; a value was stored and read back{}{}", human_duration_ns(took_ns),
                      tried->empty() ? "" : "; ", *tried),
          "", ExitCode::ok};
}

std::vector<Finding> examine(Session& session) {
  std::vector<Finding> findings;
  const auto config = session.load();
  if (!config) {
    findings.push_back(failed("configuration", config.error()));
    return findings;
  }
  findings.push_back({"configuration", true, session.source() + " is valid", "", ExitCode::ok});
  for (const std::string& warning : config->warnings) {
    findings.push_back({"configuration", true, "warning: " + warning, "", ExitCode::ok});
  }
  // Each by itself: a start ends at the first that fails.
  for (const MountConfig& mount : config->mounts) {
    if (const auto opened = open_backend(mount, config->cache); !opened) {
      findings.push_back(failed(fmt::format("mount {} ({})", mount.path, mount.type), opened.error()));
    }
  }
  if (std::ranges::any_of(findings, [](const Finding& finding) { return !finding.good; })) return findings;
  auto instance = session.instance();
  if (!instance) {
    findings.push_back(failed("start", instance.error()));
    return findings;
  }
  for (const MountStatus& mount : (*instance)->mounts()) findings.push_back(check_mount(**instance, mount));
  for (const std::string& warning : (*instance)->warnings()) {
    if (std::ranges::count(config->warnings, warning) > 0) continue;
    findings.push_back({"start", true, "warning: " + warning, "", ExitCode::ok});
  }
  for (const std::string& warning : (*instance)->backend_warnings()) {
    findings.push_back({"mount", true, "warning: " + warning, "", ExitCode::ok});
  }
  findings.push_back(check_provider(**instance));
  if (!findings.back().good) return findings;
  for (const std::string& warning : (*instance)->provider_warnings(Deadline::in_ms(kCheckTimeoutMs))) {
    findings.push_back({"cache provider", true, "warning: " + warning, "", ExitCode::ok});
  }
  return findings;
}

}  // namespace

ExitCode run_doctor(Session& session) {
  Console& console = session.console();
  const std::vector<Finding> findings = examine(session);
  ExitCode code = ExitCode::ok;
  Json list = Json::array();
  for (const Finding& finding : findings) {
    code = worse(code, finding.code);
    if (console.json()) {
      list.push_back(
          {{"what", finding.what}, {"ok", finding.good}, {"detail", finding.detail}, {"advice", finding.advice}});
      continue;
    }
    const std::string mark = finding.good ? console.styled(Style::good, "ok  ") : console.styled(Style::bad, "FAIL");
    // Several problems of one thing are a line each.
    for (size_t at = 0; at <= finding.detail.size();) {
      const size_t end = std::min(finding.detail.find('\n', at), finding.detail.size());
      const std::string start = at == 0 ? fmt::format("{}  {}: ", mark, finding.what) : "      ";
      console.line(start + printable(std::string_view(finding.detail).substr(at, end - at)));
      at = end + 1;
    }
    if (!finding.advice.empty()) console.line("      " + finding.advice);
  }
  if (console.json()) {
    console.print_json({{"findings", std::move(list)}, {"ok", code == ExitCode::ok}});
  } else {
    console.line(code == ExitCode::ok ? "all is well" : "not well: see FAIL above");
  }
  return code;
}

}  // namespace ragfs::cli
