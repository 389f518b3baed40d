// The `backup` commands: verify, restore, take-over and empty-trash.
#include <fmt/chrono.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <ctime>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/cli/commands/access_rules.h"
#include "ragfs/cli/commands/backup_databases.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/json_list_printer.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/output/tree_progress.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/cli/transfer/copy_privacy.h"
#include "ragfs/cli/transfer/tree_lease.h"
#include "ragfs/config/ov_conf.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/completeness.h"
#include "ragfs/mirror/mirror.h"
#include "ragfs/mirror/privacy.h"
#include "ragfs/mirror/restore.h"
#include "ragfs/mirror/trash.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kBackupVerify = "backup verify";
constexpr std::string_view kBackupRestore = "backup restore";
constexpr std::string_view kTakeOver = "backup take-over";
constexpr std::string_view kEmptyTrash = "backup empty-trash";
constexpr std::array<std::string_view, 4> kBackupProblemNames = {"missing", "different", "surplus", "mode"};
constexpr std::array<std::string_view, 4> kRestoreActionNames = {"restored", "overwritten", "kept", "unrelated"};
constexpr size_t kMaxSkippedInJson = 10'000;

using Mirrors = std::vector<std::shared_ptr<Mirror>>;

Mirrors mirrors_named(const Instance& instance, const std::optional<std::string>& name) {
  Mirrors mirrors = instance.mirrors();
  if (name) std::erase_if(mirrors, [&](const auto& mirror) { return mirror->status().name != *name; });
  return mirrors;
}

Mirrors mirrors_of_mount(Mirrors mirrors, const MountStatus& mount) {
  std::erase_if(mirrors, [&](const auto& mirror) { return mirror->status().mount != mount.path; });
  return mirrors;
}

std::vector<MountStatus> mounts_with_files(const Instance& instance) {
  std::vector<MountStatus> mounts = instance.mounts();
  std::erase_if(mounts,
                [&](const MountStatus& mount) { return instance.is_control(PathView::from_normal(mount.path)); });
  return mounts;
}

ExitCode report_no_backup(Session& session, std::string_view command, const std::optional<std::string>& name) {
  const std::string wanted = name ? fmt::format("backup named \"{}\"", *name) : "backups";
  return session.console().report(command, Error{ErrorCode::config, session.source() + " has no " + wanted},
                                  "`ragfs config show` lists the backups of each mount");
}

ExitCode report_about(Console& console, std::string_view command, const std::string& subject, Error error) {
  error.message.insert(0, subject + ": ");
  return console.report(command, error, /*hint=*/"");
}

std::string subject_of(const BackupStatus& backup) { return fmt::format("backup {}:{}", backup.mount, backup.name); }

ExitCode report_backup_error(Console& console, std::string_view command, const BackupStatus& backup,
                             const Error& error) {
  const ExitCode code = report_about(console, command, subject_of(backup), error);
  const bool needs_operator = error.code == ErrorCode::invalid_operation;
  return needs_operator ? ExitCode::negative : code;
}

std::string path_in_tree(const std::string& mount, PathView path) {
  return (mount == "/" ? "" : mount) + std::string(path.text());
}

// Errors: invalid_operation if `refusal` is one; its own.
Result<void> fail_if_refused(const Result<std::string>& refusal) {
  RAGFS_RETURN_IF_ERROR(refusal);
  if (refusal->empty()) return {};
  return fail(ErrorCode::invalid_operation, *refusal);
}

// Like with_instance(), but calls `body(Instance&, const Context&, const OvWorkspace&)`. If the operator has confirmed
// that all servers are stopped, it first checks that for this host.
template <typename Body>
ExitCode with_workspace(Session& session, std::string_view command, bool servers_are_stopped, const Body& body) {
  return with_instance(session, command, [&](Instance& instance, const Context& context) {
    const Result<OvWorkspace> workspace = ov_workspace(instance.config());
    if (!workspace) return session.console().report(command, workspace.error());
    const Result<void> stopped = servers_are_stopped ? check_no_server_runs(session, *workspace) : Result<void>();
    if (stopped) return body(instance, context, *workspace);
    const ExitCode code = session.console().report(command, stopped.error(), /*hint=*/"");
    return stopped.error().code == ErrorCode::invalid_operation ? ExitCode::negative : code;
  });
}

// Verifies backups, and prints each difference when it is found.
class BackupReport {
 public:
  BackupReport(Console& console, const Context& context, const OvWorkspace& workspace,
               const BackupVerifyOptions& options)
      : console_(console),
        context_(context),
        workspace_(workspace),
        options_(options),
        differences_(console, Json{{"repair", options.repair}}, "differences") {}

