#include "ragfs/cli/app.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <csignal>
#include <functional>

#include "ragfs/base/exhaustion.h"
#include "ragfs/base/features.h"
#include "ragfs/build_config.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/mount/mount_command.h"
#include "ragfs/cli/options/admin_options.h"
#include "ragfs/cli/options/openviking_arguments.h"
#include "ragfs/cli/options/storage_options.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/cli/terminate.h"
#include "ragfs/config/section_parser.h"
#include "ragfs/runtime/tree/url.h"

namespace ragfs::cli {
namespace {

constexpr const char* kSummary =
    "RAGFS: a file system for agent context databases, with a coherent cache in front of its storage.";

// CLI11 validators return an error message, or "" if the value is valid.
std::string check_unsigned(const std::string& text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error == std::errc() && end == text.data() + text.size() && !text.empty()) return "";
  return "\"" + text + "\" is not a non-negative integer";
}

std::string check_not_empty(const std::string& text) { return text.empty() ? "must not be empty" : ""; }

// The CLI11 parser and the option values that it fills in. Each object parses one command line.
class CommandLine {
 public:
  explicit CommandLine(Session& session) : session_(session), app_(kSummary, "ragfs") {
    app_.require_subcommand(1);
    app_.fallthrough();
    app_.set_version_flag("--version", RAGFS_VERSION, "print the version and exit");
    app_.get_formatter()->column_width(32);
    app_.footer(
        "A path in the tree may be a viking:// URI. If no tree is configured, commands that only read or have such a\n"
        "URI use OpenViking's file: $OPENVIKING_CONFIG_FILE, ~/.openviking/ov.conf or /etc/openviking/ov.conf.\n"
        "exit codes: 0 success, 1 not found or no match, 2 usage, 3 configuration, 4 permission, 5 I/O,\n"
        "6 cache, 7 lock or timeout, 8 conflict, 9 unsupported. `ragfs COMMAND --help` shows examples.");
    add_global_options();
    add_list_commands();
    add_read_commands();
    add_write_commands();
    add_copy_commands();
    add_transfer_commands(session_, [this](auto... arguments) { return add_command(app_, std::move(arguments)...); });
    add_admin_commands(app_, session_, std::bind_front(&CommandLine::add_command, this));
    add_config_commands();
    add_mount_command(session_, [this](auto... arguments) { return add_command(app_, std::move(arguments)...); });
    add_other_commands();
    finalize_options(app_);
  }

  CLI::App& app() { return app_; }
  // Runs the selected command. Set by a successful parse.
  const std::function<ExitCode()>& action() const { return action_; }

 private:
  // Hides the type names of positional arguments, and adds a validator to each option according to its type name.
  static void finalize_options(CLI::App& app) {
    for (CLI::Option* option : app.get_options()) {
      if (option->get_positional()) option->type_name("");
      const std::string type = option->get_type_name();
      if (type == "N" || type == "BYTES") option->check(check_unsigned, "");
      // An unset shell variable must not select the default.
      if (type == "FILE" || type == "DIR" || type == "PATH" || type == "HOST:PORT" || type == "URL" || type == "TREE") {
        option->check(check_not_empty, "");
      }
    }
    for (CLI::App* sub : app.get_subcommands([](const CLI::App*) { return true; })) finalize_options(*sub);
  }

  CLI::App* add_command(CLI::App& parent, const char* name, const char* summary, const char* examples,
                        std::function<ExitCode()> run) {
    CLI::App* added = parent.add_subcommand(name, summary);
    added->footer(examples);
    added->callback([this, run = std::move(run)] { action_ = run; });
    return added;
  }

