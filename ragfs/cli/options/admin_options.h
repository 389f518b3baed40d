// The command-line syntax of the operator's commands: `backup`, `cache`, `disk`, `locks`, `monitoring` and `stats`.
// Thread safety: not synchronized.
#pragma once

#include <CLI/CLI.hpp>
#include <functional>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/session.h"

namespace ragfs::cli {

// Adds a command to `parent` and returns it. `run` is called if the command line selects that command.
using AddSubcommand = std::function<CLI::App*(CLI::App& parent, const char* name, const char* summary,
                                              const char* examples, std::function<ExitCode()> run)>;

// `session` must outlive `app`.
void add_admin_commands(CLI::App& app, Session& session, const AddSubcommand& add);

// Checks that the parsed command line in `app` does not silently ignore --server, --token-file or $RAGFS_SERVER, or the
// options that a server makes ineffective. May print a warning. Errors: invalid_argument.
Result<void> check_target_options(Session& session, const CLI::App& app);

}  // namespace ragfs::cli