  void verify(Mirror& mirror) {
    const BackupStatus backup = mirror.status();
    const std::string subject = subject_of(backup);
    Result<void> done = options_.repair ? repair(mirror, subject) : Result<void>();
    TreeProgress progress(console_, "verifying " + subject);
    progress.count(mirror.primary_files(), PathView());
    uint64_t files = 0;
    uint64_t bytes = 0;
    uint64_t differences = 0;
    const auto on_problem = [&](PathView path, BackupProblem problem) {
      ++differences;
      progress.clear();
      print_difference(backup, path_in_tree(backup.mount, path), kBackupProblemNames[static_cast<size_t>(problem)]);
    };
    const auto on_file = [&](uint64_t size) {
      ++files;
      bytes += size;
      progress.advance(1, size);
    };
    uint64_t skipped = 0;
    const auto on_skipped = [&](PathView path, std::string_view reason) {
      ++skipped;
      progress.clear();
      print_skipped(backup, path, reason);
    };
    if (done) done = mirror.verify(context_, {on_problem, on_file, on_skipped});
    progress.clear();
    const Result<std::string> refusal = done ? verify_databases(mirror, differences) : std::string();
    if (!refusal) done = std::unexpected(refusal.error());
    if (done && !console_.json()) {
      console_.line(fmt::format("{}: compared {} ({}), {}{}", console_.name(subject),
                                format_quantity(files, "file", "files"), format_bytes(bytes),
                                format_quantity(differences, "difference", "differences"),
                                skipped > 0 ? fmt::format(", {} skipped", skipped) : ""));
    }
    if (done) done = mirror.check(context_, OnOutage::wait);
    if (done) done = fail_if_refused(refusal);
    if (done) done = mirror.check_privacy();
    summaries_.push_back({{"mount", backup.mount},
                          {"name", backup.name},
                          {"files", files},
                          {"bytes", bytes},
                          {"differences", differences},
                          {"skipped", skipped},
                          {"error", done ? "" : done.error().text()}});
    has_differences_ = has_differences_ || differences > 0;
    if (done) return;
    code_ = first_failure(code_, report_backup_error(console_, kBackupVerify, backup, done.error()));
  }

  ExitCode finish() {
    const ExitCode code = first_failure(code_, has_differences_ ? ExitCode::negative : ExitCode::ok);
    if (console_.json()) {
      differences_.finish({{"skipped", skipped_}, {"backups", summaries_}, {"equal", code == ExitCode::ok}});
    } else if (has_differences_ && !options_.repair && code_ == ExitCode::ok) {
      console_.warn(kBackupVerify, "recent changes may not be copied yet; if a difference persists, use --repair");
    }
    return code;
  }

 private:
  Result<void> repair(Mirror& mirror, const std::string& subject) {
    TreeProgress progress(console_, "repairing " + subject);
    progress.count(mirror.primary_files(), PathView());
    const Result<void> repaired =
        mirror.synchronize(context_, options_.force, [&](uint64_t size) { progress.advance(1, size); });
    // One file that cannot be copied must not keep a revoked key in the backup. The verification reports a refusal.
    const Authority authority = options_.force ? Authority::forcing : Authority::repairing;
    const Result<std::string> updated = update_databases(context_, mirror, workspace_, authority);
    RAGFS_RETURN_IF_ERROR(repaired);
    RAGFS_RETURN_IF_ERROR(updated);
    return {};
  }

  // Returns the first refusal, or "".
  Result<std::string> verify_databases(Mirror& mirror, uint64_t& differences) {
    RAGFS_ASSIGN_OR_RETURN(const auto findings, compare_databases(context_, mirror, workspace_));
    std::string refusal;
    for (const DatabaseFinding& finding : findings) {
      if (refusal.empty()) refusal = finding.refusal;
      if (finding.difference.empty()) continue;
      ++differences;
      print_difference(mirror.status(), finding.file, finding.difference);
    }
    return refusal;
  }

  void print_difference(const BackupStatus& backup, const std::string& path, std::string_view problem) {
    if (!console_.json()) return console_.line(fmt::format("{:9}  {}", problem, console_.name(path)));
    Json element = json_with_name("path", path);
    element["backup"] = backup.name;
    element["problem"] = problem;
    differences_.add(std::move(element));
  }

