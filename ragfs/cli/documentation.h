// Generates the reference documentation and the shell completion scripts from the definitions in app.cc.
// Thread safety: not synchronized; run one command at a time.
#pragma once

#include <string>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/session.h"

namespace ragfs::cli {

// Return the generated part of docs/cli.md, and the man page docs/ragfs.1.
std::string cli_markdown();
std::string cli_man_page();
// `shell` is bash, zsh or fish.
std::string completion_script(const std::string& shell);

ExitCode run_completion(Session& session, const std::string& shell);
ExitCode run_page(Session& session, const std::string& format);
// Prints the paths that start with `prefix`, one per line. Ignores errors, which would disturb the user's prompt.
ExitCode run_complete_paths(Session& session, const std::string& prefix);

}  // namespace ragfs::cli