  void add_global_options() {
    GlobalOptions& options = session_.options();
    app_.add_option("-c,--config", options.config_file, "configuration file, or OpenViking's ov.conf")
        ->type_name("FILE");
    add_root_options(app_, options);
    app_.add_option("--account", options.account, "OpenViking's account for viking:// paths (default: default)")
        ->type_name("NAME");
    app_.add_option("--server", options.server, "server for cache, disk, stats and doctor (default: $RAGFS_SERVER)")
        ->type_name("URL");
    app_.add_option("--token-file", options.token_file, "file with the token for --server (default: $RAGFS_TOKEN)")
        ->type_name("FILE");
    // CLI11 normally stores values after some of its checks, whose errors must be JSON too.
    app_.add_flag("--json", options.json, "print results and errors as JSON")->trigger_on_parse();
    app_.add_flag("--no-color", options.no_color, "disable colors, like the NO_COLOR variable");
    app_.add_option("--timeout", options.timeout_s, "time limit of a command in seconds; 0 means no limit")
        ->type_name("SECONDS")
        ->check(CLI::Range(0.0, 86400.0).description(""));
    app_.add_option("--durability", options.durability,
                    "durability of writes after a power failure: sync (default), atomic or none")
        ->check(CLI::IsMember({"sync", "atomic", "none"}).description(""))
        ->type_name("MODE");
    app_.add_flag("--bypass-cache", options.bypass_cache, "read from the backend instead of the cache");
    app_.add_flag_function(
        "--exclusive", [&options](int64_t count) { options.exclusive = count > 0; },
        "no other program writes the storage, so serve old entries before checking them");
    app_.add_option("--content-revalidate-ms", options.content_revalidate_ms,
                    "how long cached content of S3 or a database is served without a check (default: 0)")
        ->type_name("MS")
        ->check(CLI::Range(int64_t{0}, int64_t{86'400'000}).description(""));
  }

  void add_list_commands() {
    auto* ls = add_command(app_, "ls", "list a directory, or show one file",
                           "examples:\n  ragfs --root . ls\n  ragfs --root . ls -lh /docs\n"
                           "  ragfs ls --account acme viking://resources\n"
                           "  ragfs --root . ls --json / | jq '.entries[].name'\n  ragfs --root . ls --agent /docs",
                           [this] { return run_ls(session_, ls_); });
    ls->add_option("PATH", ls_.path, "file or directory to list (default: /)");
    ls->add_flag("-l,--long", ls_.long_format, "show the mode, size and modification time");
    ls->set_help_flag("--help", "Print this help message and exit");  // frees -h
    ls->add_flag("-h,--human", ls_.human, "with -l, print sizes like 1.5 MiB")->needs("--long");
    ls->add_flag("--agent", ls_.agent, "show the .abstract.md of each subdirectory")->excludes("--long");

    auto* tree = add_command(app_, "tree", "list a directory recursively",
                             "examples:\n  ragfs --root . tree -L 2 /\n  ragfs --root . tree -a /docs",
                             [this] { return run_tree(session_, tree_); });
    tree->add_option("PATH", tree_.path, "starting directory (default: /)");
    tree->add_flag("-a,--all", tree_.all, "include hidden files");
    tree->add_option("-L,--levels", tree_.levels, "maximum depth")->type_name("N");
    tree->add_option("--limit", tree_.limit, "maximum number of entries")->type_name("N");
    tree->add_flag("--agent", tree_.agent, "show the .abstract.md of each subdirectory");

    auto* stat = add_command(app_, "stat", "show the type, size, mode and modification time of files",
                             "examples:\n  ragfs --root . stat /a.md\n  ragfs --root . stat --json /a.md /b.md",
                             [this] { return run_stat(session_, stat_paths_); });
    stat->add_option("PATH", stat_paths_, "files or directories")->required();

    auto* glob =
        add_command(app_, "glob", "find paths that match a pattern",
                    "examples:\n  ragfs --root . glob '**/*.md'\n  ragfs --root . glob -a '**/.abstract.md' /docs",
                    [this] { return run_glob(session_, glob_); });
    glob->add_option("PATTERN", glob_.pattern,
                     "glob pattern: * matches within a name, ** across directories; also ? and [abc]")
        ->required();
    glob->add_option("PATH", glob_.path, "starting directory (default: /)");
    glob->add_flag("-a,--all", glob_.all, "include hidden files");
    glob->add_option("--limit", glob_.limit, "maximum number of paths")->type_name("N");
    glob->add_option("-L,--levels", glob_.levels, "maximum depth")->type_name("N");
  }