  void print_skipped(const BackupStatus& backup, PathView path, std::string_view reason) {
    const std::string in_tree = path_in_tree(backup.mount, path);
    if (!console_.json()) return console_.line(fmt::format("skipped    {} ({})", console_.name(in_tree), reason));
    if (skipped_.size() >= kMaxSkippedInJson) return;
    Json& element = skipped_.emplace_back(json_with_name("path", in_tree));
    element["backup"] = backup.name;
    element["reason"] = reason;
  }

  Console& console_;
  const Context& context_;
  const OvWorkspace& workspace_;
  const BackupVerifyOptions& options_;
  JsonListPrinter differences_;
  Json skipped_ = Json::array();
  Json summaries_ = Json::array();
  bool has_differences_ = false;
  ExitCode code_ = ExitCode::ok;  // of the first error
};

// Returns the digits for RestoreOptions::trash_since. Errors: invalid_operation.
Result<std::string> parse_restore_time(std::string text) {
  constexpr std::string_view kPattern = "0000-00-00T00:00:00.000000000";
  if (text.ends_with('Z')) text.pop_back();
  std::string shape = text;
  std::ranges::replace_if(shape, [](unsigned char c) { return std::isdigit(c) != 0; }, '0');
  const bool has_whole_fields = shape.size() == 10 || shape.size() == 16 || shape.size() >= 19;
  std::tm fields = {};
  const bool is_in_range = strptime(text.c_str(), shape.size() == 10 ? "%F" : "%FT%R", &fields) != nullptr;
  if (!kPattern.starts_with(shape) || !has_whole_fields || !is_in_range) {
    return fail(ErrorCode::invalid_operation, "--trash-since needs a time in UTC, such as 2026-01-31T23:59:59");
  }
  std::erase_if(text, [](unsigned char c) { return std::isdigit(c) == 0; });
  return text;
}

// Restores a subtree of each mount, and prints the paths that it changes or keeps.
class RestoreReport {
 public:
  RestoreReport(Console& console, Instance& instance, const Context& context, const RestoreOptions& options,
                bool accepts_lost_acls)
      : console_(console),
        instance_(instance),
        context_(context),
        options_(options),
        accepts_lost_acls_(accepts_lost_acls),
        paths_(console, Json{{"dry_run", options.dry_run}}, "paths"),
        progress_(console, "restoring") {}

  // Reads the first of `sources`, if there is one.
  void restore(const MountStatus& mount, PathView root, const Mirrors& sources) {
    // The source is opened first, because begin_restore() treats a backup that it cannot reach as that of another
    // primary. Once the source's store has answered, begin_restore() waits for its outages.
    const Result<std::optional<StoredTree>> source = open_source(sources);
    is_source_down_ = !source;
    if (const Result<void> checked = source ? check_acls(mount, root, *source) : Result<void>(); !checked) {
      has_found_backup_ = is_refused_ = true;
      const bool needs_operator = checked.error().code == ErrorCode::invalid_operation;
      const ExitCode code = report_about(console_, kBackupRestore, path_in_tree(mount.path, root), checked.error());
      code_ = first_failure(code_, needs_operator ? ExitCode::negative : code);
      return;
    }
    const Mirrors paused = options_.dry_run ? Mirrors() : mirrors_of_mount(instance_.mirrors(), mount);
    bool is_new_tree = !paused.empty();
    for (const auto& mirror : paused) {
      if (mirror->begin_restore(context_)) is_new_tree = false;
    }
    const Result<void> done =
        source ? restore_mount(mount, root, sources, *source, is_new_tree) : std::unexpected(source.error());
    progress_.clear();
    // A restore of the root also visits mounts that have never had a backup.
    const bool has_no_backup = !done && done.error().code == ErrorCode::not_found && sources.empty();
    if (!has_no_backup) has_found_backup_ = true;
    if (has_no_backup && is_persistent(mount)) {
      report_incomplete(fmt::format(
          "mount {} has no backup to read; restore it another way, or name only the other mounts", mount.path));
    }
    if (!done && !has_no_backup) report_failure(path_in_tree(mount.path, root), done.error());
    for (const auto& mirror : paused) {
      const Result<void> resumed = mirror->end_restore(context_, needs_trash_ || code_ != ExitCode::ok);
      if (resumed) continue;
      is_mirroring_ = false;
      console_.warn(kBackupRestore, fmt::format("{}: {}", subject_of(mirror->status()), resumed.error().message));
      if (sources.empty() || mirror == sources.front()) continue;
      console_.warn(kBackupRestore, fmt::format("only the backup {} was read; to see whether this one is newer, repeat "
                                                "the command with --dry-run --from {}",
                                                sources.front()->status().name, mirror->status().name));
    }
  }

