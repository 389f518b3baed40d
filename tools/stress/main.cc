// ragfs-stress: runs concurrent reads and writes through the cache while injecting faults, and checks every result.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <getopt.h>

#include <algorithm>
#include <charconv>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <sstream>
#include <utility>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/output/console.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/config/loader.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/runtime/setup/factories.h"
#include "tools/stress/directory_view.h"
#include "tools/stress/runner.h"
#include "tools/stress/script_search.h"

namespace ragfs::stress {
namespace {

using cli::Console;
using cli::ExitCode;
using cli::Progress;

constexpr std::string_view kUsage = R"(Usage: ragfs-stress [OPTIONS]

Runs a consistency stress test against the cache. Uses a private namespace and does not modify existing files.

  -c, --config FILE   configuration file for --provider and --mount
  --setting NAME      built-in scenario; may be repeated (default: all, unless --provider or --mount is given)
  --provider NAME     cache provider, or "configured" for the one in --config; may be repeated
  --mount PATH        use a temporary directory in this mount as the backend (default: memory)
  --threads N         1 to 32 (default: 8)
  --minutes MINUTES   duration of each run
  --operations N      operations in each run (default: 100000, or unlimited with --minutes)
  --seed N            repeat the operations and faults of an earlier run
  --script FILE       replay the script printed by a failed run; requires a build with RAGFS_TEST_HOOKS
  --json              print the result as JSON
  -h, --help          print this help

Examples:
  ragfs-stress --setting remote-like --seed 7
  ragfs-stress --setting restarts --setting restarts-disk
  ragfs-stress -c ragfs.yaml --provider redis --minutes 10 --json
  ragfs-stress -c ragfs.yaml --mount /s3 --setting embedded --operations 5000

Exit code 1 means that a result was wrong. The other exit codes are those of ragfs.
)";

constexpr std::string_view kCommand = "stress";
constexpr double kMaxMinutes = 7 * 24 * 60;
constexpr uint64_t kDefaultOperations = 100'000;
constexpr int64_t kHealthTimeoutMs = 5'000;
constexpr int64_t kSearchTimeoutMs = 60'000;
constexpr int64_t kEntryTtlMs = 3'600'000;  // so that the run's entries eventually leave a shared provider

struct Options {
  std::string config_file;
  std::vector<std::string> settings;
  std::vector<std::string> providers;
  std::string mount;
  uint32_t threads = 8;
  double minutes = 0;
  std::optional<uint64_t> operations;
  std::optional<uint64_t> seed;
  std::string script;
  bool json = false;
  bool help = false;
};

template <typename Number>
bool parse_number(std::string_view text, Number& number) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc() && end == text.data() + text.size();
}

// Returns the first error, but parses all arguments so that --json also applies to that error.
// Uses getopt_long because CLI11 would multiply the compile time of this file.
Result<void> parse_options(int argc, char** argv, Options& options) {
  static constexpr option kOptions[] = {{"config", required_argument, nullptr, 'c'},
                                        {"setting", required_argument, nullptr, 's'},
                                        {"provider", required_argument, nullptr, 'p'},
                                        {"mount", required_argument, nullptr, 'm'},
                                        {"threads", required_argument, nullptr, 't'},
                                        {"minutes", required_argument, nullptr, 'd'},
                                        {"operations", required_argument, nullptr, 'n'},
                                        {"seed", required_argument, nullptr, 'r'},
                                        {"script", required_argument, nullptr, 'f'},
                                        {"json", no_argument, nullptr, 'j'},
                                        {"help", no_argument, nullptr, 'h'},
                                        {}};
  Result<void> result;
  const auto reject = [&](const std::string& message) {
    if (result) result = fail(ErrorCode::invalid_argument, message + "; see `ragfs-stress --help`");
  };
  for (;;) {
    const char* const argument = argv[optind];
    const int key = ::getopt_long(argc, argv, "-:c:h", kOptions, nullptr);
    if (key == -1) break;
    bool valid = true;
    switch (key) {
      case 'c': options.config_file = optarg; break;
      case 's': options.settings.emplace_back(optarg); break;
      case 'p': options.providers.emplace_back(optarg); break;
      case 'm': options.mount = optarg; break;
      case 't': valid = parse_number(optarg, options.threads); break;
      case 'd':
        valid = parse_number(optarg, options.minutes) && options.minutes >= 0 && options.minutes <= kMaxMinutes;
        break;
      case 'n': valid = parse_number(optarg, options.operations.emplace()); break;
      case 'r': valid = parse_number(optarg, options.seed.emplace()); break;
      case 'f': options.script = optarg; break;
      case 'j': options.json = true; break;
      case 'h': options.help = true; break;
      case ':': reject(fmt::format("{} requires a value", argument)); break;
      default: reject(fmt::format("unexpected argument \"{}\"", argument));
    }
    if (!valid) reject(fmt::format("{}: invalid value \"{}\"", argument, optarg));
  }
  if (optind < argc) reject(fmt::format("unexpected argument \"{}\"", argv[optind]));
  if (!options.mount.empty() && options.config_file.empty()) reject("--mount requires --config");
  return result;
}

