// The `shell` command: runs many commands in one process, so that they share its cache.
#include <fmt/format.h>

#include <iostream>
#include <string>

#include "ragfs/cli/app.h"
#include "ragfs/cli/commands.h"
#include "ragfs/cli/shell_words.h"

namespace ragfs::cli {
namespace {

ExitCode run_line(Session& session, const std::vector<std::string>& words) {
  for (const std::string& word : words) {
    if (word == "--root" || word == "--config" || word.starts_with("-c") || word.starts_with("--root=") ||
        word.starts_with("--config=") || word == "--durability" || word.starts_with("--durability=")) {
      return session.console().report("shell", ErrorCode::invalid_argument,
                                      word + " must be given before `shell`, because the tree is already open");
    }
    if (word == "--") break;
  }
  if (words[0] == "shell") {
    return session.console().report("shell", ErrorCode::invalid_argument, "`shell` cannot be nested");
  }
  const GlobalOptions saved = session.options();  // options apply only to the line that has them
  const ExitCode code = run_command_line(session, words);
  session.options() = saved;
  session.console().set_json(saved.json);
  return code;
}

}  // namespace

ExitCode run_shell(Session& session) {
  Console& console = session.console();
  if (session.in_shell()) return console.report("shell", ErrorCode::invalid_argument, "`shell` cannot be nested");
  if (auto instance = session.instance(); !instance) return console.report("shell", instance.error());
  session.set_in_shell();
  const bool prompt = console.out_is_terminal() && !console.json();
  if (prompt) console.err("enter commands without the leading `ragfs`; `help` lists them and `exit` quits\n");
  ExitCode code = ExitCode::ok;
  std::string line;
  for (;;) {
    if (prompt) console.err("ragfs> ");
    if (!std::getline(std::cin, line)) break;
    const auto words = split_words(line);
    if (!words) {
      code = first_failure(code, console.report("shell", words.error()));
      continue;
    }
    if (words->empty()) continue;
    const std::string& first = words->front();
    if (first == "exit" || first == "quit") break;
    const ExitCode result = console.finish(first == "help" ? run_line(session, {"--help"}) : run_line(session, *words));
    // A script fails if any of its commands failed. At a prompt the user has seen the error.
    code = prompt ? result : first_failure(code, result);
    if (console.out_closed()) break;
  }
  if (prompt) console.err("\n");
  return code;
}

}  // namespace ragfs::cli