  // Call this after the files of the whole `mount`. Without `sources`, the mount may be a promoted backup.
  void restore_workspace(Session& session, const MountStatus& mount, const Mirrors& sources,
                         const OvWorkspace& workspace, bool replaces_databases) {
    if (is_refused_ || is_source_down_) return;
    const Result<StoredTree> tree =
        sources.empty() ? instance_.stored_tree(mount) : sources.front()->open_backup(context_);
    if (!tree) return report_failure(mount.path, tree.error());
    const DatabaseSource source{.raw = *tree->raw,
                                .keys = tree->is_encrypted ? instance_.keys() : nullptr,
                                .backup = sources.empty() ? "" : sources.front()->options().name};
    const DatabaseRestoreOptions options{replaces_databases, options_.dry_run, options_.trash_since};
    Json& listed = workspace_fields_["databases"] = Json::array();
    code_ = first_failure(code_, restore_databases(session, context_, workspace, source, options, listed));
    workspace_fields_["not_in_backup"] = workspace.outside_backup;
    console_.warn(kBackupRestore, describe_outside_backup(workspace));
  }

  bool is_refused() const { return is_refused_; }

  ExitCode finish(PathView path) {
    if (!has_found_backup_) {
      report_failure(std::string(path.text()), {ErrorCode::not_found, "its mount has no backup, and no trash with it"});
    }
    const auto [restored, overwritten, kept, unrelated] = files_;
    if (kept + unrelated > 0 || is_incomplete_) code_ = first_failure(code_, ExitCode::negative);
    if (restored + overwritten > 0 && !options_.dry_run && instance_.config().is_ov_conf) {
      console_.warn(kBackupRestore,
                    "OpenViking's vectors are not restored; if its search misses these files, reindex them with "
                    "POST /api/v1/content/reindex");
    }
    if (console_.json()) {
      Json fields = {{"restored", restored},
                     {"overwritten", overwritten},
                     {"kept", kept},
                     {"unrelated", unrelated},
                     {"mirroring", is_mirroring_}};
      fields.update(workspace_fields_);
      paths_.finish(fields);
      return code_;
    }
    console_.line(fmt::format("{}{} restored, {} overwritten, {} kept", options_.dry_run ? "dry run: " : "",
                              format_quantity(restored, "file", "files"), overwritten, kept));
    if (unrelated > 0) {
      console_.warn(kBackupRestore,
                    "the unrelated paths were not restored, because this mirror did not write them; "
                    "to restore one, name it or its top directory");
    }
    if (kept > 0 && !options_.overwrite) {
      console_.warn(kBackupRestore, "incomplete: the kept files differ from their copies; --overwrite replaces them");
    }
    return code_;
  }

 private:
  Result<std::optional<StoredTree>> open_source(const Mirrors& sources) const {
    if (sources.empty()) return std::nullopt;
    return sources.front()->open_backup(context_);
  }

  // Errors: invalid_operation if the operator must first confirm the loss of OpenViking's access rules.
  Result<void> check_acls(const MountStatus& mount, PathView root, const std::optional<StoredTree>& source) {
    if (accepts_lost_acls_) return {};
    if (!mount.is_openviking_storage) {
      // A YAML file can name OpenViking's backup too.
      if (!source) return {};
      const Result<Bytes> accounts = source->raw->read(context_, PathView::from_normal("/_system/accounts.json"), 0, 1);
      if (!accounts) return is_absence(accounts.error().code) ? Result<void>() : std::unexpected(accounts.error());
    }
    RAGFS_ASSIGN_OR_RETURN(const StoredTree primary, instance_.stored_tree(mount));
    const RestoreTrees trees{.target = instance_.fs(), .primary = primary, .backup = source};
    auto accounts = accounts_with_acls(context_, trees, root, options_);
    if (!accounts) {
      accounts.error().message += "; this read tells whether OpenViking uses ACLs, and --accept-lost-acls skips it";
      return std::unexpected(accounts.error());
    }
    if (accounts->empty()) return {};
    const std::string problem = describe_lost_acls(*accounts);
    if (!options_.dry_run) return fail(ErrorCode::invalid_operation, "nothing was restored. " + problem);
    console_.warn(kBackupRestore, problem);
    return {};
  }

