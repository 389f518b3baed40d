// The commands of `ragfs`, one function each. app.cc parses the command line into the option structs, and its help
// texts describe their fields.
//
// Each function prints its result (as JSON with --json) and its errors to the session's console, and returns the exit
// code.
// Thread safety: not synchronized; run one command at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/session.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs::cli {

struct LsOptions {
  std::string path = "/";
  bool long_format = false;
  bool human = false;
  bool agent = false;  // also print the .abstract.md of each subdirectory
};
ExitCode run_ls(Session& session, const LsOptions& options);

struct TreeCommandOptions {
  std::string path = "/";
  bool all = false;
  std::optional<uint64_t> levels;
  std::optional<uint64_t> limit;
  bool agent = false;  // also print the .abstract.md of each subdirectory
};
ExitCode run_tree(Session& session, const TreeCommandOptions& options);

// The common implementation of `ls --agent` and `tree --agent`.
struct AgentCommandOptions {
  const char* command;  // "ls" or "tree", for messages
  std::string path;
  uint64_t levels = 1;
  std::optional<uint64_t> limit;
  bool all = false;
};
ExitCode run_agent_listing(Session& session, const AgentCommandOptions& options);

struct CatOptions {
  std::vector<std::string> paths;
  uint64_t offset = 0;
  uint64_t size = 0;  // 0 = to the end
};
ExitCode run_cat(Session& session, const CatOptions& options);

ExitCode run_stat(Session& session, const std::vector<std::string>& raw_paths);

struct GrepCommandOptions {
  std::string pattern;
  std::string path = "/";
  bool ignore_case = false;
  bool fixed_strings = false;
  bool files_with_matches = false;
  bool flat = false;  // do not search subdirectories
  bool hidden = false;
  bool no_ignore = false;
  uint64_t before = 0;
  uint64_t after = 0;
  uint64_t context = 0;  // lines before and after each match
  std::optional<uint64_t> limit;
  std::optional<uint64_t> levels;
  std::string exclude;
};
ExitCode run_grep(Session& session, const GrepCommandOptions& options);

struct GlobCommandOptions {
  std::string pattern;
  std::string path = "/";
  bool all = false;
  std::optional<uint64_t> limit;
  std::optional<uint64_t> levels;
};
ExitCode run_glob(Session& session, const GlobCommandOptions& options);

struct WriteOptions {
  std::string path;
  std::optional<std::string> text;  // if unset, read from_file or standard input
  std::string from_file;
  bool append = false;
  bool create_new = false;
  std::optional<uint64_t> offset;  // overwrite in place, starting at this byte
  bool parents = false;
  IndexRisk accepted_risk = IndexRisk::none;
};
ExitCode run_write(Session& session, const WriteOptions& options);

struct RmOptions {
  std::vector<std::string> paths;
  bool recursive = false;
  bool force = false;  // ignore missing paths; allow emptying the root of a mount
  IndexRisk accepted_risk = IndexRisk::none;
};
ExitCode run_rm(Session& session, const RmOptions& options);

struct MvOptions {
  std::string from;
  std::string to;
  IndexRisk accepted_risk = IndexRisk::none;
};
ExitCode run_mv(Session& session, const MvOptions& options);

struct CpOptions {
  std::string from;
  std::string to;
  bool recursive = false;
  bool no_target_directory = false;
  IndexRisk accepted_risk = IndexRisk::none;
};
ExitCode run_cp(Session& session, const CpOptions& options);

struct TransferOptions {
  std::string directory;       // on the host
  std::string path = "/";      // in the tree
  std::optional<size_t> jobs;  // threads
  IndexRisk accepted_risk = IndexRisk::none;
};
ExitCode run_import(Session& session, const TransferOptions& options);
ExitCode run_export(Session& session, const TransferOptions& options);

struct BackupVerifyOptions {
  std::optional<std::string> name;  // unset = all backups
  bool repair = false;
  bool force = false;
};
ExitCode run_backup_verify(Session& session, const BackupVerifyOptions& options);