// Builds a setting for the provider `name`, configured by --config. The run uses a private namespace, so it neither
// sees nor disturbs other entries.
Result<StressSetting> setting_for_named_provider(const Options& options, const std::string& name, uint64_t seed) {
  CacheConfig cache;
  if (!options.config_file.empty()) {
    RAGFS_ASSIGN_OR_RETURN(Config config, load_config(options.config_file));
    cache = config.cache;
  }
  if (name != "configured") cache.provider = name;
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<CacheProvider> provider, open_provider(cache));
  RAGFS_RETURN_IF_ERROR(provider->health(Deadline::in_ms(kHealthTimeoutMs)));
  StressSetting setting = setting_for_provider(std::move(provider));
  setting.core.name_space = fmt::format("stress-{:016x}", seed);
  setting.core.guard.operation_timeout_ms = cache.effective_operation_timeout_ms();
  setting.core.default_ttl_ms = kEntryTtlMs;
  return setting;
}

// Settings are built just before they run, because a provider starts threads that must not exist during other runs.
using SettingFactory = std::function<Result<StressSetting>()>;

Result<std::vector<SettingFactory>> chosen_settings(const Options& options, uint64_t seed) {
  std::vector<SettingFactory> chosen;
  const auto add = [&](StressSetting setting) {
    chosen.emplace_back([setting = std::move(setting)] { return setting; });
  };
  for (const std::string& name : options.settings) {
    RAGFS_ASSIGN_OR_RETURN(StressSetting found, find_setting(name));
    add(std::move(found));
  }
  const std::vector<std::string> known = known_providers();
  for (const std::string& name : options.providers) {
    if (name != "configured" && std::ranges::find(known, name) == known.end()) {  // fail before the first run
      return fail(ErrorCode::invalid_argument,
                  fmt::format("--provider '{}' is unknown; expected one of {}", name, fmt::join(known, ", ")));
    }
    chosen.emplace_back([&options, name, seed] { return setting_for_named_provider(options, name, seed); });
  }
  if (!chosen.empty()) return chosen;
  if (!options.mount.empty()) {
    add(find_setting("in-process-faulty").value());
  } else {
    for (const StressSetting& setting : standard_settings()) add(setting);
  }
  return chosen;
}

// A private directory in the storage of a mount. The destructor removes it and its contents.
struct TemporaryBackend {
  std::shared_ptr<FileSystem> backend;
  std::shared_ptr<FileSystem> parent;  // the file system that contains the directory `name`, or nullptr
  std::string name;
  std::string local_dir;  // the host directory to remove, or empty
  ~TemporaryBackend() {
    std::error_code ignored;
    if (backend) (void)backend->remove_all(Context(), PathView()).has_value();
    if (parent) (void)parent->remove_all(Context(), *Path::parse(name)).has_value();
    if (!local_dir.empty()) std::filesystem::remove(local_dir, ignored);
  }
};

Result<std::shared_ptr<TemporaryBackend>> open_temporary_backend(const Options& options, const std::string& path,
                                                                 uint64_t seed) {
  RAGFS_ASSIGN_OR_RETURN(Config config, load_config(options.config_file));
  const auto found = std::ranges::find(config.mounts, path, &MountConfig::path);
  if (found == config.mounts.end()) {
    return fail(ErrorCode::invalid_argument,
                fmt::format("--mount '{}' is not a mount in the configuration file", path));
  }
  MountConfig& mount = *found;
  auto temporary = std::make_shared<TemporaryBackend>();
  temporary->name = fmt::format("ragfs-bench-{:016x}", seed);
  if (mount.type == "s3fs") {
    mount.s3.prefix += (mount.s3.prefix.empty() ? "" : "/") + temporary->name;
  } else if (mount.type == "localfs") {
    mount.local_dir += "/" + temporary->name;
    std::error_code error;
    if (!std::filesystem::create_directory(mount.local_dir, error)) {
      return fail(ErrorCode::io, fmt::format("cannot create {}: {}", mount.local_dir, error.message()));
    }
    temporary->local_dir = mount.local_dir;
  }
  RAGFS_ASSIGN_OR_RETURN(auto opened, open_backend(mount, config.cache));
  const FileSystemTraits& traits = opened->traits();
  if (traits.is_control() || traits.identity.empty()) {
    return fail(ErrorCode::not_supported,
                fmt::format("--mount: {} is of type {}, which is never cached", path, mount.type));
  }
  temporary->backend = std::make_shared<BackendFileSystem>(std::move(opened));
  // Only a persistent database still needs a subdirectory. Any other backend is already empty and private.
  if (mount.type != "sqlfs" || traits.process_local) return temporary;
  temporary->parent = std::exchange(temporary->backend, nullptr);
  RAGFS_ASSIGN_OR_RETURN(auto directory, DirectoryView::open(temporary->parent, *Path::parse(temporary->name)));
  temporary->backend = std::move(directory);
  return temporary;
}

