// The parts of the command line that select the storage and fill it: --root, the --cache options, `import` and
// `export`. Thread safety: not synchronized.
#pragma once

#include <functional>

#include "ragfs/cli/session.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace CLI {
class App;
}

namespace ragfs::cli {

// `options` must outlive `app`.
void add_root_options(CLI::App& app, GlobalOptions& options);

// Adds the flag with which the user accepts `risk`. It raises `accepted`, which must outlive `command`.
void add_risk_flag(CLI::App& command, IndexRisk risk, IndexRisk& accepted);

// Adds a top-level command that calls `run`, and returns it.
using TopLevelCommandAdder = std::function<CLI::App*(const char* name, const char* summary, const char* examples,
                                                     std::function<ExitCode()> run)>;
// `session` must outlive the commands.
void add_transfer_commands(Session& session, const TopLevelCommandAdder& add_command);

// Overwrites the passwords of URLs in the arguments of main(), which `ps` shows to other users.
void erase_passwords(int argc, char** argv);

}  // namespace ragfs::cli