  Result<void> restore_mount(const MountStatus& mount, PathView root, const Mirrors& sources,
                             const std::optional<StoredTree>& source, bool is_new_tree) {
    TreeLocks locks(instance_);
    RestoreTrees trees{.target = instance_.fs(),
                       .mount = PathView::from_normal(mount.path),
                       .try_lock_tree = std::bind_front(&TreeLocks::try_lock, &locks)};
    RAGFS_ASSIGN_OR_RETURN(trees.primary, instance_.stored_tree(mount));
    if (source) {
      trees.backup = source;
      RAGFS_RETURN_IF_ERROR(check_complete(*sources.front(), *trees.backup->raw, root));
      if (!options_.uses_trash) RAGFS_RETURN_IF_ERROR(warn_of_interrupted_moves(mount, root, *trees.backup->raw));
      if (is_new_tree)
        RAGFS_RETURN_IF_ERROR(restrict_tree(sources.front()->options().primary_host_path, *trees.backup));
      warn_of_other_owner(sources.front()->options().primary_host_path);
      progress_.count(trees.backup->raw, root);
    }
    const ScopedUmask private_umask(kOwnerOnlyMask);  // until the new files get their own modes
    const Result<void> restored = restore_files(context_, trees, root, options_, [&](const RestoredPath& item) {
      print(mount, item);
      progress_.advance(item.copy.is_dir() ? 0 : 1, item.copy.is_dir() ? 0 : item.copy.size);
    });
    return restored ? locks.finish() : restored;
  }

  bool is_persistent(const MountStatus& mount) const {
    const Result<StoredTree> tree = instance_.stored_tree(mount);
    return !tree || !tree->raw->traits().process_local;
  }

  Result<void> check_complete(const Mirror& source, FileSystem& raw, PathView root) {
    RAGFS_ASSIGN_OR_RETURN(const bool is_marked, is_marked_incomplete(context_, raw));
    if (!is_marked) return {};
    if (const Result<FileInfo> copy = raw.stat(context_, root); copy && !copy->is_dir()) return {};
    report_incomplete(subject_of(source.status()) +
                      " has not received all files of its primary; run `ragfs backup verify --repair` there if it "
                      "still exists, or also restore --from another backup");
    return {};
  }

