// The `locks` command. It reads the lock files or Redis, and asks the local processes which of those locks they hold.
// If OpenViking's bundled module manages the locks, the processes report only its counts and its recent conflicts.
// The command opens no Instance, which would write to the storage and would need the encryption key.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/admin/admin_command.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/options/viking_uri.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/locks/manager/local_lock_storage.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/path_locks.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/lock_advice.h"
#include "ragfs/runtime/setup/storage_profile.h"
#include "ragfs/runtime/tree/openviking_locks.h"

namespace ragfs::cli {
namespace {

struct LockRow {
  ListedLock lock;
  int64_t pid = 0;  // of the holder, if it is a local process

  // A lower bound, because a token shows only its last renewal, and a handoff starts a new lock set.
  int64_t age_ms() const { return std::max(lock.held_ms.value_or(0), lock.since_renewal_ms.value_or(0)); }
  std::string_view kind() const { return lock.tree ? "tree" : "exact"; }
  std::string_view state() const { return lock.is_stale ? "stale" : "held"; }
};

// Has one row for each path and owner, although a lock may have two files and belong to several lock sets.
class LockRows {
 public:
  using Rows = std::map<std::pair<std::string, std::string>, LockRow>;

  // Add the locks of the processes first, because they reveal the names that lock files have simplified.
  void add_held(const ListedLock& lock, std::string_view path_in_process, int64_t pid) {
    paths_by_sidecar_[name_of(sidecar_lock_path(path_in_process))] = lock.path;
    const auto [at, is_new] = rows_.try_emplace({lock.path, lock.owner}, LockRow{lock, pid});
    LockRow& row = at->second;
    if (!is_new) row.lock.holders.insert(row.lock.holders.end(), lock.holders.begin(), lock.holders.end());
    row.lock.tree = row.lock.tree || lock.tree;
    row.lock.held_ms = std::max(row.lock.held_ms, lock.held_ms);
  }

  void add_stored(ListedLock lock) {
    if (const auto known = paths_by_sidecar_.find(name_of(lock.file)); known != paths_by_sidecar_.end()) {
      lock.path = known->second;
      lock.is_path_exact = true;
    }
    LockRow& row = rows_[{lock.is_path_exact ? lock.path : lock.file, lock.owner}];
    lock.held_ms = row.lock.held_ms;
    row.lock = std::move(lock);
  }

  const Rows& rows() const { return rows_; }

 private:
  static std::string name_of(const std::string& file) { return file.substr(file.rfind('/') + 1); }