  void add_read_commands() {
    auto* cat = add_command(app_, "cat", "print files",
                            "examples:\n  ragfs --root . cat /a.md\n  ragfs --root . cat --offset 100 --size 20 /a.md",
                            [this] { return run_cat(session_, cat_); });
    cat->add_option("PATH", cat_.paths, "files to print")->required();
    cat->add_option("--offset", cat_.offset, "start at this byte")->type_name("BYTES");
    cat->add_option("--size", cat_.size, "number of bytes to print; 0 means to the end of the file")
        ->type_name("BYTES");

    auto* grep =
        add_command(app_, "grep", "find lines that match a regular expression",
                    "examples:\n  ragfs --root . grep urgent\n  ragfs --root . grep -i -C 2 'cache (hit|miss)' /docs\n"
                    "exit code 1: no line matches",
                    [this] { return run_grep(session_, grep_); });
    grep->add_option("PATTERN", grep_.pattern, "regular expression, as in ripgrep")->required();
    grep->add_option("PATH", grep_.path, "file or directory to search (default: /)");
    grep->add_flag("-i,--ignore-case", grep_.ignore_case, "ignore case");
    grep->add_flag("-F,--fixed-strings", grep_.fixed_strings, "treat each line of PATTERN as plain text");
    grep->add_flag("--hidden", grep_.hidden, "also search hidden files; .abstract.md and .overview.md always are");
    grep->add_flag("--no-ignore", grep_.no_ignore, "also search the paths that .gitignore and .ignore exclude");
    grep->add_flag("--flat", grep_.flat, "do not search subdirectories");
    grep->add_option("-B,--before", grep_.before, "lines of context before each match")->type_name("N");
    grep->add_option("-A,--after", grep_.after, "lines of context after each match")->type_name("N");
    grep->add_option("-C,--context", grep_.context, "lines of context before and after each match")
        ->type_name("N")
        ->excludes("--before", "--after");
    grep->add_flag("-l,--files-with-matches", grep_.files_with_matches, "print only the paths of the matching files")
        ->excludes("--before", "--after", "--context");
    grep->add_option("--limit", grep_.limit, "maximum number of matches, or with -l of files")->type_name("N");
    grep->add_option("-L,--levels", grep_.levels, "maximum depth")->type_name("N")->excludes("--flat");
    grep->add_option("--exclude", grep_.exclude, "skip this file or subtree")->type_name("PATH");
  }

  void add_write_commands() {
    auto* write = add_command(app_, "write", "write a file from an argument, a local file or standard input",
                              "examples:\n  ragfs --root . write /a.md 'hello'\n  ragfs --root . write /a.md < a.md\n"
                              "  ragfs --root . write --append /log.txt --from today.txt\n"
                              "When a file is replaced, readers of RAGFS see either the old or the new content.",
                              [this] { return run_write(session_, write_); });
    write->add_option("PATH", write_.path, "file to write")->required();
    write->add_option("TEXT", write_.text, "content to write (default: --from or standard input)");
    write->add_option("--from", write_.from_file, "read the content from this local file")->type_name("FILE");
    write->add_flag("--append", write_.append, "append to the file, creating it if necessary");
    write->add_flag("--create-new", write_.create_new, "fail if the file already exists");
    write->add_option("--offset", write_.offset, "overwrite in place, starting at this byte; the file must exist")
        ->type_name("BYTES");
    write->add_flag("-p,--parents", write_.parents, "create missing parent directories");
    add_risk_flag(*write, IndexRisk::stale, write_.accepted_risk);
    add_risk_flag(*write, IndexRisk::lost_acls, write_.accepted_risk);

    auto* mkdir = add_command(app_, "mkdir", "create directories",
                              "examples:\n  ragfs --root . mkdir /new\n  ragfs --root . mkdir -p /a/b/c",
                              [this] { return run_mkdir(session_, mkdir_); });
    mkdir->add_option("PATH", mkdir_.paths, "directories to create")->required();
    mkdir->add_flag("-p,--parents", mkdir_.parents,
                    "create missing parent directories; no error if the directory exists");

    auto* touch =
        add_command(app_, "touch", "create empty files, or update their modification time",
                    "examples:\n  ragfs --root . touch /a.md", [this] { return run_touch(session_, touch_paths_); });
    touch->add_option("PATH", touch_paths_, "files to create or update")->required();

    auto* rm = add_command(app_, "rm", "remove files, empty directories, or whole trees",
                           "examples:\n  ragfs --root . rm /a.md\n  ragfs --root . rm -r /old",
                           [this] { return run_rm(session_, rm_); });
    rm->add_option("PATH", rm_.paths, "files or directories to remove")->required();
    rm->add_flag("-r,--recursive", rm_.recursive, "include directories and their contents");
    rm->add_flag("-f,--force", rm_.force, "ignore missing paths; with -r, allow emptying / or a whole mount");
    add_risk_flag(*rm, IndexRisk::stale, rm_.accepted_risk);
  }

