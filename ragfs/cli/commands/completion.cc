// Generates the shell completion scripts from describe_commands(). To complete a path, a script runs the hidden command
// `complete-paths` with the --root or --config option of the line being edited.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <nlohmann/json.hpp>

#include "ragfs/cli/app.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"

namespace ragfs::cli {
namespace {

// Splits "-l,--long" into {"-l", "--long"}, and "--root DIR" into {"--root"}.
std::vector<std::string> flag_names(const OptionDescription& option) {
  const std::string text = option.names.substr(0, option.names.find(' '));
  const std::vector<std::string_view> names = split_text(text, ',');
  return std::vector<std::string>(names.begin(), names.end());
}

std::vector<std::string> flags_of(const CommandDescription& command) {
  std::vector<std::string> flags;
  for (const OptionDescription& option : command.options) {
    if (option.positional) continue;
    for (std::string& name : flag_names(option)) flags.push_back(std::move(name));
  }
  return flags;
}

struct CompletionWords {
  std::vector<std::string> globals;   // global options
  std::vector<std::string> commands;  // top-level commands
  std::vector<std::string> groups;    // top-level commands that have subcommands
  std::string cases;                  // bash `case` branches that set the flags of each command
  std::vector<CommandDescription> descriptions;
};

CompletionWords collect_words() {
  CompletionWords out;
  out.descriptions = describe_commands();
  for (const CommandDescription& command : out.descriptions) {
    if (command.name.empty()) {  // the program itself
      out.globals = flags_of(command);
      out.globals.emplace_back("--help");
      continue;
    }
    const std::string first = command.name.substr(0, command.name.find(' '));
    if (out.commands.empty() || out.commands.back() != first) {
      out.commands.push_back(first);
      if (first != command.name) out.groups.push_back(first);
    }
    const auto flags = flags_of(command);
    if (!flags.empty()) {
      out.cases += fmt::format("    {}) flags=\"{}\" ;;\n", command.name.substr(command.name.rfind(' ') + 1),
                               fmt::join(flags, " "));
    }
  }
  return out;
}

std::string subcommands_of(const CompletionWords& words, const std::string& first) {
  std::vector<std::string> subcommands;
  for (const CommandDescription& command : words.descriptions) {
    if (command.name.starts_with(first + " ")) subcommands.push_back(command.name.substr(first.size() + 1));
  }
  return fmt::format("{}", fmt::join(subcommands, " "));
}

// The generated function first scans the words before the cursor. It sets `command` and `sub` to the first two words
// that are not options, and collects --root and --config in `where`. It then completes the first case that applies: the
// value of a file option, a command, a subcommand, a flag, the local file of `config check`, or a path in RAGFS.
// Flags are looked up by the last word of a command's name, so `command` is replaced by `sub` in a group.
std::string bash_script() {
  const CompletionWords words = collect_words();
  std::string subcommands;
  for (const std::string& group : words.groups) {
    subcommands += fmt::format("      {}) mapfile -t COMPREPLY < <(compgen -W \"{}\" -- \"$word\"); return ;;\n", group,
                               subcommands_of(words, group));
  }
  // {0} commands, {1} global options, {2} branches for subcommands, {3} groups, {4} branches for flags.
  return fmt::format(R"(# bash completion for ragfs: source <(ragfs completion bash)
_ragfs() {{
  local word="${{COMP_WORDS[COMP_CWORD]}}" before="${{COMP_WORDS[COMP_CWORD-1]}}"
  local command="" sub="" flags="" i option value
  local -a where=()
  COMPREPLY=()
  for ((i = 1; i < COMP_CWORD; i++)); do
    case "${{COMP_WORDS[i]}}" in
      -c | --config | --root | --cache | --cache-size | --cache-dir | \
        --timeout | --durability | --server | --token-file | --account)
        option="${{COMP_WORDS[i]}}" value="${{COMP_WORDS[i+1]}}"; ((i++))
        # bash splits a URL at these characters.
        while ((i + 1 < COMP_CWORD)) && [[ "${{COMP_WORDS[i]}}" == [:@=] || "${{COMP_WORDS[i+1]}}" == [:@=] ]]; do
          value+="${{COMP_WORDS[i+1]}}"; ((i++))
        done
        case "$option" in -c | --config | --root) where+=("$option" "$value") ;; esac
        ;;
      -*) ;;
      *)
        if [ -n "$command" ] && [ -z "$sub" ]; then sub="${{COMP_WORDS[i]}}"; fi
        if [ -z "$command" ]; then command="${{COMP_WORDS[i]}}"; fi
        ;;
    esac
  done
  case "$before" in
    -c | --config | --from | --token-file) mapfile -t COMPREPLY < <(compgen -f -- "$word"); return ;;
    --root | --cache-dir | import) mapfile -t COMPREPLY < <(compgen -d -- "$word"); return ;;
  esac
  if [ -z "$command" ]; then
    mapfile -t COMPREPLY < <(compgen -W "{0} {1}" -- "$word")
    return
  fi
  if [ -z "$sub" ]; then
    case "$command" in
{2}      completion) mapfile -t COMPREPLY < <(compgen -W "bash zsh fish" -- "$word"); return ;;
    esac
  fi
  case "$command" in {3}) command="$sub" ;; esac
  case "$command" in
{4}  esac
  if [[ "$word" == -* ]]; then
    mapfile -t COMPREPLY < <(compgen -W "$flags {1}" -- "$word")
    return
  fi
  if [ "$command" = mount ]; then mapfile -t COMPREPLY < <(compgen -d -- "$word"); return; fi
  if [ "$command" = check ]; then mapfile -t COMPREPLY < <(compgen -f -- "$word"); return; fi
  mapfile -t COMPREPLY < <(ragfs "${{where[@]}}" complete-paths "${{word//\\/}}" 2>/dev/null |
    while IFS= read -r name; do printf '%q\n' "$name"; done)
  [[ "${{COMPREPLY[0]}}" == */ ]] && compopt -o nospace
}}
complete -F _ragfs ragfs
)",
                     fmt::join(words.commands, " "), fmt::join(words.globals, " "), subcommands,
                     fmt::join(words.groups, " | "), words.cases);
}