  Rows rows_;
  std::map<std::string, std::string> paths_by_sidecar_;  // the name of a sidecar includes a hash of the whole path
};

// What one process reports about the locks that OpenViking's bundled module manages.
struct BorrowedReport {
  Json json;
  std::vector<std::string> lines;
};

// Throws Json::exception if `report` is malformed.
BorrowedReport borrowed_report(const Console& console, const AdminTarget& target, Json report) {
  const auto count = [&](const char* name) { return format_count(report.at(name).get<uint64_t>()); };
  const auto name = [&](const Json& text) { return console.name(text.get<std::string>()); };
  std::vector<std::string> lines = {fmt::format(
      "{}: {} held, {} waiting now, {} refused, {} stale removed{}", target.label(), count("active"), count("waiting"),
      count("refused"), count("stale_removed"), report.contains("server") ? "; in " + name(report.at("server")) : "")};
  // A request that waits has a conflict at each of its attempts, so equal conflicts share a line.
  std::vector<std::pair<std::string, size_t>> conflicts;
  for (const Json& conflict : report.at("conflicts")) {
    const std::string text = fmt::format("with the {} lock of {} on {}", name(conflict.at("kind")),
                                         name(conflict.at("owner")), name(conflict.at("lock_path")));
    const auto known = std::ranges::find(conflicts, text, &std::pair<std::string, size_t>::first);
    ++(known == conflicts.end() ? conflicts.emplace_back(text, 0) : *known).second;
  }
  for (const auto& [text, times] : conflicts) {
    lines.push_back(fmt::format("  {} {}", format_quantity(times, "past conflict", "past conflicts"), text));
  }
  target.add_process_to(report);
  return {std::move(report), std::move(lines)};
}

Result<void> add_locks_of(Session& session, const AdminTarget& target, PathView path, LockRows& rows,
                          std::vector<BorrowedReport>& borrowed) try {
  RAGFS_ASSIGN_OR_RETURN(const Json reply, target.call("locks", Json::object(), session.context().deadline));
  if (reply.contains("borrowed")) borrowed.push_back(borrowed_report(session.console(), target, reply.at("borrowed")));
  for (const Json& item : reply.at("locks")) {
    const Result<Path> remote = Path::parse(item.at("path").get<std::string>());
    const std::optional<Path> own = remote ? target.paths.from_remote(*remote) : std::nullopt;
    if (!own) continue;
    const ListedLock lock{.path = own->text(),
                          .tree = item.at("tree").get<bool>(),
                          .owner = item.at("owner").get<std::string>(),
                          .holders = item.value("holders", std::vector<std::string>()),
                          .held_ms = item.at("held_ms").get<int64_t>()};
    if (lock.concerns(path)) rows.add_held(lock, remote->text(), target.pid);
  }
  return {};
} catch (const Json::exception& error) {
  return std::unexpected(unexpected_result(error));
}

// Returns the backends of the mounts that can have lock files.
Result<std::shared_ptr<MountTable>> open_lock_storage(const Config& config) {
  auto table = std::make_shared<MountTable>();
  for (MountConfig mount : config.mounts) {
    if (!may_be_shared(mount) || !has_persistent_files(mount)) continue;
    RAGFS_RETURN_IF_ERROR(resolve_null_prefix(mount));
    RAGFS_ASSIGN_OR_RETURN(const std::shared_ptr<Backend> backend, open_backend(mount, config.cache));
    const LocalRoot* const root = backend->services().local_root;
    const std::shared_ptr<FileSystem> files =
        root == nullptr ? std::make_shared<BackendFileSystem>(backend)
                        : std::make_shared<LocalLockStorage>(backend, root->fd(), [root] { return root->changes(); });
    RAGFS_ASSIGN_OR_RETURN(const Path path, Path::parse(mount.path));
    RAGFS_RETURN_IF_ERROR(table->mount(path, files));
  }
  return table;
}

Result<std::unique_ptr<LockStore>> open_lock_store(const Config& config) {
  std::shared_ptr<MountTable> storage;
  std::shared_ptr<redis::RedisClient> redis;
  if (config.pathlock.provider == "cache") {
    RAGFS_ASSIGN_OR_RETURN(redis, open_lock_redis_client(config));
  } else {
    RAGFS_ASSIGN_OR_RETURN(storage, open_lock_storage(config));
  }
  return path_locks_config(config, storage, storage, redis).make_store();
}

Result<std::vector<ListedLock>> stored_locks(Session& session, const Config& config, PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const std::unique_ptr<LockStore> store, open_lock_store(config));
  const StopSignals signals;  // so that the progress line is erased
  Progress progress(session.console(), "searching", /*total=*/0);
  return store->list(session.context(), path, [&] { progress.advance(1, /*bytes=*/0); });
}

// Adds the lock files of OpenViking's storage if that contains `path`, or a mount below it. Returns whether it does.
// The names of those files depend on the locked path, so the storage is mounted where OpenViking has it.
Result<bool> add_openviking_locks(Session& session, const Config& config, PathView path, LockRows& rows) {
  bool is_found = false;
  for (const MountConfig& mount : config.mounts) {
    RAGFS_ASSIGN_OR_RETURN(const Path root, Path::parse(mount.path));
    const PathView top = root.view().is_within(path) ? root.view() : path;
    const auto finder = top.is_within(root) ? OpenVikingFinder::of(mount, config) : nullptr;
    if (finder == nullptr) continue;
    const PathLockRequest request{top, PathLockKind::subtree};
    RAGFS_ASSIGN_OR_RETURN(const auto storages, finder->find(session.context(), {&request, 1}));
    if (storages.front().empty()) continue;
    const OpenVikingStorage* const storage = &storages.front().front();
    is_found = true;
    Config theirs = config;
    theirs.pathlock.provider = "filesystem";
    theirs.mounts = {finder->mount_of(*storage)};
    RAGFS_ASSIGN_OR_RETURN(const Path their_top, Path::concat(storage->foreign_root, top.relative_to(storage->root)));
    RAGFS_ASSIGN_OR_RETURN(auto locks, stored_locks(session, theirs, their_top));
    for (ListedLock& lock : locks) {
      for (std::string* name : {&lock.path, &lock.file}) {
        const PathView stored = PathView::from_normal(*name);
        if (stored.is_within(storage->foreign_root)) {
          RAGFS_ASSIGN_OR_RETURN(const Path own,
                                 Path::concat(storage->root, stored.relative_to(storage->foreign_root)));
          *name = own.text();
        } else if (name == &lock.path) {
          *name = storage->root.text();  // a tree lock above the mount covers all of it
        }
      }
      rows.add_stored(std::move(lock));
    }
  }
  return is_found;
}

// Returns whether any locks of `path` are kept outside the memory of a process.
Result<bool> add_stored_locks(Session& session, const Config& config, PathView path, LockRows& rows) {
  if (takes_openviking_locks(config)) {
    RAGFS_ASSIGN_OR_RETURN(const bool is_found, add_openviking_locks(session, config, path, rows));
    if (is_found) return true;
  }
  if (config.pathlock.provider == "memory") return false;
  RAGFS_ASSIGN_OR_RETURN(auto locks, stored_locks(session, config, path));
  for (ListedLock& lock : locks) rows.add_stored(std::move(lock));
  return true;
}

// Names the table or the keys in which OpenViking's bundled module records the holders. Returns "" for lock files.
std::string describe_borrowed_holders(const PathLockConfig& pathlock) {
  const std::string& provider = pathlock.provider;
  if (provider == "filesystem") return "";
  if (provider == "memory") return "OpenViking keeps its path locks in memory, and does not report their holders";
  std::string place = "only its own module can list the holders";
  if (provider == "cache") {
    place = fmt::format("the holders are in the hashes {{{}}}:ov:pathlock:*:tokens", pathlock.service_name);
  } else if (provider == "sqlite") {
    place =
        "the holders are in the table pathlock_tokens of the file pathlock.sqlite_path, which by default is "
        "_system/pathlock/pathlock.db in the workspace";
  } else if (provider == "postgres") {
    place =
        "the holders are in the table public.ov_pathlock_tokens of the database that pathlock.postgres_dsn_env names";
  }
  return fmt::format("OpenViking keeps its path locks in {}; {}", provider == "cache" ? "Redis" : provider, place);
}

// Returns which locks the command cannot see, or "".
std::string describe_unseen_locks(Session& session, const Config& config, size_t processes) {
  const std::string asked = session.in_shell() ? "this shell" : format_quantity(processes, "process", "processes");
  if (!session.options().root.empty()) {
    return fmt::format(
        "these are the lock files, and the locks of {} of this user on this host; --config also finds "
        "locks in Redis",
        asked);
  }
  if (config.pathlock.provider != "memory") return "";
  return fmt::format(
      "path locks are only in the memory of each process; asked {} of this user on this host, which "
      "cannot show the brief locks of single writes{}",
      asked, config.is_ov_conf ? "" : "; OpenViking's lock files are listed only for a path in its storage");
}

Json lock_json(const LockRow& row) {
  Json item = json_with_name("path", row.lock.path);
  item["is_path_exact"] = row.lock.is_path_exact;
  item["kind"] = row.kind();
  item["state"] = row.state();
  item["owner"] = row.lock.owner;
  if (!row.lock.holders.empty()) item["holders"] = row.lock.holders;
  item["age_ms"] = row.age_ms();
  if (row.lock.since_renewal_ms) item["since_renewal_ms"] = *row.lock.since_renewal_ms;
  if (row.pid != 0) item["pid"] = row.pid;
  if (!row.lock.file.empty()) add_name(item, "file", row.lock.file);
  return item;
}

void print_lock_table(Console& console, const LockRows& rows) {
  const auto print = [&](auto... columns) {
    console.line(fmt::format("{:5}  {:5}  {:>9}  {:>7}  {:36}  {}", columns...));
  };
  print("KIND", "STATE", "AGE", "PROCESS", "OWNER", "PATH");
  for (const auto& [key, row] : rows.rows()) {
    print(row.kind(), row.state(), fmt::format("{}{} s", row.lock.held_ms ? "" : ">= ", row.age_ms() / 1000),
          row.pid == 0 ? "-" : std::to_string(row.pid), row.lock.owner.empty() ? "-" : console.name(row.lock.owner),
          console.name(row.lock.path) + (row.lock.is_path_exact ? "" : " (name simplified)"));
    for (const std::string& holder : row.lock.holders)
      console.line(fmt::format("{:>32}  {}", "holder", console.name(holder)));
  }
}

struct LockListing {
  LockRows rows;
  std::vector<BorrowedReport> borrowed;
  bool lacks_holders = false;  // only OpenViking's bundled module knows them, so `rows` is empty
  std::string note;
};

void print_lock_listing(Console& console, const Path& path, const std::string& provider, const LockListing& listing) {
  const LockRows::Rows& rows = listing.rows.rows();
  if (console.json()) {
    Json json = json_with_name("path", path.text());
    json["provider"] = provider;
    json["note"] = listing.note;
    // An empty list would say that no lock is held.
    json["locks"] = listing.lacks_holders ? Json() : Json::array();
    for (const auto& [key, row] : rows) json["locks"].push_back(lock_json(row));
    for (const BorrowedReport& report : listing.borrowed) json["borrowed"].push_back(report.json);
    return console.print_json(std::move(json));
  }
  if (rows.empty() && !listing.lacks_holders) console.line("found no lock that affects " + console.name(path.text()));
  if (!rows.empty()) print_lock_table(console, listing.rows);
  for (const BorrowedReport& report : listing.borrowed) {
    for (const std::string& line : report.lines) console.line(line);
  }
  if (!listing.note.empty()) console.line(console.styled(Style::dim, listing.note));
}

}  // namespace