  void add_copy_commands() {
    auto* mv = add_command(app_, "mv", "rename or move a file or directory",
                           "examples:\n  ragfs --root . mv /a.md /b.md\n  ragfs --root . mv /a.md /docs\n"
                           "If TO is a directory, FROM is moved into it. A file replaces an existing file.",
                           [this] { return run_mv(session_, mv_); });
    mv->add_option("FROM", mv_.from, "source path")->required();
    mv->add_option("TO", mv_.to, "destination path, or an existing directory")->required();
    add_risk_flag(*mv, IndexRisk::stale, mv_.accepted_risk);
    add_risk_flag(*mv, IndexRisk::lost_acls, mv_.accepted_risk);

    auto* cp = add_command(app_, "cp", "copy a file, or with -r a whole tree",
                           "examples:\n  ragfs --root . cp /a.md /b.md\n  ragfs --root . cp -r /docs /docs-old",
                           [this] { return run_cp(session_, cp_); });
    cp->add_option("FROM", cp_.from, "source path")->required();
    cp->add_option("TO", cp_.to, "destination path, or an existing directory")->required();
    cp->add_flag("-r,--recursive", cp_.recursive, "include directories and their contents");
    cp->add_flag("-T,--no-target-directory", cp_.no_target_directory,
                 "copy onto TO instead of into it; repeats an interrupted copy");
    add_risk_flag(*cp, IndexRisk::stale, cp_.accepted_risk);
    add_risk_flag(*cp, IndexRisk::lost_acls, cp_.accepted_risk);
  }

  ExitCode report_no_server_support(std::string_view command) {
    return session_.console().report(command, ErrorCode::not_supported, feature::kServer.missing_message());
  }

  void add_config_commands() {
    CLI::App* config = app_.add_subcommand("config", "check and show the configuration");
    config->require_subcommand(1);
    auto* check = add_command(*config, "check", "validate the configuration without opening any backend",
                              "examples:\n  ragfs config check ragfs.yaml\n  ragfs config check ~/.openviking/ov.conf",
                              [this] { return run_config_check(session_, check_file_); });
    check->add_option("FILE", check_file_, "configuration file (default: --config)");
    add_command(*config, "show", "print the configuration, including defaults",
                "examples:\n  ragfs -c ragfs.yaml config show\n  RAGFS_CONFIG=ragfs.yaml ragfs -c ov.conf config show\n"
                "For an ov.conf, it prints the settings of OpenViking's server, including those of RAGFS_CONFIG and\n"
                "RAGFS_CACHE, and warns if a running server has other values.",
                [this] { return run_config_show(session_); });
    add_command(*config, "schema", "print the JSON Schema of the configuration, for editors",
                "examples:\n  ragfs config schema > ragfs.schema.json", [this] { return run_config_schema(session_); });
    add_command(*config, "keys", "print all keys as a table, as in docs/reference/config.md",
                "examples:\n  ragfs config keys\nWith --json, prints the schema.",
                [this] { return run_config_keys(session_); });
  }

