// Entry points of the `ragfs` program: parses a command line and runs it, and describes the commands for the
// documentation and for shell completion. Only app.cc uses the parser library, CLI11.
// Thread safety: not synchronized; run one command at a time.
#pragma once

#include <string>
#include <vector>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/session.h"

namespace ragfs::cli {

// Runs one command. `arguments` excludes the program name. Prints a parse error and returns ExitCode::usage for it.
ExitCode run_command_line(Session& session, std::vector<std::string> arguments);

// Implements main(). Returns the exit code of the process.
int run_program(int argc, char** argv);

struct OptionDescription {
  std::string names;  // "-l,--long", or "PATH" for a positional argument
  bool takes_value = false;
  bool positional = false;
  std::string description;
};

struct CommandDescription {
  std::string name;  // "cache stats"; "" for the program itself
  std::string summary;
  std::string usage;  // "ragfs ls [OPTIONS] [PATH]"
  std::vector<OptionDescription> options;
  std::vector<std::string> examples;
};

// Returns the program itself, followed by every command that --help lists, in the same order.
std::vector<CommandDescription> describe_commands();

}  // namespace ragfs::cli
