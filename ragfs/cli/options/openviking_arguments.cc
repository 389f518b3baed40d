#include "ragfs/cli/options/openviking_arguments.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/admin/admin_target.h"
#include "ragfs/cli/options/viking_uri.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/config/ov_values.h"

namespace ragfs::cli {
namespace {

constexpr std::array kTreePathNames = {"PATH", "FROM", "TO"};
constexpr std::array kReadingCommands = {"ls",        "tree",      "stat",        "glob",         "cat",
                                         "grep",      "stats",     "locks",       "doctor",       "cache stats",
                                         "cache top", "disk list", "config show", "config check", "backup verify"};
// These report a missing path themselves, except `backup restore`, which may bring back a lost account. Any other
// command would create the directory of a mistyped account, or succeed without doing anything.
constexpr std::array kCommandsForAnyAccount = {"ls", "tree", "stat", "cat", "export", "backup restore"};

struct SelectedCommand {
  CLI::App* app = nullptr;
  std::string name;  // such as "cache stats"

  bool has(const std::string& option) const {
    const CLI::Option* const found = app->get_option_no_throw(option);
    return found != nullptr && found->count() > 0;
  }
  bool only_reads() const {
    return std::ranges::count(kReadingCommands, name) > 0 && !has("--repair") && !has("--test-storage") && !has("FILE");
  }
};

SelectedCommand selected_command(CLI::App& program) {
  SelectedCommand command{.app = &program, .name = ""};
  while (!command.app->get_subcommands().empty()) {
    command.app = command.app->get_subcommands().front();
    command.name += (command.name.empty() ? "" : " ") + command.app->get_name();
  }
  return command;
}

// Returns the arguments that hold a URI. Errors: invalid_argument for a URI in place of a local file or directory.
Result<std::vector<CLI::Option*>> arguments_with_uris(CLI::App& command) {
  std::vector<CLI::Option*> found;
  for (CLI::Option* option : command.get_options()) {
    const auto uri = std::ranges::find_if(option->results(), is_viking_uri);
    if (uri == option->results().end()) continue;
    const std::string name = option->get_positional() ? option->get_name() : option->get_type_name();
    const bool is_path_pattern = name == "PATTERN" && command.get_name() == "glob";
    if (is_path_pattern || std::ranges::count(kTreePathNames, name) > 0) found.push_back(option);
    if (name == "DIR" || name == "FILE") {
      return fail(ErrorCode::invalid_argument, fmt::format("{} must be a path on this host, not {}", name, *uri));
    }
  }
  return found;
}

// Returns "" if OpenViking would find no file. A missing file that the variable names is returned, as an error follows.
std::string find_ov_conf() {
  const char* const named = std::getenv("OPENVIKING_CONFIG_FILE");
  if (named != nullptr && *named != '\0') return ov_user_path(named);
  for (const std::string& file : {ov_user_path("~/.openviking/ov.conf"), std::string("/etc/openviking/ov.conf")}) {
    std::error_code error;
    if (std::filesystem::exists(file, error) || error) return file;
  }
  return "";
}

// True if `file` has only settings for the Python module. Beside a server, RAGFS_CONFIG usually names such a file.
bool is_module_file(const std::string& file) {
  std::error_code error;
  if (!std::filesystem::is_regular_file(file, error)) return false;  // a pipe can be read only once
  bool lacks_mounts = false;
  // The result is ignored, because such a file may be valid only together with an ov.conf.
  (void)load_config(file, MountsNeeded::no, [&](const Config& config) { lacks_mounts = config.mounts.empty(); });
  return lacks_mounts;
}

ExitCode select_ov_conf(Session& session, const SelectedCommand& command) {
  GlobalOptions& options = session.options();
  if (session.in_shell() || !(options.root + options.config_file + session.server_url()).empty()) return ExitCode::ok;
  const std::string configured = session.source();
  if (!configured.empty() && !is_module_file(configured)) return ExitCode::ok;
  // `config check` is also meant for the module's file. With an ov.conf, it would check only that of RAGFS_CONFIG.
  if (!configured.empty() && command.name == "config check") return ExitCode::ok;
  options.config_file = find_ov_conf();
  if (!options.config_file.empty()) {
    session.console().err(fmt::format("ragfs: using {}\n", escape_for_terminal(options.config_file)));
    return ExitCode::ok;
  }
  if (command.name == "doctor") return ExitCode::ok;  // which reports the problem as a finding
  const Error missing{ErrorCode::invalid_argument,
                      "no configuration found; use --root DIR or --config FILE, or name OpenViking's ov.conf in "
                      "OPENVIKING_CONFIG_FILE, or a file with mounts in RAGFS_CONFIG"};
  std::vector<ProcessRecord> processes;
  for (RunningProcess& process : running_processes()) processes.push_back(std::move(process.record));
  const std::string hint = "there is no ov.conf in ~/.openviking or /etc/openviking" + describe_served_trees(processes);
  return session.console().report(command.name, missing, hint);
}

Result<Path> openviking_mount_of(Session& session, const SelectedCommand& command) {
  if (!session.server_url().empty()) return Path::parse(kOpenVikingMountPath);
  RAGFS_ASSIGN_OR_RETURN(const Config config, session.in_shell() ? (*session.instance())->config() : session.load());
  RAGFS_ASSIGN_OR_RETURN(Path mount, find_openviking_mount(config, session.context()));
  if (std::ranges::count(kCommandsForAnyAccount, command.name) == 0) {
    RAGFS_RETURN_IF_ERROR(check_viking_account(config, session.context(), mount, session.options().account));
  }
  return mount;
}

Result<void> replace_uris(Session& session, const SelectedCommand& command,
                          const std::vector<CLI::Option*>& arguments) {
  RAGFS_ASSIGN_OR_RETURN(const Path mount, openviking_mount_of(session, command));
  for (CLI::Option* option : arguments) {
    std::vector<std::string> values = option->results();
    for (std::string& value : values) {
      if (!is_viking_uri(value)) continue;
      RAGFS_ASSIGN_OR_RETURN(const Path stored, path_of_viking_uri(value, session.options().account));
      RAGFS_ASSIGN_OR_RETURN(const Path path, Path::concat(mount, stored));
      value = path.text();
    }
    option->clear();
    option->add_result(values)->run_callback();
  }
  return {};
}

}  // namespace

ExitCode apply_openviking_arguments(Session& session, CLI::App& program) {
  Console& console = session.console();
  const SelectedCommand command = selected_command(program);
  const Result<std::vector<CLI::Option*>> uris = arguments_with_uris(*command.app);
  if (!uris) return console.report(command.name, uris.error());
  if (uris->empty() && program.count("--account") > 0 && command.name != "shell") {
    return console.report(command.name, ErrorCode::invalid_argument,
                          "--account has no effect without a viking:// path");
  }
  if (!uris->empty() || command.only_reads()) {
    if (const ExitCode code = select_ov_conf(session, command); code != ExitCode::ok) return code;
  }
  const Result<void> replaced = uris->empty() ? Result<void>() : replace_uris(session, command, *uris);
  return replaced ? ExitCode::ok : console.report(command.name, replaced.error());
}

}  // namespace ragfs::cli