  void add_other_commands() {
    auto* serve =
        add_command(app_, "serve", "serve the tree over HTTP until SIGTERM or Ctrl-C; SIGHUP reloads",
                    "examples:\n  ragfs --root . serve\n  ragfs -c ragfs.yaml serve --address 127.0.0.1:0\n"
                    "docs/reference/http.md describes the API. A non-loopback address requires tokens and TLS.",
                    [this] {
                      if constexpr (feature::kServer.built) return run_serve(session_, serve_);
                      return report_no_server_support("serve");
                    });
    serve->add_option("--address", serve_.address, "listen address; overrides server.address")->type_name("HOST:PORT");
    serve->add_option("--access-log", serve_.access_log, "log each request; - means standard error")->type_name("FILE");
    serve->add_option("--log-format", session_.options().log_format, "text or json; overrides log.format")
        ->type_name("FORMAT")
        ->check(CLI::IsMember({"text", "json"}).description(""));
    serve->add_option("--tokens-file", serve_.tokens_file, "file with one bearer token per line")
        ->type_name("FILE")
        // An unset shell variable must not start a server without authentication.
        ->check(check_not_empty);
    serve->add_flag("--read-only", serve_.read_only, "reject requests that change files, mounts or the cache");
    add_risk_flag(*serve, IndexRisk::stale, serve_.accepted_risk);
    add_risk_flag(*serve, IndexRisk::lost_acls, serve_.accepted_risk);
    serve->add_flag("--insecure", serve_.insecure,
                    "without tokens, admit every user; also allow a non-loopback address without tokens or TLS");
    auto* doctor = add_command(
        app_, "doctor", "check configuration, backends, provider and running processes",
        "examples:\n  ragfs -c ragfs.yaml doctor\n  ragfs doctor --config ~/.openviking/ov.conf\n"
        "  ragfs -c ragfs.yaml doctor --test-storage\n"
        "For an ov.conf, it also reports which module OpenViking will load and which settings are not supported.\n"
        "--test-storage uses a hidden directory, is safe beside a server, and fails if data would be at risk.",
        [this] { return run_doctor(session_, doctor_); });
    doctor->add_flag("--test-storage", doctor_.test_storage, "instead, try real operations on each mount and backup");
    auto* tour = add_command(app_, "tour", "summarize the tree and compare cold and warm reads",
                             "examples:\n  ragfs --root ~/notes tour", [this] { return run_tour(session_, tour_); });
    tour->add_option("--max-files", tour_.max_files, "maximum number of files to read")->type_name("N");
    tour->add_option("--max-bytes", tour_.max_bytes, "maximum number of bytes to read")->type_name("BYTES");
    add_command(app_, "shell", "run commands from standard input in one process",
                "examples:\n  ragfs --root . shell\n  printf 'ls /\\ncache stats\\n' | ragfs --root . shell\n"
                "A script's exit code is that of its first failed command.",
                [this] { return run_shell(session_); });
    add_command(app_, "version", "print the version and the features of this build",
                "examples:\n  ragfs version --json", [this] { return run_version(session_); });
    auto* completion = add_command(app_, "completion", "print a completion script for a shell",
                                   "examples:\n  source <(ragfs completion bash)\n"
                                   "  ragfs completion fish > ~/.config/fish/completions/ragfs.fish",
                                   [this] { return run_completion(session_, shell_); });
    completion->add_option("SHELL", shell_, "bash, zsh or fish")
        ->required()
        ->check(CLI::IsMember({"bash", "zsh", "fish"}));
    // Hidden commands, used by the completion scripts and to generate the documentation.
    auto* paths = add_command(app_, "complete-paths", "", "", [this] { return run_complete_paths(session_, prefix_); });
    paths->add_option("PREFIX", prefix_);
    paths->group("");  // CLI11 omits an empty group from the help
    auto* page = add_command(app_, "page", "", "", [this] { return run_page(session_, format_); });
    page->add_option("FORMAT", format_)->required()->check(CLI::IsMember({"markdown", "man"}));
    page->group("");
  }

