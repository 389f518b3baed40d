// The `doctor` command: checks that the configuration, the mounts and the cache provider work on this machine.
// For OpenViking's ov.conf, it checks them as the Python module would use them.
#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/cli/command_support.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/module_probe.h"
#include "ragfs/cli/text.h"
#include "ragfs/clock.h"
#include "ragfs/config/node.h"
#include "ragfs/config/overlay.h"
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

// Opens each backend separately, because Instance::open() stops at the first failure. Returns whether all opened.
bool check_backends(const Config& config, std::vector<Finding>& findings) {
  const size_t before = findings.size();
  for (const MountConfig& mount : config.mounts) {
    if (const auto opened = open_backend(mount, config.cache); !opened) {
      findings.push_back(failure_finding(fmt::format("mount {} ({})", mount.path, mount.type), opened.error()));
    }
  }
  return findings.size() == before;
}

// A drained disk is out of service on purpose, and a locked one belongs to a running server.
bool has_failed(const ProviderDisk& disk) {
  using enum ProviderDisk::State;
  if (disk.state == absent) return !disk.reason.contains("in use by another process");
  return disk.state == fenced || disk.state == suspended;
}

void check_disks(const Instance& instance, std::vector<Finding>& findings) {
  for (const ProviderDisk& disk : instance.disks().value_or(std::vector<ProviderDisk>())) {
    if (!has_failed(disk)) continue;
    findings.push_back({"cache disk " + disk.directory, fmt::format("is {}", disk.state_name()),
                        "mount or replace the disk, or remove it from the configuration", ExitCode::cache});
  }
}

void check_instance(Instance& instance, std::vector<Finding>& findings) {
  for (const MountStatus& mount : instance.mounts()) findings.push_back(check_mount(instance, mount));
  for (const std::string& warning : instance.warnings()) {
    if (std::ranges::count(instance.config().warnings, warning) > 0) continue;
    findings.push_back({"start", "warning: " + warning});
  }
  for (const std::string& warning : instance.backend_warnings()) findings.push_back({"mount", "warning: " + warning});
  findings.push_back(check_provider(instance));
  if (!findings.back().passed()) return;
  for (const std::string& warning : instance.provider_warnings(Deadline::in_ms(kCheckTimeoutMs))) {
    findings.push_back({"cache provider", "warning: " + warning});
  }
  check_disks(instance, findings);
}

Finding check_module() {
  const Result<LoadedModule> module = probe_openviking();
  if (!module && module.error().code == ErrorCode::not_found) {
    return {"module", fmt::format("warning: unknown, because {}", module.error().message)};
  }
  if (!module) return {"module", module.error().message, "", ExitCode::config};
  const std::string openviking = fmt::format("OpenViking {} ({})", module->openviking_version, module->python);
  if (!module->ragfs_version.empty()) {
    return {"module", fmt::format("{} will load RAGFS {} from {}", openviking, module->ragfs_version, module->file)};
  }
  const std::string install = fmt::format("run `{} -m pip install .` in the source directory of RAGFS", module->python);
  if (module->import_error.empty()) {
    return {"module", fmt::format("warning: {} will load its own module; to replace it, {}", openviking, install)};
  }
  return {"module",
          fmt::format("{} will load its own module, because the installed one cannot be imported: {}", openviking,
                      module->import_error),
          "install the missing library, or " + install, ExitCode::config};
}

// Applies RAGFS_CONFIG to the cache, as the Python module does. Returns false if that file is invalid.
bool apply_overlay(Config& config, std::vector<Finding>& findings) {
  const char* const file = std::getenv("RAGFS_CONFIG");
  if (file == nullptr || *file == '\0' || file == config.source) return true;
  const Result<Config> overlay = load_overlay(file, config.cache);
  if (!overlay) {
    findings.push_back(failure_finding("RAGFS_CONFIG", overlay.error()));
    return false;
  }
  findings.push_back({"RAGFS_CONFIG", fmt::format("{} is valid and takes precedence", file)});
  for (const std::string& warning : overlay->warnings) findings.push_back({"RAGFS_CONFIG", "warning: " + warning});
  config.cache = overlay->cache;
  return true;
}

// Removes the storage of an ov.conf that this program cannot open, so that the cache can still be checked.
void skip_unavailable_storage(Config& config, std::vector<Finding>& findings) {
  std::error_code error;
  const auto is_missing = [&](const std::string& path) {
    return !path.empty() && !std::filesystem::exists(path, error) && !error;
  };
  std::string reason;
  if (!config.encryption.key_service.empty()) {
    reason = "only OpenViking can fetch the root key from " + config.encryption.key_service;
  } else if (is_missing(config.mounts[0].local_dir)) {
    reason = fmt::format("OpenViking will create {} when it starts", config.mounts[0].local_dir);
  } else if (is_missing(config.encryption.root_key_file)) {
    reason = fmt::format("OpenViking will create a new root key in {}", config.encryption.root_key_file);
  } else {
    return;
  }
  findings.push_back({"storage", "not checked, because " + reason});
  config.mounts.clear();
  config.mounts_come_later = true;
  config.encryption = {};
  config.cache.shared = true;  // without the writer lock, claiming an epoch would supersede a running server
}

void check_openviking_storage(Config config, std::vector<Finding>& findings) {
  if (!apply_overlay(config, findings)) return;
  skip_unavailable_storage(config, findings);
  if (!check_backends(config, findings)) return;
  const auto instance = Instance::open(config);
  if (!instance) return findings.push_back(failure_finding("start", instance.error()));
  check_instance(**instance, findings);
}

// Also true if the file is invalid.
bool uses_ov_conf(Session& session) {
  if (!session.options().root.empty()) return false;
  std::error_code error;
  if (!std::filesystem::is_regular_file(session.source(), error)) return false;  // a pipe can be read only once
  const Result<std::string> text = read_config_text(session.source());
  return text && is_json_document(*text);
}

std::vector<Finding> run_checks(Session& session) {
  std::vector<Finding> findings;
  const bool for_openviking = uses_ov_conf(session);
  if (for_openviking) findings.push_back(check_module());
  const auto config = session.load();
  if (!config) {
    findings.push_back(failure_finding("configuration", config.error()));
    return findings;
  }
  findings.push_back({"configuration", session.source() + " is valid"});
  for (const std::string& warning : config->warnings) {
    if (std::ranges::count(config->command_warnings, warning) > 0) continue;
    findings.push_back({"configuration", "warning: " + warning});
  }
  if (for_openviking) {
    check_openviking_storage(*config, findings);
  } else if (check_backends(*config, findings)) {
    const Result<Instance*> instance = session.instance();
    if (instance) check_instance(**instance, findings);
    if (!instance) findings.push_back(failure_finding("start", instance.error()));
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