  // OpenViking moves a file by copying it and removing the original. If the primary then loses the new file before the
  // mirror has copied it, the mirror still applies the removal, so the file's only copy is in the trash. That copy
  // looks like the copy of any other removed file, so the user must decide whether to restore it.
  Result<void> warn_of_interrupted_moves(const MountStatus& mount, PathView root, FileSystem& backup) {
    constexpr std::time_t kMarginS = 3'600;  // the hold begins only after a full comparison, which can take long
    RAGFS_ASSIGN_OR_RETURN(const OwnershipRecord record, read_ownership_record(context_, backup));
    if (!record.is_held()) return {};
    const std::tm since = fmt::gmtime(record.header.held_at_ns / 1'000'000'000 - kMarginS);
    const std::string path = root.is_root() ? mount.path : path_in_tree(mount.path, root);
    console_.warn(kBackupRestore,
                  fmt::format("the backup is on hold because its primary has lost files. Files that OpenViking was "
                              "moving during that loss may be only in the trash. To restore them, together with the "
                              "other files that were removed since an hour before the hold, also run `ragfs backup "
                              "restore {} --trash-since {:%FT%R}`",
                              path, since));
    return {};
  }

  void report_incomplete(const std::string& reason) {
    is_incomplete_ = true;
    console_.warn(kBackupRestore, "incomplete: " + reason);
  }

  // A backup keeps no owners. This is no error, because the server may run as this user too.
  void warn_of_other_owner(const std::string& root) {
    struct stat status = {};
    if (::stat(root.c_str(), &status) != 0 || !S_ISDIR(status.st_mode)) return;
    if (status.st_uid == ::geteuid() || status.st_uid == 0) return;
    console_.warn(kBackupRestore, fmt::format("{} belongs to user {}, who may be unable to change the restored files; "
                                              "restore as that user, or change their owner with chown afterwards",
                                              root, status.st_uid));
  }

  // Closes the directory or file `root` to other users, if `backup` may bring private files into it.
  Result<void> restrict_tree(const std::string& root, const StoredTree& backup) {
    RAGFS_ASSIGN_OR_RETURN(const bool was_public, had_public_primary(context_, backup));
    RAGFS_ASSIGN_OR_RETURN(const bool has_data, has_any_data(context_, *backup.raw));
    if (was_public || !has_data) return {};
    if (make_private(root, "")) console_.warn(kBackupRestore, "other users can no longer read " + root);
    const Result<void> checked = check_privacy(root, "");
    if (!checked) console_.warn(kBackupRestore, checked.error().message);
    return {};
  }

  void print(const MountStatus& mount, const RestoredPath& item) {
    if (item.action == RestoreAction::equal) return;
    progress_.clear();
    const std::string path = path_in_tree(mount.path, item.path);
    if (!item.action) return report_failure(path, item.action.error());
    const auto action = static_cast<size_t>(*item.action);
    const bool is_left_out = item.action == RestoreAction::kept || item.action == RestoreAction::unrelated;
    if (!item.copy.is_dir() || is_left_out) ++files_.at(action);
    if (is_left_out && !item.folder.view().is_root() && options_.trash_since) needs_trash_ = true;
    const std::string source = item.folder.view().is_root() ? "backup" : item.folder.text().substr(1);
    if (!console_.json()) {
      return console_.line(fmt::format("{:11}  {} ({})", kRestoreActionNames.at(action), console_.name(path), source));
    }
    Json element = json_with_name("path", path);
    element["action"] = kRestoreActionNames.at(action);
    element["source"] = source;
    paths_.add(std::move(element));
  }

  void report_failure(const std::string& path, const Error& error) {
    code_ = first_failure(code_, report_about(console_, kBackupRestore, path, error));
  }

  Console& console_;
  Instance& instance_;
  const Context& context_;
  const RestoreOptions& options_;
  const bool accepts_lost_acls_;
  JsonListPrinter paths_;
  TreeProgress progress_;
  std::array<uint64_t, 4> files_ = {};  // by RestoreAction
  Json workspace_fields_ = Json::object();
  bool has_found_backup_ = false;
  bool is_source_down_ = false;  // for the last mount
  bool is_refused_ = false;      // by check_acls()
  bool is_incomplete_ = false;   // files may be missing that no backup has
  bool needs_trash_ = false;
  bool is_mirroring_ = true;
  ExitCode code_ = ExitCode::ok;  // of the first error
};

// On a new machine, the directory of a mount is missing. A dry run uses an empty tree in its place.
// Returns the directories that it has created, the innermost first.
std::vector<std::filesystem::path> prepare_missing_directories(Config& config, bool dry_run) {
  std::vector<std::filesystem::path> created;
  for (MountConfig& mount : config.mounts) {
    std::error_code error;  // opening the mount reports it
    if (mount.backups.empty() || mount.local_dir.empty()) continue;
    if (std::filesystem::exists(mount.local_dir, error) || error) continue;
    if (dry_run) {
      mount.type = "memfs";
      mount.local_dir.clear();
      mount.durability.clear();
    } else {
      for (std::filesystem::path dir = mount.local_dir; dir.has_relative_path() && !std::filesystem::exists(dir, error);
           dir = dir.parent_path()) {
        created.push_back(dir);
      }
      std::filesystem::create_directories(mount.local_dir, error);
    }
  }
  return created;
}

// With all servers stopped, no other process takes OpenViking's locks. If this program cannot take them either, it uses
// locks in memory, which leave nothing behind that could block a repeated restore.
void replace_unusable_locks(Config& config) {
  if (is_own_lock_provider(config.pathlock.provider)) return;
  config.pathlock.provider = "memory";
  config.pathlock.refuses_second_writer = true;
}

// A take-over must not report success while the backup has accounts that this workspace lacks.
Result<void> take_over_backup(const Context& context, Mirror& mirror, const OvWorkspace& workspace,
                              const FileSink& on_file) {
  RAGFS_ASSIGN_OR_RETURN(const auto findings, compare_databases(context, mirror, workspace));
  for (const DatabaseFinding& finding : findings) {
    if (finding.refusal.empty() || finding.has_equal_contents) continue;
    return fail(ErrorCode::invalid_operation, "it was not taken over. " + finding.refusal);
  }
  RAGFS_RETURN_IF_ERROR(mirror.take_over(context, on_file));
  return fail_if_refused(update_databases(context, mirror, workspace, Authority::taking_over));
}

bool is_account_name(const std::string& name) {
  const Result<Path> path = Path::parse("/" + name);
  return path && path->view().depth() == 1 && path->view().name() == name && !is_internal_name(name);
}

// Returns the number of erased entries: the account's directory in each folder, and each old database that names it.
Result<size_t> erase_account_from_trash(const Context& context, const DatabaseSource& source,
                                        const std::string& account) {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<Path> folders, list_trash_folders(context, source.raw));
  std::vector<Path> candidates;
  for (const Path& folder : folders) {
    RAGFS_ASSIGN_OR_RETURN(candidates.emplace_back(), Path::join(folder, account));
  }
  const auto found = source.raw.stat_many(context, std::vector<PathView>(candidates.begin(), candidates.end()));
  RAGFS_ASSIGN_OR_RETURN(std::vector<Path> paths, find_trashed_databases(context, source, folders, account));
  for (size_t i = 0; i < candidates.size(); ++i) {
    if (!found[i] && !is_absence(found[i].error().code)) return std::unexpected(found[i].error());
    if (found[i]) paths.push_back(candidates[i]);
  }
  RAGFS_RETURN_IF_ERROR(erase_from_trash(context, source.raw, paths));
  return paths.size();
}