  Session& session_;
  CLI::App app_;
  std::function<ExitCode()> action_;
  LsOptions ls_;
  TreeCommandOptions tree_;
  std::vector<std::string> stat_paths_;
  GlobCommandOptions glob_;
  CatOptions cat_;
  GrepCommandOptions grep_;
  WriteOptions write_;
  MkdirOptions mkdir_;
  std::vector<std::string> touch_paths_;
  RmOptions rm_;
  MvOptions mv_;
  CpOptions cp_;
  DoctorOptions doctor_;
  TourOptions tour_;
  ServeOptions serve_;
  std::string check_file_;
  std::string shell_;
  std::string prefix_;
  std::string format_;
};

std::string describe_unknown(std::string_view kind, const std::string& word, const std::string& suggestion) {
  return fmt::format("unknown {} \"{}\"{}", kind, word,
                     suggestion.empty() ? "" : "; did you mean \"" + suggestion + "\"?");
}

std::string nearest_command(const CLI::App& app, const std::string& word) {
  std::vector<std::string> names;
  for (const CLI::App* sub : app.get_subcommands([](const CLI::App* a) { return !a->get_group().empty(); })) {
    names.push_back(sub->get_name());
  }
  return nearest_word(word, names);
}

std::string nearest_option(const CLI::App& command, const CLI::App& program, const std::string& word) {
  std::vector<std::string> names;
  for (const CLI::App* app : {&command, &program}) {
    for (const CLI::Option* option : app->get_options()) {
      for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    }
  }
  return nearest_word(word, names);
}

std::string describe_unexpected_argument(const CLI::App& command, const CLI::App& program,
                                         const std::vector<std::string>& remaining) {
  const auto option = std::ranges::find_if(remaining, [](const std::string& w) { return w.size() > 1 && w[0] == '-'; });
  if (option == remaining.end()) {
    return remaining.empty() ? "" : fmt::format("unexpected argument \"{}\"", remaining.front());
  }
  const std::string name = option->substr(0, option->find('='));  // the value may be a secret
  return describe_unknown("option", name, nearest_option(command, program, name));
}

// Reports a parse error. Replaces CLI11's message for an unknown option or command and for a missing command.
ExitCode report_usage(Session& session, CommandLine& line, const CLI::ParseError& error) {
  const CLI::App* innermost = &line.app();
  while (!innermost->get_subcommands().empty()) innermost = innermost->get_subcommands().front();
  std::string command = innermost->get_name();
  if (innermost->get_parent() != nullptr && innermost->get_parent()->get_parent() != nullptr) {
    command = innermost->get_parent()->get_name() + " " + command;
  }
  const bool in_subcommand = innermost != &line.app();
  std::string message = error.what();
  const std::vector<std::string> remaining = line.app().remaining(true);
  const auto word = std::ranges::find_if(remaining, [](const std::string& w) { return !w.starts_with('-'); });
  // True if parsing stopped at `ragfs` or at a group such as `cache`. `word` is then the unknown command, if any.
  const bool incomplete = innermost->get_require_subcommand_min() > 0;
  if (dynamic_cast<const CLI::ExtrasError*>(&error) != nullptr ||
      (incomplete && word == remaining.end() && !remaining.empty())) {
    message = describe_unexpected_argument(*innermost, line.app(), remaining);
  } else if (incomplete && word != remaining.end()) {
    message = describe_unknown("command", *word, nearest_command(*innermost, *word));
  } else if (incomplete) {
    message = "a command is required";
  }
  message = hide_passwords(message) + fmt::format("; see `ragfs {}--help`", in_subcommand ? command + " " : "");
  if (session.options().json) session.console().set_json(true);
  return session.console().report(in_subcommand ? command : "usage", ErrorCode::invalid_argument, message);
}

// Returns a global option on this command line that its command would ignore, or "".
std::string ignored_global_option(const CLI::App& app) {
  const std::string command = app.get_subcommands().front()->get_name();
  const auto is_one_of = [&](std::initializer_list<std::string_view> names) {
    return std::ranges::count(names, command) > 0;
  };
  if (app.count("--timeout") > 0 && is_one_of({"serve", "mount"})) return "--timeout";
  for (const char* const option : {"--durability", "--exclusive", "--content-revalidate-ms"}) {
    if (app.count(option) > 0 && is_one_of({"cache", "disk", "stats", "locks"})) return option;
  }
  const bool supports_bypass = !is_one_of(
      {"serve", "mount", "tour", "cache", "disk", "stats", "locks", "monitoring", "config", "version", "completion"});
  return app.count("--bypass-cache") > 0 && !supports_bypass ? "--bypass-cache" : "";
}

OptionDescription describe_option(const CLI::Option& option) {
  OptionDescription entry;
  entry.positional = option.get_positional();
  entry.names = option.get_name(entry.positional, !entry.positional);
  entry.takes_value = !entry.positional && option.get_type_size() != 0 && !option.get_type_name().empty();
  entry.description = option.get_description();
  if (entry.takes_value) entry.names += " " + option.get_type_name();
  return entry;
}

// Returns, for example, "PATH" or "[PATH...]".
std::string positional_usage(const CLI::Option& option, std::string name) {
  if (option.get_items_expected_max() > 1) name += "...";
  return option.get_required() ? name : "[" + name + "]";
}

CommandDescription describe_command(const CLI::App& app, const std::string& name) {
  CommandDescription description;
  description.name = name;
  description.summary = app.get_description();
  if (const std::string footer = app.get_footer(); !footer.empty()) {
    for (const std::string_view line : split_text(footer, '\n')) description.examples.emplace_back(line);
  }
  description.usage = name.empty() ? "ragfs [OPTIONS] COMMAND" : "ragfs " + name + " [OPTIONS]";
  for (const CLI::Option* option : app.get_options()) {
    if (option->get_group().empty()) continue;                    // hidden
    if (option == app.get_help_ptr() && !name.empty()) continue;  // --help is listed once, for the program
    OptionDescription entry = describe_option(*option);
    if (entry.positional) description.usage += " " + positional_usage(*option, entry.names);
    description.options.push_back(std::move(entry));
  }
  return description;
}

// Appends the program (`name` is "") and every visible command that has no subcommands. An empty group hides an item.
void describe(const CLI::App& app, const std::string& name, std::vector<CommandDescription>& out) {
  const auto subs = app.get_subcommands([](const CLI::App* sub) { return !sub->get_group().empty(); });
  if (subs.empty() || name.empty()) out.push_back(describe_command(app, name));
  for (const CLI::App* sub : subs) describe(*sub, name.empty() ? sub->get_name() : name + " " + sub->get_name(), out);
}

}  // namespace