ExitCode run_locks(Session& session, const std::string& raw_path) {
  Console& console = session.console();
  const Result<Path> path = Path::parse(raw_path);
  if (!path) return console.report("locks", path.error());
  Result<Config> config = session.load();
  if (!config) return console.report("locks", config.error());
  const auto overlaps = [&](const MountConfig& mount) {
    const Result<Path> root = Path::parse(mount.path);
    return root && (path->view().is_within(*root) || root->view().is_within(*path));
  };
  if (std::ranges::none_of(config->mounts, overlaps)) {
    return console.report("locks", ErrorCode::mount_point_not_found, path->text() + " is not in any mount");
  }
  // --root does not say where the locks are, and OpenViking's default is lock files.
  if (!session.options().root.empty()) config->pathlock.provider = "filesystem";
  const bool is_in_database = !check_locks_are_visible(config->pathlock);
  const bool is_in_memory = config->pathlock.provider == "memory";
  const Result<std::vector<AdminTarget>> targets = TargetFinder(session).find();
  if (!targets) return console.report("locks", targets.error());

  LockListing listing;
  ExitCode code = ExitCode::ok;
  for (const AdminTarget& target : *targets) {
    const Result<void> added = add_locks_of(session, target, *path, listing.rows, listing.borrowed);
    if (added) continue;
    if (is_in_database || is_in_memory) {
      code = first_failure(code, console.report("locks", target.labelled(added.error()), ""));
    } else {
      console.warn("locks", target.labelled(added.error()).message);
    }
  }
  if (is_in_database && listing.borrowed.empty()) {
    return console.report(
        "locks", ErrorCode::not_supported,
        "no running server of this user has reported its locks. " + describe_borrowed_holders(config->pathlock));
  }
  listing.lacks_holders = (is_in_database || is_in_memory) && !listing.borrowed.empty() && listing.rows.rows().empty();
  if (!is_in_database) {
    const Result<bool> has_stored = add_stored_locks(session, *config, *path, listing.rows);
    if (!has_stored) return console.report("locks", has_stored.error());
    if (*has_stored && is_in_memory) {
      config->pathlock.provider = "filesystem";
      listing.lacks_holders = false;
    }
  }
  // A lock can precede the directory of a new account.
  if (listing.rows.rows().empty() && !listing.lacks_holders) {
    const Result<void> known = check_account_of_path(*config, session.context(), *path);
    if (!known) return console.report("locks", known.error());
  }
  if (!listing.borrowed.empty()) listing.note = describe_borrowed_holders(config->pathlock);
  if (listing.note.empty()) listing.note = describe_unseen_locks(session, *config, targets->size());
  print_lock_listing(console, *path, config->pathlock.provider, listing);
  return code;
}

}  // namespace ragfs::cli