Json report_json(const StressReport& report, const std::string& script) {
  Json json = {{"setting", report.setting},
               {"seed", report.seed},
               {"operations", report.operations},
               {"mutations", report.mutations},
               {"hits", report.hits},
               {"provider_faults", report.provider_faults},
               {"delayed_writes", report.delayed_writes},
               {"revalidated", report.revalidated},
               {"elapsed_ms", report.elapsed_ms}};
  if (report.restarts.started > 0) {
    json["processes"] = report.restarts.started;
    json["killed"] = report.restarts.killed;
    json["delayed_across_restarts"] = report.restarts.delayed_across_restarts;
  }
  json["violations"] = report.violations;
  if (!script.empty()) json["script"] = script;
  json["history"] = report.history;
  return json;
}

StressSetting with_temporary_backend(StressSetting setting, const std::shared_ptr<TemporaryBackend>& temporary) {
  return with_backend(std::move(setting), [temporary]() -> Result<std::shared_ptr<FileSystem>> {
    RAGFS_RETURN_IF_ERROR(temporary->backend->remove_all(Context(), PathView()));
    return temporary->backend;
  });
}

// If `temporary` is nullptr, the run uses the setting's own backend.
Result<StressReport> run_one(Console& console, const SettingFactory& make,
                             const std::shared_ptr<TemporaryBackend>& temporary, const Options& options,
                             uint64_t seed) {
  RAGFS_ASSIGN_OR_RETURN(StressSetting created, make());
  const StressSetting setting = temporary ? with_temporary_backend(std::move(created), temporary) : std::move(created);
  StressConfig config;
  config.seed = seed;
  config.threads = options.threads;
  config.operations = options.operations.value_or(options.minutes > 0 ? 0 : kDefaultOperations);
  if (options.minutes > 0) config.deadline = Deadline::in_ms(static_cast<int64_t>(options.minutes * 60'000));
  Progress progress(console, fmt::format("{}: operation", setting.name), config.operations);
  uint64_t reported = 0;
  config.progress = [&](uint64_t done) {
    progress.advance(done - reported, 0);
    reported = done;
  };
  return run_stress(setting, config);
}

// Searches for a short script that reproduces the failure. Returns "" if the search times out or the build has no test
// hooks.
std::string find_failing_script(const StressReport& report) {
  const auto search = search_outlines(report.outlines, report.seed, Deadline::in_ms(kSearchTimeoutMs));
  return search ? search->text() : "";
}

ExitCode replay_script(Console& console, const std::string& file) {
  std::ifstream in(file);
  std::stringstream text;
  text << in.rdbuf();
  if (!in) return console.report(kCommand, Error{ErrorCode::not_found, fmt::format("{} cannot be read", file)});
  const Result<Script> script = Script::parse(text.str());
  if (!script) return console.report(kCommand, script.error());
  const Result<SimulationReport> report = simulate(*script);
  if (!report) return console.report(kCommand, report.error());
  const std::string violation = report->violation ? report->violation->text() : "";
  if (console.json()) {
    console.print_json({{"script", file}, {"passed", violation.empty()}, {"violation", violation}});
  } else {
    console.line(fmt::format("{}: {}", file, violation.empty() ? "no violations" : violation));
  }
  return violation.empty() ? ExitCode::ok : ExitCode::negative;
}

ExitCode run_tool(Console& console, int argc, char** argv) {
  Options options;
  const Result<void> parsed = parse_options(argc, argv, options);
  console.set_json(options.json);
  if (!parsed) return console.report(kCommand, parsed.error());
  if (options.help) {
    console.out(kUsage);
    return ExitCode::ok;
  }
  if (!options.script.empty()) return replay_script(console, options.script);
  const uint64_t seed = options.seed.value_or(random_u64());
  const auto settings = chosen_settings(options, seed);
  if (!settings) return console.report(kCommand, settings.error());
  std::shared_ptr<TemporaryBackend> temporary;
  if (!options.mount.empty()) {
    auto created = open_temporary_backend(options, options.mount, seed);
    if (!created) return console.report(kCommand, created.error());
    temporary = *std::move(created);
  }
  Json runs = Json::array();
  ExitCode code = ExitCode::ok;
  for (const SettingFactory& make : *settings) {
    const Result<StressReport> report = run_one(console, make, temporary, options, seed);
    if (!report) return console.report(kCommand, report.error());
    if (!console.json()) console.line(report->text());
    std::string script;
    if (!report->passed()) {
      code = ExitCode::negative;
      script = find_failing_script(*report);
    }
    if (console.json()) {
      runs.push_back(report_json(*report, script));
    } else if (!script.empty()) {
      console.line("Replay with --script:\n" + script);
    }
  }
  if (console.json()) console.print_json({{"seed", seed}, {"runs", std::move(runs)}, {"passed", code == ExitCode::ok}});
  return code;
}

}  // namespace
}  // namespace ragfs::stress

int main(int argc, char** argv) {
  std::signal(SIGPIPE, SIG_IGN);
  ragfs::cli::Console console(1, 2);
  return static_cast<int>(console.finish(ragfs::stress::run_tool(console, argc, argv)));
}
