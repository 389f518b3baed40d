#include "ragfs/cli/commands/backup_databases.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/time_text.h"
#include "ragfs/cli/admin/admin_target.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/mirror/trash.h"
#include "ragfs/runtime/databases/database_backup.h"

namespace ragfs::cli {
namespace {

constexpr std::string_view kRestoreDatabases = "backup restore";

// A server with an embedded vector index holds this lock, whichever module it uses and whichever user runs it.
bool is_workspace_locked(const std::string& directory) {
  const OwnedFd fd(PosixFiles::system(), ::open((directory + "/.openviking.lock").c_str(), O_RDONLY | O_CLOEXEC));
  return fd && ::flock(fd.get(), LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
}

std::string_view difference_of(const DatabaseComparison& comparison, DatabaseStanding standing) {
  if (!comparison.stored.damage.empty()) return "damaged";
  if (standing == DatabaseStanding::equal || standing == DatabaseStanding::twin) return "";
  if (!comparison.stored.bytes) return "missing";
  return standing == DatabaseStanding::missing ? "surplus" : "different";
}

std::string format_copy_age(int64_t seconds) {
  constexpr int64_t kMinute = 60;
  constexpr int64_t kHour = 60 * kMinute;
  constexpr int64_t kDay = 24 * kHour;
  if (seconds < 2 * kMinute) return fmt::format("{} s", seconds);
  if (seconds < 2 * kHour) return fmt::format("{} minutes", seconds / kMinute);
  return seconds < 2 * kDay ? fmt::format("{} hours", seconds / kHour) : fmt::format("{} days", seconds / kDay);
}

// Returns those of the trash's `folders` that have a copy of the database `name`, in their order.
Result<std::vector<Path>> folders_with_database(const Context& ctx, FileSystem& raw, const std::vector<Path>& folders,
                                                std::string_view name) {
  std::vector<Path> paths;
  for (const Path& folder : folders) paths.push_back(database_copy_path(name, folder));
  const std::vector<Result<FileInfo>> copies = raw.stat_many(ctx, std::vector<PathView>(paths.begin(), paths.end()));
  std::vector<Path> found;
  for (size_t i = 0; i < folders.size(); ++i) {
    if (!copies[i] && !is_absence(copies[i].error().code)) return std::unexpected(copies[i].error());
    if (copies[i]) found.push_back(folders[i]);
  }
  return found;
}

class DatabaseRestorer {
 public:
  DatabaseRestorer(Session& session, const Context& ctx, const OvWorkspace& workspace, const DatabaseSource& source,
                   const DatabaseRestoreOptions& options, Json& listed)
      : session_(session), ctx_(ctx), workspace_(workspace), source_(source), options_(options), listed_(listed) {}

  // Errors: invalid_operation if the restore is incomplete until the operator acts; those of the storage and the disk.
  Result<void> restore(const OvDatabase& database) {
    const DatabaseFile file(database.file, sql_runner_in_process());
    RAGFS_ASSIGN_OR_RETURN(const Path folder, choose_folder(database.name));
    DatabaseComparison comparison;
    RAGFS_ASSIGN_OR_RETURN(comparison.stored, read_stored_database(ctx_, source_.raw, source_.keys,
                                                                   database_copy_path(database.name, folder)));
    RAGFS_ASSIGN_OR_RETURN(comparison.snapshot, file.take_snapshot(ctx_, /*turn=*/nullptr));
    const DatabaseStanding standing = comparison.standing(source_.backup);
    if (!comparison.stored.copy) return explain_lack_of_copy(database, comparison);

    const DatabaseCopy& copy = *comparison.stored.copy;
    const DatabaseMark mark{.backup = source_.backup, .copy_id = copy.copy_id, .generation = copy.generation};
    if (standing == DatabaseStanding::equal || (standing == DatabaseStanding::changed && !options_.replaces)) return {};
    if (standing == DatabaseStanding::twin) {
      return options_.dry_run ? Result<void>() : file.run(ctx_, sql_to_set_mark(mark));
    }
    if (standing != DatabaseStanding::missing && !options_.replaces) {
      print("kept", file, folder, copy, "");
      return fail(ErrorCode::invalid_operation,
                  "incomplete: " + describe_refusal(database.name, comparison, source_.backup));
    }
    std::string old_file;
    if (!options_.dry_run) {
      RAGFS_RETURN_IF_ERROR(check_no_server_runs(session_, workspace_));
      RAGFS_ASSIGN_OR_RETURN(old_file, file.install(ctx_, copy.image, mark));
    }
    print(standing == DatabaseStanding::missing ? "restored" : "overwritten", file, folder, copy, old_file);
    if (!folder.view().is_root() && !options_.dry_run) {
      session_.console().warn(kRestoreDatabases, database.name +
                                                     " is now older than the backup's current copy; accept "
                                                     "it with `ragfs backup verify --repair --force`");
    }
    return {};
  }

  // A copy that ov.conf has no place for is no error, because the accounts may have moved to a database server.
  Result<void> warn_of_unused_copy(std::string_view name) {
    if (std::ranges::find(workspace_.databases, name, &OvDatabase::name) != workspace_.databases.end()) return {};
    RAGFS_ASSIGN_OR_RETURN(const bool has_copy, source_.raw.exists(ctx_, database_copy_path(name)));
    if (!has_copy) return {};
    session_.console().warn(kRestoreDatabases, fmt::format("the backup's copy of {} is not restored, because "
                                                           "storage.meta_store.provider is not sqlite",
                                                           name));
    return {};
  }

 private:
  Result<Path> choose_folder(std::string_view name) const {
    if (!options_.replaces || !options_.trash_since) return Path();
    RAGFS_ASSIGN_OR_RETURN(std::vector<Path> folders, list_trash_folders(ctx_, source_.raw));
    std::erase_if(folders, [&](const Path& folder) {
      std::string digits = folder.text();
      std::erase_if(digits, [](char c) { return c < '0' || c > '9'; });
      return digits < *options_.trash_since;
    });
    RAGFS_ASSIGN_OR_RETURN(folders, folders_with_database(ctx_, source_.raw, folders, name));
    return folders.empty() ? Path() : folders.front();
  }

  Result<void> explain_lack_of_copy(const OvDatabase& database, const DatabaseComparison& comparison) const {
    const DatabaseStanding standing = comparison.standing(source_.backup);
    const bool is_usable = standing == DatabaseStanding::uncopied || standing == DatabaseStanding::damaged_copy;
    if ((is_usable && !options_.replaces) || standing == DatabaseStanding::uncopied) return {};
    if (standing == DatabaseStanding::unused && !database.is_required) return {};
    const std::string problem =
        comparison.stored.bytes ? "its copy " + comparison.stored.damage : "the backup has no copy of it";
    return fail(
        ErrorCode::invalid_operation,
        fmt::format("incomplete: {}; try --from another backup, or --replace-databases with --trash-since", problem));
  }

  void print(std::string_view action, const DatabaseFile& file, const Path& folder, const DatabaseCopy& copy,
             const std::string& old_file) {
    Console& console = session_.console();
    const std::string source = folder.view().is_root() ? "backup" : folder.text().substr(1);
    const std::string time = format_rfc3339(copy.copied_at_ns, TimeFraction::never);
    const int64_t age_secs = std::max<int64_t>(0, Clock::system().wall_ns() - copy.copied_at_ns) / kNsPerSec;
    if (!console.json()) {
      console.line(fmt::format("{:11}  {} ({}; copied at {}, {} ago{})", action, console.name(file.path()), source,
                               time, format_copy_age(age_secs),
                               old_file.empty() ? "" : "; the old files are " + console.name(old_file) + "*"));
      return;
    }
    Json element = json_with_name("path", file.path());
    element["action"] = action;
    element["source"] = source;
    element["copied_at"] = time;
    element["age_seconds"] = age_secs;
    if (!old_file.empty()) add_name(element, "old_file", old_file);
    listed_.push_back(std::move(element));
  }

  Session& session_;
  const Context& ctx_;
  const OvWorkspace& workspace_;
  const DatabaseSource& source_;
  const DatabaseRestoreOptions& options_;
  Json& listed_;
};

}  // namespace

std::string describe_outside_backup(const OvWorkspace& workspace) {
  return fmt::format("the backup does not hold: {}", fmt::join(workspace.outside_backup, "; "));
}

Result<void> check_no_server_runs(Session& session, const OvWorkspace& workspace) {
  const auto refuse = [](const std::string& sign) {
    return fail(ErrorCode::invalid_operation, sign + "; stop all servers, and repeat the command");
  };
  RAGFS_ASSIGN_OR_RETURN(const std::vector<AdminTarget> targets, TargetFinder(session).find());
  for (const AdminTarget& target : targets) {
    if (target.is_local_process()) return refuse(target.label() + " still serves these files");
  }
  // The remaining signs also reveal a server of another user, in a container, or with OpenViking's own module.
  if (workspace.directory.empty()) return {};
  if (is_workspace_locked(workspace.directory)) return refuse("a server still uses " + workspace.directory);
  std::vector<std::string> files = {workspace.directory + "/_system/pathlock/pathlock.db"};
  for (const OvDatabase& database : workspace.databases) files.push_back(database.file);
  for (const std::string& file : files) {
    if (DatabaseFile(file, sql_runner_in_process()).is_open_elsewhere()) return refuse("a process still uses " + file);
  }
  return {};
}

Result<std::vector<DatabaseFinding>> compare_databases(const Context& ctx, Mirror& mirror,
                                                       const OvWorkspace& workspace) {
  std::vector<DatabaseFinding> findings;
  if (!mirror.options().is_persistent) return findings;
  for (const OvDatabase& database : workspace.databases) {
    RAGFS_ASSIGN_OR_RETURN(const auto comparison,
                           DatabaseBackup(mirror, database, sql_runner_in_process()).compare(ctx));
    const DatabaseStanding standing = comparison.standing(mirror.options().name);
    if (standing == DatabaseStanding::unused) continue;
    findings.push_back(
        {.file = database.file,
         .difference = difference_of(comparison, standing),
         .refusal = describe_refusal(database.file, comparison, mirror.options().name),
         .has_equal_contents = standing == DatabaseStanding::equal || standing == DatabaseStanding::twin});
  }
  return findings;
}

Result<std::string> update_databases(const Context& ctx, Mirror& mirror, const OvWorkspace& workspace,
                                     Authority authority) {
  std::string first_refusal;
  if (!mirror.options().is_persistent) return first_refusal;
  for (const OvDatabase& database : workspace.databases) {
    RAGFS_ASSIGN_OR_RETURN(std::string refusal,
                           DatabaseBackup(mirror, database, sql_runner_in_process()).update(ctx, authority));
    if (first_refusal.empty()) first_refusal = std::move(refusal);
  }
  return first_refusal;
}

ExitCode restore_databases(Session& session, const Context& ctx, const OvWorkspace& workspace,
                           const DatabaseSource& source, const DatabaseRestoreOptions& options, Json& listed) {
  ExitCode code = ExitCode::ok;
  const auto report = [&](std::string_view subject, Result<void> done) {
    if (done) return;
    done.error().message.insert(0, fmt::format("{}: ", subject));
    const ExitCode failure = session.console().report(kRestoreDatabases, done.error(), /*hint=*/"");
    code = first_failure(code, done.error().code == ErrorCode::invalid_operation ? ExitCode::negative : failure);
  };
  DatabaseRestorer restorer(session, ctx, workspace, source, options, listed);
  for (const OvDatabase& database : workspace.databases) report(database.file, restorer.restore(database));
  for (const std::string_view name : kOvDatabaseNames) report(name, restorer.warn_of_unused_copy(name));
  return code;
}

Result<std::vector<Path>> find_trashed_databases(const Context& ctx, const DatabaseSource& source,
                                                 const std::vector<Path>& folders, std::string_view account) {
  std::vector<Path> found;
  for (const std::string_view name : kOvDatabaseNames) {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<Path> with_copy, folders_with_database(ctx, source.raw, folders, name));
    for (const Path& folder : with_copy) {
      const Path path = database_copy_path(name, folder);
      RAGFS_ASSIGN_OR_RETURN(const StoredDatabase stored, read_stored_database(ctx, source.raw, source.keys, path));
      if (!stored.copy || stored.copy->image.bytes.contains(account)) found.push_back(path);
    }
  }
  return found;
}

}  // namespace ragfs::cli