std::string zsh_script() {
  // zsh runs the bash function through bashcompinit, so only one script needs maintenance. zsh has no mapfile, so the
  // script defines a replacement for the one form used: `mapfile -t NAME` reads standard input into the array NAME.
  return "#compdef ragfs\nautoload -U +X bashcompinit && bashcompinit\n"
         "mapfile() { shift; local name=\"$1\"; shift; local -a lines; lines=(\"${(@f)$(cat)}\"); "
         "[[ ${#lines} -eq 1 && -z \"$lines[1]\" ]] && lines=(); eval \"$name=(\\\"\\${lines[@]}\\\")\"; }\n" +
         bash_script() +
         // When autoloaded from $fpath, this script runs as the first completion request and must also answer it.
         "if [[ ${funcstack[1]} == _ragfs ]]; then _bash_complete -F _ragfs; fi\n";
}

std::string fish_quoted(const std::string& text) {
  std::string out = "'";
  for (const char c : text) {
    if (c == '\'' || c == '\\') out += '\\';
    out += c;
  }
  return out + "'";
}

std::string fish_script() {
  const CompletionWords words = collect_words();
  std::string out = "# fish completion for ragfs: ragfs completion fish > ~/.config/fish/completions/ragfs.fish\n";
  out += fmt::format("set -l commands {}\ncomplete -c ragfs -f\n", fmt::join(words.commands, " "));
  out +=
      "function __ragfs_paths\n"
      "  set -l words (commandline -opc)\n  set -l where\n"
      "  for i in (seq 2 (count $words))\n"
      "    if contains -- $words[$i] -c --config --root; set -a where $words[$i] $words[(math $i + 1)]; end\n"
      "  end\n"
      "  ragfs $where complete-paths (commandline -ct) 2>/dev/null\nend\n";
  for (const CommandDescription& command : words.descriptions) {
    const std::string first = command.name.substr(0, command.name.find(' '));
    const bool is_subcommand = first != command.name;
    std::string condition = "-n '__fish_seen_subcommand_from " + first + "'";
    if (is_subcommand) {
      out += fmt::format("complete -c ragfs {} -a {} -d {}\n", condition, command.name.substr(first.size() + 1),
                         fish_quoted(command.summary));
    } else if (!command.name.empty()) {
      out += fmt::format("complete -c ragfs -n \"not __fish_seen_subcommand_from $commands\" -a {} -d {}\n", first,
                         fish_quoted(command.summary));
    }
    if (command.name.empty()) condition.clear();
    for (const OptionDescription& option : command.options) {
      if (option.positional) continue;
      std::string names;
      for (const std::string& name : flag_names(option)) {
        names += name.starts_with("--") ? " -l " + name.substr(2) : " -s " + name.substr(1);
      }
      out += fmt::format("complete -c ragfs {}{}{} -d {}\n", condition, names, option.takes_value ? " -r -F" : "",
                         fish_quoted(option.description));
    }
  }
  out += "complete -c ragfs -n \"__fish_seen_subcommand_from $commands\" -a '(__ragfs_paths)'\n";
  out += "complete -c ragfs -n '__fish_seen_subcommand_from completion' -a 'bash zsh fish'\n";
  return out;
}

std::string completion_script(const std::string& shell) {
  if (shell == "zsh") return zsh_script();
  if (shell == "fish") return fish_script();
  return bash_script();
}

}  // namespace

ExitCode run_completion(Session& session, const std::string& shell) {
  const std::string script = completion_script(shell);
  if (session.console().json()) {
    session.console().print_json({{"shell", shell}, {"script", script}});
  } else {
    session.console().out(script);
  }
  return ExitCode::ok;
}

ExitCode run_complete_paths(Session& session, const std::string& prefix) {
  const size_t slash = prefix.rfind('/');
  const std::string parent = slash == std::string::npos ? "/" : prefix.substr(0, slash + 1);
  const std::string name = slash == std::string::npos ? prefix : prefix.substr(slash + 1);
  const auto path = Path::parse(parent);
  auto instance = session.instance();
  if (!path || !instance) return ExitCode::ok;
  Context context = session.context();
  context.deadline = Deadline::in_ms(2'000);
  auto entries = (*instance)->fs().read_dir(context, *path);
  if (!entries) return ExitCode::ok;
  sort_entries(*entries);
  for (const FileInfo& info : *entries) {
    // Skip names with control or invisible characters, which the shell would print to the terminal unescaped.
    if (!info.name.starts_with(name) || escape_for_terminal(info.name) != info.name) continue;
    session.console().line(parent + info.name + (info.is_dir() ? "/" : ""));
  }
  return ExitCode::ok;
}

}  // namespace ragfs::cli