Result<size_t> erase_trash(const Context& context, const StoredTree& tree, const KeyRing* keys,
                           const EmptyTrashOptions& options) {
  if (!options.account) return expire_trash(context, *tree.raw, /*retention_days=*/0);
  return erase_account_from_trash(context, {.raw = *tree.raw, .keys = keys}, *options.account);
}

// The copies of an account that is still in the backup reach the trash only later.
void warn_of_current_copies(Console& console, const Context& context, Mirror& mirror, const std::string& account) {
  const Result<StoredTree> backup = mirror.open_backup(context);
  if (!backup || !backup->raw->exists(context, *Path::join(PathView(), account)).value_or(false)) return;
  console.warn(kEmptyTrash, fmt::format("{} still has the account's current files; if you have deleted the account, "
                                        "run `ragfs backup verify --repair`, and repeat this command",
                                        subject_of(mirror.status())));
}

// Both return the number of days whose trash they have erased, or else the result of erase_account_from_trash().
Result<size_t> empty_trash_of(const Context& context, Mirror& mirror, const EmptyTrashOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(const StoredTree backup, mirror.open_backup(context));
  RAGFS_ASSIGN_OR_RETURN(const OwnershipRecord record, read_ownership_record(context, *backup.raw));
  if (!options.force || record.header.role != BackupRole::backup) {
    RAGFS_RETURN_IF_ERROR(mirror.check(context, OnOutage::wait));
  }
  return erase_trash(context, backup, mirror.options().keys.get(), options);
}

Result<size_t> empty_trash_of(const Context& context, const Instance& instance, const MountStatus& mount,
                              const EmptyTrashOptions& options) {
  RAGFS_ASSIGN_OR_RETURN(const StoredTree primary, instance.stored_tree(mount));
  RAGFS_ASSIGN_OR_RETURN(const OwnershipRecord record, read_ownership_record(context, *primary.raw));
  if (record.is_held() && !options.force) {
    return fail(ErrorCode::invalid_operation, describe_hold(record.header.lost_files));
  }
  return erase_trash(context, primary, primary.is_encrypted ? instance.keys() : nullptr, options);
}

}  // namespace

ExitCode run_backup_verify(Session& session, const BackupVerifyOptions& options) {
  const auto verify = [&](Instance& instance, const Context& context, const OvWorkspace& workspace) {
    const StopSignals signals;
    const Mirrors mirrors = mirrors_named(instance, options.name);
    if (mirrors.empty()) return report_no_backup(session, kBackupVerify, options.name);
    BackupReport report(session.console(), context, workspace, options);
    for (const auto& mirror : mirrors) report.verify(*mirror);
    return report.finish();
  };
  return with_workspace(session, kBackupVerify, /*servers_are_stopped=*/false, verify);
}