ExitCode run_command_line(Session& session, std::vector<std::string> arguments) {
  CommandLine line(session);
  if (!arguments.empty() && arguments.front() == "help") {  // `help ls` is `ls --help`
    arguments.erase(arguments.begin());
    arguments.emplace_back("--help");
  }
  std::reverse(arguments.begin(), arguments.end());  // CLI11 expects them in reverse order
  try {
    line.app().parse(std::move(arguments));
  } catch (const CLI::CallForHelp&) {
    session.console().out(line.app().help());
    return ExitCode::ok;
  } catch (const CLI::CallForVersion&) {
    session.console().line(RAGFS_VERSION);
    return ExitCode::ok;
  } catch (const CLI::ParseError& error) {
    return report_usage(session, line, error);
  }
  session.console().set_json(session.options().json);
  session.console().set_color_disabled(session.options().no_color);
  if (auto valid = check_tree_choice(session.options()); !valid) {
    return session.console().report("usage", valid.error());
  }
  if (auto valid = check_target_options(session, line.app()); !valid) {
    return session.console().report("usage", valid.error());
  }
  if (const std::string option = ignored_global_option(line.app()); !option.empty()) {
    return session.console().report("usage", ErrorCode::invalid_argument, option + " has no effect on this command");
  }
  const ExitCode code = apply_openviking_arguments(session, line.app());
  return code == ExitCode::ok ? line.action()() : code;
}

std::vector<CommandDescription> describe_commands() {
  Console null_console(-1, -1);
  Session session(null_console);
  CommandLine line(session);
  std::vector<CommandDescription> out;
  describe(line.app(), "", out);
  return out;
}

int run_program(int argc, char** argv) {
  std::signal(SIGPIPE, SIG_IGN);  // Console handles EPIPE
  report_exhaustion_at_terminate();
  Console console(1, 2);
  ExitCode code = ExitCode::io;
  try {
    Session session(console, argc > 0 ? argv[0] : "ragfs");
    std::vector<std::string> arguments(argv + 1, argv + argc);
    erase_passwords(argc, argv);
    code = run_command_line(session, translate_fstab_arguments(std::move(arguments)));
  } catch (const std::bad_alloc&) {
    code = console.report("start", Error{ErrorCode::full, std::string(kOutOfMemoryMessage), ENOMEM});
  } catch (const std::system_error& e) {
    const bool lacks_threads = e.code() == std::errc::resource_unavailable_try_again;
    code = console.report(
        "start", Error{lacks_threads ? ErrorCode::full : ErrorCode::internal, e.what(), lacks_threads ? ENOMEM : 0});
  } catch (const std::exception& e) {
    code = console.report("start", ErrorCode::internal, e.what());
  }
  code = console.finish(code);
  die_if_stop_requested();
  return static_cast<int>(code);
}

}  // namespace ragfs::cli
