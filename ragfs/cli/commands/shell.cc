// The `shell` command: runs many commands in one process, so that they share its cache.
#include <unistd.h>

#include <algorithm>
#include <array>
#include <iostream>
#include <memory>
#include <string>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/app.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/runtime/admin/control_socket.h"

namespace ragfs::cli {
namespace {

constexpr std::streamsize kMaxShellLineBytes = 16 << 20;
constexpr std::string_view kWordSeparators = " \t\r";

char take_char(std::string_view& rest) {
  const char c = rest.front();
  rest.remove_prefix(1);
  return c;
}

// Consumes the text after an opening `quote`, including the closing one.
Result<std::string> take_quoted(std::string_view& rest, char quote) {
  std::string text;
  while (!rest.empty()) {
    const char c = take_char(rest);
    if (c == quote) return text;
    const bool is_escape = c == '\\' && quote == '"' && !rest.empty();
    text += is_escape ? take_char(rest) : c;
  }
  return fail(ErrorCode::invalid_argument, "unterminated quote");
}

Result<std::string> take_word(std::string_view& rest) {
  std::string word;
  while (!rest.empty() && !kWordSeparators.contains(rest.front())) {
    const char c = take_char(rest);
    if (c == '\'' || c == '"') {
      RAGFS_ASSIGN_OR_RETURN(const std::string text, take_quoted(rest, c));
      word += text;
      continue;
    }
    const bool is_escape = c == '\\' && !rest.empty();
    word += is_escape ? take_char(rest) : c;
  }
  return word;
}

// White space separates words, except inside single or double quotes. Outside single quotes, a backslash escapes the
// next character. A '#' at the start of a word begins a comment.
// Errors: invalid_argument for an unterminated quote.
Result<std::vector<std::string>> split_words(std::string_view line) {
  std::vector<std::string> words;
  while (true) {
    const size_t start = line.find_first_not_of(kWordSeparators);
    if (start == line.npos || line[start] == '#') return words;
    line.remove_prefix(start);
    RAGFS_ASSIGN_OR_RETURN(std::string word, take_word(line));
    words.push_back(std::move(word));
  }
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

// Runs the commands on standard input until it ends, or until `exit`.
ExitCode run_input_lines(Session& session, bool prompt) {
  Console& console = session.console();
  ExitCode code = ExitCode::ok;
  const auto line = std::make_unique_for_overwrite<char[]>(kMaxShellLineBytes + 1);
  for (;;) {
    if (prompt) console.err("ragfs> ");
    if (!std::cin.getline(line.get(), kMaxShellLineBytes + 1)) {
      if (std::cin.eof() || std::cin.bad()) break;
      return console.report("shell", ErrorCode::too_large, "a line is longer than 16 MiB; use `write --from FILE`");
    }
    // The count includes the line break, which only the last line can lack.
    const auto words = split_words({line.get(), static_cast<size_t>(std::cin.gcount()) - (std::cin.eof() ? 0 : 1)});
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
  const ExitCode code = run_input_lines(session, prompt);
  if (prompt) console.err("\n");
  return code;
}

}  // namespace ragfs::cli
