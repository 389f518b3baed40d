#include "ragfs/cli/options/admin_options.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <memory>

#include "ragfs/cli/commands/commands.h"

namespace ragfs::cli {
namespace {

// The values that the parser fills in. The commands' callbacks own them.
struct AdminArguments {
  std::string path = "/";
  size_t limit = 20;
  std::string subtree;
  std::string account;
  std::string directory;
  double grace_s = 0;
  StatsOptions stats;
};

// An unset shell variable must not select the whole tree.
std::string check_path_given(const std::string& path) { return path.empty() ? "must not be empty" : ""; }

void add_cache_maintenance_commands(CLI::App& cache, Session& session, const AddSubcommand& add) {
  const auto values = std::make_shared<AdminArguments>();
  auto* verify = add(cache, "verify", "compare cached objects with the backends",
                     "examples:\n  ragfs -c ragfs.yaml cache verify\n  ragfs -c ragfs.yaml cache verify /docs\n"
                     "exit code 1: some objects differed and have been invalidated",
                     [&session, values] { return run_cache_verify(session, values->path); });
  verify->add_option("PATH", values->path, "file or subtree to verify (default: /)")->check(check_path_given, "");
  auto* top = add(cache, "top", "show the most frequently read paths",
                  "examples:\n  ragfs -c ragfs.yaml cache top\n  ragfs -c ragfs.yaml cache top /local/acct -n 50\n"
                  "Counts are estimated by sampling. Reads from the last run that shut down cleanly count less.",
                  [&session, values] { return run_cache_top(session, values->path, values->limit); });
  top->add_option("PATH", values->path, "restrict to this subtree (default: /)")->check(check_path_given, "");
  top->add_option("-n,--number", values->limit, "maximum number of paths")
      ->check(CLI::Range(int64_t{1}, Admin::kMaxHotKeys));
  auto* warm = add(cache, "warm", "load a subtree, or the most frequently read paths, into the cache",
                   "examples:\n  ragfs -c ragfs.yaml cache warm\n  ragfs -c ragfs.yaml cache warm /local/acct\n"
                   "Files that are too large for the cache or excluded from it are skipped. If the subtree is larger\n"
                   "than the cache, the command reports how many files are missing, and exits with 6.",
                   [&session, values] { return run_cache_warm(session, values->subtree); });
  warm->add_option("PATH", values->subtree, "file or subtree to load (default: the paths of `cache top`)")
      ->check(check_path_given, "");
  auto* purge =
      add(cache, "purge", "erase the cached data of one account",
          "examples:\n"
          "  ragfs -c ragfs.yaml cache purge --account acct1\n"
          "Erases the data from memory, cache disks, Redis and Mooncake. The account's files are not changed,\n"
          "and later reads cache them again. An account is the first path component below a mount.",
          [&session, values] { return run_cache_purge(session, values->account); });
  purge->add_option("--account", values->account, "name of the account")->required();
}

void add_cache_commands(CLI::App& app, Session& session, const AddSubcommand& add) {
  const auto values = std::make_shared<AdminArguments>();
  CLI::App& cache = *app.add_subcommand("cache", "inspect and control the cache of running processes");
  cache.require_subcommand(1);
  cache.footer("These commands act on each local process that serves the tree, or on the server of --server.");
  add(cache, "stats", "show hits, misses and other counters",
      "examples:\n  ragfs --root . cache stats\n  ragfs --server http://127.0.0.1:8080 cache stats",
      [&session] { return run_cache_stats(session); });
  add(cache, "off", "turn the cache off and read from the backends", "examples:\n  ragfs --root . cache off",
      [&session] { return run_cache_switch(session, /*on=*/false); });
  add(cache, "on", "turn the cache on again; no stale data is served", "examples:\n  ragfs --root . cache on",
      [&session] { return run_cache_switch(session, /*on=*/true); });
  add(cache, "flush", "invalidate all cached objects, in all processes of the tree",
      "examples:\n  ragfs --root . cache flush\nRun this after restoring a backup.",
      [&session] { return run_cache_flush(session); });
  auto* invalidate =
      add(cache, "invalidate", "invalidate a file or subtree, and update its backups",
          "examples:\n  ragfs --root . cache invalidate /docs\n  ragfs cache invalidate viking://resources/a.md\n"
          "Run this after another program has changed the storage. The backups' old copies go to their trash.",
          [&session, values] { return run_cache_invalidate(session, values->path); });
  invalidate->add_option("PATH", values->path, "file or directory to invalidate")
      ->required()
      ->check(check_path_given, "");
  add_cache_maintenance_commands(cache, session, add);
}

void add_disk_commands(CLI::App& app, Session& session, const AddSubcommand& add) {
  const auto values = std::make_shared<AdminArguments>();
  CLI::App& disk = *app.add_subcommand("disk", "list, drain and attach the cache disks of running processes");
  disk.require_subcommand(1);
  disk.footer("These commands act on each local process that serves the tree, or on the server of --server.");
  add(disk, "list", "show the state and usage of each cache disk",
      "examples:\n  ragfs -c ragfs.yaml disk list\n  ragfs --server http://127.0.0.1:8080 disk list",
      [&session] { return run_disk_list(session); });
  auto* drain = add(disk, "drain", "take a cache disk out of service",
                    "examples:\n  ragfs disk drain --grace 30 /mnt/cache && umount /mnt/cache\n"
                    "Returns when the disk can be unmounted. It stays out of service until `disk attach`.",
                    [&session, values] { return run_disk_drain(session, values->directory, values->grace_s); });
  drain->add_option("DIRECTORY", values->directory, "the disk's directory, as shown by `disk list`")->required();
  drain->add_option("--grace", values->grace_s, "keep serving reads from the disk for this long (default: 0)")
      ->type_name("SECONDS")
      ->check(CLI::Range(0.0, 3600.0).description(""));
  auto* attach = add(disk, "attach", "test a cache disk and put it into service",
                     "examples:\n  mount /dev/sdb1 /mnt/cache && ragfs disk attach /mnt/cache\n"
                     "The disk starts empty, because its old objects may be stale.",
                     [&session, values] { return run_disk_attach(session, values->directory); });
  attach->add_option("DIRECTORY", values->directory, "the disk's directory, as shown by `disk list`")->required();
}

void add_backup_verify(CLI::App& backup, Session& session, const AddSubcommand& add) {
  const auto options = std::make_shared<BackupVerifyOptions>();
  auto* verify = add(backup, "verify", "check that each backup would restore its mount",
                     "examples:\n  ragfs -c ragfs.yaml backup verify\n  ragfs -c ov.conf backup verify offsite --json\n"
                     "It reads every file on both sides. exit code 1: a backup differs or needs an operator",
                     [&session, options] { return run_backup_verify(session, *options); });
  verify->add_option("NAME", options->name, "backup to verify (default: all)");
  verify->add_flag("--repair", options->repair, "first make the backup equal to the mount; old copies go to its trash");
  verify
      ->add_flag("--force", options->force,
                 "accept lost files, an older or other mount, and a new backup disk; overwrite unrelated files")
      ->needs("--repair");
}

void add_backup_restore(CLI::App& backup, Session& session, const AddSubcommand& add) {
  const auto options = std::make_shared<BackupRestoreOptions>();
  auto* restore = add(backup, "restore", "bring back missing files from a backup or its trash",
                      "examples:\n  ragfs -c ragfs.yaml backup restore /docs --dry-run\n"
                      "  ragfs -c ragfs.yaml backup restore / --no-trash\n"
                      "  ragfs backup restore viking://resources/a.md --account acme\n"
                      "The trash also has the files that were removed on purpose.\n"
                      "exit code 1: the restore is incomplete, or needs --accept-lost-acls",
                      [&session, options] { return run_backup_restore(session, *options); });
  restore->add_option("PATH", options->path, "file or directory")->required();
  restore->add_option("--from", options->name, "backup to read (default: the first)")->type_name("NAME");
  restore
      ->add_option("--trash-since", options->trash_since,
                   "prefer what went to the trash since this UTC time (2026-01-31T23:59); ignore older trash")
      ->type_name("TIME");
  restore->add_flag("--no-trash", options->no_trash, "restore only the current copies")->excludes("--trash-since");
  restore->add_flag("--overwrite", options->overwrite, "also replace files that differ");
  restore->add_flag("--accept-lost-acls", options->accepts_lost_acls,
                    "confirm that OpenViking's access rules must be set again");
  restore->add_flag("--replace-databases", options->replaces_databases,
                    "also replace OpenViking's databases that differ; this can revive revoked keys");
  restore->add_flag("--servers-stopped", options->servers_are_stopped,
                    "confirm that no OpenViking runs on any host, so that its locks are not needed");
  restore->add_flag("--dry-run", options->dry_run, "only print what would be restored");
}

void add_backup_take_over(CLI::App& backup, Session& session, const AddSubcommand& add) {
  const auto options = std::make_shared<TakeOverOptions>();
  auto* take = add(backup, "take-over", "make a restored mount the primary of its backups",
                   "examples:\n  ragfs -c ragfs.yaml backup take-over\n"
                   "The old primary can then no longer change them. exit code 1: the mount lacks a copy",
                   [&session, options] { return run_backup_take_over(session, *options); });
  take->add_option("NAME", options->name, "backup to take over (default: all)");
  take->add_flag("--servers-stopped", options->servers_are_stopped, "refuse if a server runs on this host");
}

void add_backup_empty_trash(CLI::App& backup, Session& session, const AddSubcommand& add) {
  const auto options = std::make_shared<EmptyTrashOptions>();
  auto* empty = add(backup, "empty-trash", "erase the removed and replaced copies for good",
                    "examples:\n  ragfs -c ragfs.yaml backup empty-trash offsite\n"
                    "  ragfs -c ov.conf backup empty-trash --account acme",
                    [&session, options] { return run_backup_empty_trash(session, *options); });
  empty->add_option("NAME", options->name, "backup to clean (default: all, and mounts that were backups)");
  empty
      ->add_option("--account", options->account, "erase only this account's files, and the old databases that name it")
      ->type_name("NAME");
  empty->add_flag("--force", options->force, "even if the backup waits for an operator");
}

void add_backup_commands(CLI::App& app, Session& session, const AddSubcommand& add) {
  CLI::App& backup = *app.add_subcommand("backup", "check the backups that mounts are mirrored to, and restore files");
  backup.require_subcommand(1);
  add_backup_verify(backup, session, add);
  add_backup_restore(backup, session, add);
  add_backup_take_over(backup, session, add);
  add_backup_empty_trash(backup, session, add);
}

void add_locks_command(CLI::App& app, Session& session, const AddSubcommand& add) {
  const auto path = std::make_shared<std::string>("/");
  auto* locks =
      add(app, "locks", "list the path locks, for example to explain OpenViking's status 409",
          "examples:\n  ragfs locks viking://resources/book\n  ragfs -c ragfs.yaml locks --json\n"
          "It shows the locks at and below PATH and the tree locks above it, and changes nothing. A tree lock\n"
          "also covers all paths below it. A stale lock has lost its holder, and blocks nobody. Unless the\n"
          "holder runs on this host, AGE is only the time since the lock's last renewal.",
          [&session, path] { return run_locks(session, *path); });
  locks->add_option("PATH", *path, "file or subtree (default: /)")->check(check_path_given, "");
}

void add_monitoring_commands(CLI::App& app, Session& session, const AddSubcommand& add) {
  CLI::App& monitoring = *app.add_subcommand("monitoring", "print the alert rules and the dashboard");
  monitoring.require_subcommand(1);
  add(monitoring, "alerts", "print the alert rules for Prometheus",
      "examples:\n  ragfs monitoring alerts > ragfs-alerts.yml", [&session] { return run_monitoring_alerts(session); });
  add(monitoring, "dashboard", "print the dashboard for Grafana",
      "examples:\n  ragfs monitoring dashboard > ragfs-dashboard.json",
      [&session] { return run_monitoring_dashboard(session); });
}

}  // namespace

void add_admin_commands(CLI::App& app, Session& session, const AddSubcommand& add) {
  const auto values = std::make_shared<AdminArguments>();
  auto* stats = add(app, "stats", "show what the cache saves, and why requests are slow, for each running process",
                    "examples:\n  ragfs --root . stats\n  ragfs --root . stats --watch\n"
                    "Without --watch, the values cover the time since the process started. Quantiles are upper bounds.",
                    [&session, values] { return run_stats(session, values->stats); });
  stats->add_flag("-w,--watch", values->stats.watch, "print a row for each interval, until Ctrl-C or --timeout");
  stats->add_option("--interval", values->stats.interval_s, "time between the rows (default: 1)")
      ->type_name("SECONDS")
      ->check(CLI::Range(0.1, 3600.0).description(""))
      ->needs("--watch");
  add_locks_command(app, session, add);
  add_cache_commands(app, session, add);
  add_disk_commands(app, session, add);
  add_backup_commands(app, session, add);
  add_monitoring_commands(app, session, add);
}

Result<void> check_target_options(Session& session, const CLI::App& app) {
  const std::string command = app.get_subcommands().front()->get_name();
  const auto is_one_of = [&](std::initializer_list<std::string_view> names) {
    return std::ranges::count(names, command) > 0;
  };
  const auto reject = [](std::string message) { return fail(ErrorCode::invalid_argument, std::move(message)); };
  const bool supports_server = is_one_of({"cache", "disk", "stats", "doctor"});
  if (app.count("--server") > 0 && !supports_server) {
    return reject(
        fmt::format("`{}` does not support --server; only `cache`, `disk`, `stats` and `doctor` do", command));
  }
  if (supports_server && !session.server_url().empty()) {
    for (const char* option : {"--root", "--config", "--durability", "--bypass-cache"}) {
      if (app.count(option) > 0) return reject(fmt::format("{} has no effect with a server", option));
    }
    return {};
  }
  if (app.count("--token-file") > 0) return reject("--token-file has no effect without --server");
  const char* const variable = std::getenv("RAGFS_SERVER");
  if (variable == nullptr || *variable == '\0' || session.in_shell() ||
      is_one_of({"serve", "mount", "config", "monitoring", "version", "completion", "complete-paths", "page"})) {
    return {};
  }
  const std::string unsupported = fmt::format("`{}` does not support RAGFS_SERVER", command);
  if (!session.server_url().empty()) {
    return reject(unsupported + "; unset it, or select a tree with --root or --config");
  }
  session.console().warn(command, supports_server
                                      ? "ignoring RAGFS_SERVER, because the command line selects " + session.source()
                                      : unsupported + "; opening " + session.source() + " in this process");
  return {};
}

}  // namespace ragfs::cli