ExitCode run_backup_restore(Session& session, const BackupRestoreOptions& options) {
  RestoreOptions restore{.overwrite = options.overwrite, .dry_run = options.dry_run, .uses_trash = !options.no_trash};
  if (options.trash_since) {
    const Result<std::string> time = parse_restore_time(*options.trash_since);
    if (!time) return session.console().report(kBackupRestore, time.error());
    restore.trash_since = *time;
  }
  std::vector<std::filesystem::path> created;
  const Result<Instance*> opened = session.instance([&](Config& config) {
    if (session.in_shell()) return;
    created = prepare_missing_directories(config, options.dry_run);
    if (options.servers_are_stopped) replace_unusable_locks(config);
  });
  if (!opened) return session.console().report(kBackupRestore, opened.error());
  wait_for_killed_run(session, **opened);
  const Result<Path> parsed = Path::parse(options.path);
  if (!parsed) return session.console().report(kBackupRestore, parsed.error());
  const PathView path = *parsed;
  const auto restore_all = [&](Instance& instance, const Context& ctx, const OvWorkspace& workspace) {
    const StopSignals signals;
    const bool has_databases =
        instance.config().is_ov_conf && PathView::from_normal(instance.config().mounts.at(0).path).is_within(path);
    if (options.replaces_databases && !has_databases) {
      return session.console().report(kBackupRestore, ErrorCode::invalid_argument,
                                      "--replace-databases needs an ov.conf and the path /");
    }
    const Mirrors sources = mirrors_named(instance, options.name);
    if (options.name && sources.empty()) return report_no_backup(session, kBackupRestore, options.name);
    const Result<void> may_write = options.dry_run ? Result<void>() : instance.acquire_writer_locks(path, ctx.deadline);
    if (!may_write) return session.console().report(kBackupRestore, may_write.error());
    const Result<Mount> container = instance.table().mount_of(path);
    RestoreReport report(session.console(), instance, ctx, restore, options.accepts_lost_acls);
    for (const MountStatus& mount : mounts_with_files(instance)) {
      const PathView mount_path = PathView::from_normal(mount.path);
      if (mount_path.is_within(path)) {
        const Mirrors of_mount = mirrors_of_mount(sources, mount);
        report.restore(mount, PathView(), of_mount);
        if (has_databases) report.restore_workspace(session, mount, of_mount, workspace, options.replaces_databases);
      } else if (container && container->path.view() == mount_path) {
        report.restore(mount, path.relative_to(mount_path), mirrors_of_mount(sources, mount));
      }
    }
    for (const std::filesystem::path& dir : created) {
      if (report.is_refused()) (void)::rmdir(dir.c_str());  // fails if another mount was restored into it
    }
    return report.finish(path);
  };
  return with_workspace(session, kBackupRestore, options.servers_are_stopped, restore_all);
}

ExitCode run_backup_take_over(Session& session, const TakeOverOptions& options) {
  const auto take_over = [&](Instance& instance, const Context& context, const OvWorkspace& workspace) {
    const StopSignals signals;
    Console& console = session.console();
    const Mirrors mirrors = mirrors_named(instance, options.name);
    if (mirrors.empty()) return report_no_backup(session, kTakeOver, options.name);
    ExitCode code = ExitCode::ok;
    Json taken = Json::array();
    for (const auto& mirror : mirrors) {
      const BackupStatus backup = mirror->status();
      TreeProgress progress(console, "comparing " + subject_of(backup));
      progress.count(mirror->primary_files(), PathView());
      const Result<void> done =
          take_over_backup(context, *mirror, workspace, [&](uint64_t size) { progress.advance(1, size); });
      progress.clear();
      if (!done) {
        code = first_failure(code, report_backup_error(console, kTakeOver, backup, done.error()));
        continue;
      }
      taken.push_back({{"mount", backup.mount}, {"name", backup.name}});
      if (!console.json()) console.line(console.name(subject_of(backup)) + ": belongs to this primary");
    }
    if (console.json()) console.line(Json{{"taken_over", taken}}.dump());
    return code;
  };
  return with_workspace(session, kTakeOver, options.servers_are_stopped, take_over);
}

ExitCode run_backup_empty_trash(Session& session, const EmptyTrashOptions& options) {
  if (options.account && !is_account_name(*options.account)) {
    return session.console().report(kEmptyTrash, ErrorCode::invalid_argument,
                                    "--account needs the name of one directory below a mount, such as acme");
  }
  return with_instance(session, kEmptyTrash, [&](Instance& instance, const Context& context) {
    Console& console = session.console();
    const Mirrors mirrors = mirrors_named(instance, options.name);
    if (options.name && mirrors.empty()) return report_no_backup(session, kEmptyTrash, options.name);
    ExitCode code = ExitCode::ok;
    size_t count = 0;
    const auto add = [&](const std::string& subject, const Result<size_t>& erased) {
      count += erased.value_or(0);
      if (!erased) code = first_failure(code, report_about(console, kEmptyTrash, subject, erased.error()));
    };
    for (const auto& mirror : mirrors) {
      add(subject_of(mirror->status()), empty_trash_of(context, *mirror, options));
      if (options.account) warn_of_current_copies(console, context, *mirror, *options.account);
    }
    if (!options.name && code == ExitCode::ok) {
      for (const MountStatus& mount : mounts_with_files(instance)) {
        add(mount.path, empty_trash_of(context, instance, mount, options));
      }
    }
    if (code != ExitCode::ok) return code;
    if (console.json()) {
      console.line(Json{{options.account ? "erased_entries" : "erased_days", count}}.dump());
    } else if (options.account) {
      console.line(fmt::format("erased {} of {} from the trash", format_quantity(count, "entry", "entries"),
                               console.name(*options.account)));
    } else {
      console.line("erased the trash of " + format_quantity(count, "day", "days"));
    }
    return code;
  });
}

}  // namespace ragfs::cli
