// The `shell` command: runs many commands in one process, so that they share its cache.
#include <unistd.h>

#include <algorithm>
#include <array>
#include <iostream>
#include <string>

#include "ragfs/cli/app.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/runtime/admin/control_socket.h"

namespace ragfs::cli {
namespace {

// White space separates words, except inside single or double quotes. Outside single quotes, a backslash escapes the
// next character. A '#' at the start of a word begins a comment.
// Errors: invalid_argument for an unterminated quote.
Result<std::vector<std::string>> split_words(std::string_view line) {
  std::vector<std::string> words;
  std::string word;
  bool in_word = false;
  char quote = 0;
  for (size_t i = 0; i < line.size(); ++i) {
    const char c = line[i];
    if (quote != 0) {
      if (c == quote) {
        quote = 0;
      } else if (quote == '"' && c == '\\' && i + 1 < line.size()) {
        word += line[++i];
      } else {
        word += c;
      }
    } else if (c == ' ' || c == '\t' || c == '\r') {
      if (in_word) words.push_back(std::move(word));
      word.clear();
      in_word = false;
    } else if (c == '#' && !in_word) {
      break;
    } else {
      in_word = true;
      if (c == '\'' || c == '"') {
        quote = c;
      } else if (c == '\\' && i + 1 < line.size()) {
        word += line[++i];
      } else {
        word += c;
      }
    }
  }
  if (quote != 0) return fail(ErrorCode::invalid_argument, "unterminated quote");
  if (in_word) words.push_back(std::move(word));
  return words;
}

ExitCode run_line(Session& session, const std::vector<std::string>& words) {
  for (const std::string& word : words) {
    constexpr std::array kTreeOptions = {"--root",  "--config",     "--durability",
                                         "--cache", "--cache-size", "--cache-dir"};
    const std::string option = word.starts_with("-c") ? "-c" : word.substr(0, word.find('='));
    if (option == "-c" || std::ranges::count(kTreeOptions, option) > 0) {
      return session.console().report("shell", ErrorCode::invalid_argument,
                                      option + " must be given before `shell`, because the tree is already open");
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
  session.console().set_color_disabled(saved.no_color);
  return code;
}

}  // namespace

ExitCode run_shell(Session& session) {
  Console& console = session.console();
  if (session.in_shell()) return console.report("shell", ErrorCode::invalid_argument, "`shell` cannot be nested");
  session.set_in_shell();  // before the instance is opened, which then caches as a server does
  const Result<const Admin*> admin = session.admin();
  if (!admin) return console.report("shell", admin.error());
  const auto control = ControlSocket::open(**admin, "ragfs shell");
  if (!control) console.warn("shell", control.error().message);
  const bool prompt = ::isatty(STDIN_FILENO) != 0 && console.out_is_terminal() && !console.json();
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
    if (console.out_closed() || stop_requested()) break;
  }
  if (prompt) console.err("\n");
  return code;
}

}  // namespace ragfs::cli
