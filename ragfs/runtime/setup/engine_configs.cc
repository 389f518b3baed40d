#include "ragfs/runtime/setup/engine_configs.h"

#include <dlfcn.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/prefetch/state_dir.h"

namespace ragfs {
namespace {

// Finds `name` among the packages of the Python environment `prefix`. Returns "" if it is absent.
std::filesystem::path find_in_packages(const std::filesystem::path& prefix, const std::string& name) {
  std::error_code error;
  for (std::filesystem::directory_iterator version(prefix / "lib", error), end; version != end;
       version.increment(error)) {
    if (!version->path().filename().string().starts_with("python3")) continue;
    for (const char* packages : {"site-packages", "dist-packages"}) {
      const std::filesystem::path candidate = version->path() / packages / name;
      if (std::filesystem::exists(candidate, error)) return candidate;
    }
  }
  return {};
}

// Finds a plugin or host relative to this binary, in the build tree or the installation. Returns "" if it is absent.
std::string find_installed_file(const std::string& name) {
  std::error_code error;
  std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", error);
  Dl_info info{};
  // In a shared library or the Python module, search relative to that file instead of the program.
  if (::dladdr(reinterpret_cast<const void*>(&find_installed_file), &info) != 0 && info.dli_fname != nullptr) {
    const std::filesystem::path module = std::filesystem::absolute(info.dli_fname, error);
    if (module.extension() == ".so" || module.filename().string().contains(".so.")) self = module;
  }
  std::filesystem::path directory = self.parent_path();
  // The extension is inside its Python package, and the search starts beside that package.
  if (directory.filename() == "ragfs_python") directory = directory.parent_path();
  // In order: the build tree, the installed program, the installed library, the Python module in the build tree,
  // the program in a wheel that auditwheel has repaired.
  for (const auto& candidate : {directory, directory / RAGFS_PLUGIN_DIR_FROM_BINDIR, directory / "ragfs",
                                directory / "..", directory / "../ragfs"}) {
    if (std::filesystem::exists(candidate / name, error)) return (candidate / name).lexically_normal();
  }
  return find_in_packages(directory.parent_path(), "ragfs/" + name);  // the program of `pip install .`
}

std::unexpected<Error> missing_engine_file(
    std::string_view provider, std::string_view file,
    std::string_view advice = "see the install layout in docs/getting-started/install.md") {
  return fail(ErrorCode::config,
              fmt::format("cache provider \"{}\" is not in this build: {} was not found; {}", provider, file, advice));
}

// Sets `plugin`, `in_process` and `command` for the engine `config.name`. `environment` holds the host's NAME=VALUE
// variables, which env(1) sets. `suffix` selects the plugin for one version of the SDK. Errors: config.
Result<void> use_plugin(engine::EngineConfig& config, std::string_view build_option, const std::string& isolation,
                        const std::vector<std::string>& environment, std::string_view suffix = "") {
  const std::string file = fmt::format("libragfs_engine_{}{}.so", config.name, suffix);
  config.plugin = find_installed_file(file);
  const std::string host = find_installed_file("ragfs-engine-host");
  config.in_process = isolation == "in_process";
  if (config.plugin.empty()) {
    return missing_engine_file(config.name, file,
                               fmt::format("rebuild with -D{}=ON (docs/guides/engines.md)", build_option));
  }
  if (host.empty() && !config.in_process) return missing_engine_file(config.name, "ragfs-engine-host");
  if (config.in_process && !environment.empty()) {
    return fail(ErrorCode::config, fmt::format("{}.environment: needs isolation: process", config.name));
  }
  config.command = {"env", "--"};
  config.command.insert(config.command.end(), environment.begin(), environment.end());
  config.command.push_back(host);
  config.command.push_back(config.plugin);
  return {};
}

// Returns the directory of the SDK's libraries in `place`, or "". `place` is the SDK, a directory of Python packages,
// or a Python environment.
std::filesystem::path find_yuanrong_libraries(const std::filesystem::path& place) {
  std::error_code error;
  for (const auto& libraries : {place / "lib", place / "yr/datasystem/lib"}) {
    if (std::filesystem::exists(libraries / "libdatasystem.so", error)) return libraries;
  }
  return find_in_packages(place, "yr/datasystem/lib/libdatasystem.so").parent_path();
}

// Returns the host's `environment` with `directory` in front of the library path that the host would otherwise have.
std::vector<std::string> with_library_directory(std::vector<std::string> environment, const std::string& directory) {
  constexpr std::string_view kAssignment = "LD_LIBRARY_PATH=";
  const char* const inherited = std::getenv("LD_LIBRARY_PATH");
  std::string others = inherited == nullptr ? "" : inherited;
  for (const std::string& variable : environment) {
    if (variable.starts_with(kAssignment)) others = variable.substr(kAssignment.size());
  }
  // The last assignment wins. An empty entry would mean the working directory.
  environment.push_back(fmt::format("{}{}{}{}", kAssignment, directory, others.empty() ? "" : ":", others));
  return environment;
}

// Returns the SDK versions for which `directory` has a file libragfs_engine_yuanrong-VERSION.so.
std::set<std::string> yuanrong_plugin_versions(const std::filesystem::path& directory) {
  constexpr std::string_view kPrefix = "libragfs_engine_yuanrong-";
  std::set<std::string> versions;
  std::error_code error;
  for (std::filesystem::directory_iterator file(directory, error), end; file != end; file.increment(error)) {
    const std::string name = file->path().stem();
    if (name.starts_with(kPrefix) && file->path().extension() == ".so") versions.insert(name.substr(kPrefix.size()));
  }
  return versions;
}

// Like use_plugin(), and lets the host find the SDK. Each version of the SDK has its own ABI, and therefore needs its
// own plugin. Errors: config.
Result<void> use_yuanrong_plugin(engine::EngineConfig& config, const YuanrongSection& section) {
  constexpr std::string_view kOption = "RAGFS_WITH_YUANRONG";
  const std::filesystem::path plugins = std::filesystem::path(find_installed_file("ragfs-engine-host")).parent_path();
  const std::set<std::string> versions = yuanrong_plugin_versions(plugins);
  if (versions.empty()) RAGFS_RETURN_IF_ERROR(use_plugin(config, kOption, section.isolation, section.environment));
  // A build from source has a copy of the SDK in the RPATH of the plugin without a version in its name.
  const std::filesystem::path own = std::filesystem::path(find_installed_file("libragfs_engine_yuanrong.so"));
  if (const auto copy = find_yuanrong_libraries(own.parent_path() / "yuanrong"); !own.empty() && !copy.empty()) {
    std::error_code error;
    if (section.sdk_dir.empty() || std::filesystem::equivalent(copy, find_yuanrong_libraries(section.sdk_dir), error)) {
      return use_plugin(config, kOption, section.isolation, section.environment);
    }
    if (versions.empty()) {
      return fail(
          ErrorCode::config,
          fmt::format("yuanrong.sdk_dir: this installation always uses the SDK in {}; remove the key", copy.string()));
    }
  }
  if (section.isolation == "in_process") {
    return fail(ErrorCode::config, "yuanrong.isolation: in_process needs a build from source; use `process`");
  }
  const std::string place = section.sdk_dir.empty() ? plugins.parent_path().string() : section.sdk_dir;
  const std::filesystem::path libraries = find_yuanrong_libraries(place);
  if (libraries.empty()) {
    return fail(ErrorCode::config,
                fmt::format("openYuanrong's SDK is not in {}; pip install openyuanrong-datasystem there, in the "
                            "version of the workers, or set yuanrong.sdk_dir to an environment that has it",
                            place));
  }
  std::string version;
  std::ifstream(libraries.parent_path() / "VERSION") >> version;
  if (!versions.contains(version)) {
    return fail(
        ErrorCode::config,
        fmt::format("openYuanrong's SDK in {} has the version \"{}\", but RAGFS was built for [{}]; install one "
                    "of these, or rebuild RAGFS with YUANRONG_HOME={}",
                    place, version, fmt::join(versions, ", "), libraries.parent_path().string()));
  }
  return use_plugin(config, kOption, section.isolation, with_library_directory(section.environment, libraries.string()),
                    "-" + version);
}

void add_option(engine::EngineConfig& config, std::string_view name, const std::string& value) {
  if (!value.empty()) config.options.push_back(fmt::format("{}={}", name, value));
}

}  // namespace

Result<engine::EngineConfig> yuanrong_engine(const YuanrongSection& section, const YuanrongSecrets& secrets) {
  engine::EngineConfig config;
  config.name = "yuanrong";
  RAGFS_RETURN_IF_ERROR(use_yuanrong_plugin(config, section));
  std::string workers = fmt::format("{}:{}", section.host, section.port);
  for (const std::string& other : section.other_workers) workers += "," + other;
  std::string log_dir = section.log_dir.empty() ? StateDir::default_path("yuanrong-log") : section.log_dir;
  if (!StateDir(log_dir).make()) log_dir = "";  // use the SDK's default
  add_option(config, "workers", workers);
  add_option(config, "etcd_address", section.etcd_address);
  add_option(config, "cluster_name", section.cluster_name);
  add_option(config, "connect_timeout_ms", std::to_string(section.connect_timeout_ms));
  add_option(config, "request_timeout_ms", std::to_string(section.request_timeout_ms));
  add_option(config, "access_key", section.access_key);
  config.secrets.emplace_back("token", secrets.token);
  config.secrets.emplace_back("secret_key", secrets.secret_key);
  add_option(config, "tenant_id", section.tenant_id);
  add_option(config, "cross_node", section.cross_node ? "1" : "0");
  add_option(config, "log_dir", log_dir);
  // The default limit covers the start of the host. Add the SDK's timeout once per worker, because the connection to
  // each worker may take that long to fail.
  config.connect_timeout_ms += section.connect_timeout_ms * static_cast<int64_t>(1 + section.other_workers.size());
  // The provider reports `assumed` as its abilities if the engine is unreachable at startup. A host that connects later
  // is rejected if it offers less, so these values must not exceed those that yuanrong_engine.cc reports.
  config.assumed.native_ttl = true;
  return config;
}

std::string mooncake_python(const std::string& configured, const std::string& host) {
  if (!configured.empty()) return configured;
  const char* const from_env = std::getenv("MOONCAKE_PYTHON");
  if (from_env != nullptr && *from_env != '\0') return from_env;
  const std::filesystem::path parent = std::filesystem::path(host).parent_path().parent_path();
  std::error_code error;
  if (parent.filename() == "site-packages") {  // the wheel, in PREFIX/lib/python3.N/site-packages/ragfs
    const std::filesystem::path python = (parent / "../../../bin/python3").lexically_normal();
    if (std::filesystem::exists(python, error)) return python;
  }
  const std::filesystem::path venv = parent / "venv";
  // scripts/install_test_tools.sh writes this file last, so it marks a complete installation.
  if (std::filesystem::exists(venv / "requirements.sha256", error)) return venv / "bin/python3";
  return "python3";
}

Result<engine::EngineConfig> mooncake_engine(const MooncakeSection& section, const std::string& state_dir) {
  engine::EngineConfig config;
  config.name = "mooncake";
  if (section.client == "library") {
    RAGFS_RETURN_IF_ERROR(use_plugin(config, "RAGFS_WITH_MOONCAKE", section.isolation, section.environment));
  } else {
    const std::string host = find_installed_file("mooncake_host.py");
    if (host.empty()) return missing_engine_file(config.name, "mooncake_host.py");
    config.command = {"env", "--"};
    config.command.insert(config.command.end(), section.environment.begin(), section.environment.end());
    config.command.insert(config.command.end(), {mooncake_python(section.python, host), host});
    config.erases_prefixes = true;
  }
  add_option(config, "local_hostname", section.local_hostname);
  add_option(config, "metadata_server", section.metadata_server);
  add_option(config, "master", section.master_server_addr);
  add_option(config, "protocol", section.protocol);
  add_option(config, "device", section.device_name);
  add_option(config, "segment_bytes", std::to_string(section.global_segment_size));
  add_option(config, "buffer_bytes", std::to_string(section.local_buffer_size));
  add_option(config, "replicas", std::to_string(section.replica_num));
  add_option(config, "preferred_segment", section.preferred_segment);
  add_option(config, "pin", section.pin);
  config.disk = {.directory = section.ssd_dir, .state_dir = state_dir, .capacity_bytes = section.ssd_capacity_bytes};
  // The size of the cluster is unknown, but it includes this process's segment. Without one, assume a small cluster.
  constexpr uint64_t kSmallClusterBytes = 256 << 20;
  config.assumed_capacity_bytes = section.global_segment_size == 0 ? kSmallClusterBytes : section.global_segment_size;
  config.connect_timeout_ms = 20'000;  // to start the host and connect to Mooncake; the section has no such setting
  if (!section.ssd_dir.empty()) config.connect_timeout_ms = 600'000;  // Mooncake first reads all files of the disk
  return config;
}

Result<void> check_yuanrong_files(const CacheConfig& cache) {
  engine::EngineConfig config;  // yuanrong_engine() would create the log directory
  config.name = "yuanrong";
  return use_yuanrong_plugin(config, cache.yuanrong);
}

Result<void> check_mooncake_files(const CacheConfig& cache) {
  RAGFS_RETURN_IF_ERROR(mooncake_engine(cache.mooncake));
  return {};
}

}  // namespace ragfs