struct BackupRestoreOptions {
  std::string path;
  std::optional<std::string> name;  // unset = the first backup of each mount
  std::optional<std::string> trash_since;
  bool no_trash = false;
  bool overwrite = false;
  bool dry_run = false;
  bool accepts_lost_acls = false;
  bool replaces_databases = false;
  bool servers_are_stopped = false;
};
ExitCode run_backup_restore(Session& session, const BackupRestoreOptions& options);

struct TakeOverOptions {
  std::optional<std::string> name;  // unset = all backups
  bool servers_are_stopped = false;
};
ExitCode run_backup_take_over(Session& session, const TakeOverOptions& options);

struct EmptyTrashOptions {
  std::optional<std::string> name;     // unset = all backups and mounts
  std::optional<std::string> account;  // unset = the whole trash
  bool force = false;
};
ExitCode run_backup_empty_trash(Session& session, const EmptyTrashOptions& options);

struct MkdirOptions {
  std::vector<std::string> paths;
  bool parents = false;
};
ExitCode run_mkdir(Session& session, const MkdirOptions& options);

ExitCode run_touch(Session& session, const std::vector<std::string>& raw_paths);

// The commands `stats`, `cache` and `disk` act on running processes (admin_command.h).
struct StatsOptions {
  bool watch = false;
  double interval_s = 1;
};
ExitCode run_stats(Session& session, const StatsOptions& options);

ExitCode run_cache_stats(Session& session);
ExitCode run_cache_switch(Session& session, bool on);
ExitCode run_cache_flush(Session& session);
ExitCode run_cache_invalidate(Session& session, const std::string& path);
ExitCode run_cache_verify(Session& session, const std::string& path);
ExitCode run_cache_top(Session& session, const std::string& path, size_t limit);
ExitCode run_cache_warm(Session& session, const std::string& path);
ExitCode run_cache_purge(Session& session, const std::string& account);

ExitCode run_locks(Session& session, const std::string& raw_path);

ExitCode run_monitoring_alerts(Session& session);
ExitCode run_monitoring_dashboard(Session& session);

ExitCode run_disk_list(Session& session);
ExitCode run_disk_drain(Session& session, const std::string& directory, double grace_s);
ExitCode run_disk_attach(Session& session, const std::string& directory);

// Checks `file`, or the session's configuration if `file` is empty.
ExitCode run_config_check(Session& session, const std::string& file);
ExitCode run_config_show(Session& session);
ExitCode run_config_schema(Session& session);
ExitCode run_config_keys(Session& session);

struct DoctorOptions {
  bool test_storage = false;
};
ExitCode run_doctor(Session& session, const DoctorOptions& options);

struct TourOptions {
  uint64_t max_files = 100'000;
  uint64_t max_bytes = 1ULL << 30;
};
ExitCode run_tour(Session& session, const TourOptions& options);

// Overrides of ServerConfig. An empty string or false keeps the configured value.
struct ServeOptions {
  std::string address;
  std::string access_log;
  std::string tokens_file;
  bool insecure = false;
  bool read_only = false;
  IndexRisk accepted_risk = IndexRisk::none;
};
// Serves until SIGTERM or SIGINT arrives, then waits for the requests in progress. Reloads on SIGHUP.
ExitCode run_serve(Session& session, const ServeOptions& options);

ExitCode run_version(Session& session);
// Prints the generated part of docs/reference/cli.md, or with the format "man" the man page docs/reference/ragfs.1.
ExitCode run_page(Session& session, const std::string& format);
// `shell` is bash, zsh or fish.
ExitCode run_completion(Session& session, const std::string& shell);
// Prints the paths that start with `prefix`, one per line. Ignores errors, which would disturb the user's prompt.
ExitCode run_complete_paths(Session& session, const std::string& prefix);

// Runs command lines from standard input until end of file or `exit`.
ExitCode run_shell(Session& session);

}  // namespace ragfs::cli
