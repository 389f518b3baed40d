#include "ragfs/runtime/databases/database_backup.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/mirror/record_file.h"
#include "ragfs/mirror/round.h"

namespace ragfs {
namespace {

// Runs `change` as one batch of the mirror. The attributes are saved after a failure too, because they name the trash
// folder that the retry must use again.
Result<void> change_database_copy(Round& round, const std::function<Result<void>()>& change) {
  RAGFS_RETURN_IF_ERROR(round.attributes.load());
  RAGFS_RETURN_IF_ERROR(round.begin_batch());
  const Result<void> changed = change();
  const Result<void> ended = round.end_batch();
  return changed ? ended : changed;
}

// In an object store, the write is conditional, so that a late request never replaces a newer copy. Other storage gets
// an ordinary atomic write, because a compare-and-swap on a network volume rewrites the file in place.
Result<void> write_database_copy(const Context& ctx, FileSystem& raw, PathView path,
                                 const std::optional<Bytes>& replaced, std::string_view bytes) {
  if (!replaced || raw.traits().has_prefix_directories()) {
    RAGFS_ASSIGN_OR_RETURN(const bool is_swapped, swap_file(ctx, raw, path, replaced, bytes));
    if (!is_swapped) return fail(ErrorCode::would_block, "another process has changed its copy meanwhile");
    return {};
  }
  RAGFS_RETURN_IF_ERROR(raw.write(ctx, path, bytes, 0, WriteFlag::create));
  Result<void> synced = raw.sync(ctx, path);
  if (!synced && synced.error().code == ErrorCode::not_supported) return {};
  return synced;
}

}  // namespace

DatabaseStanding DatabaseComparison::standing(std::string_view backup) const {
  if (!snapshot.damage.empty()) return DatabaseStanding::damaged;
  if (!snapshot.image) return stored.bytes ? DatabaseStanding::missing : DatabaseStanding::unused;
  if (!stored.bytes) return DatabaseStanding::uncopied;
  const DatabaseImage& image = *snapshot.image;
  if (!stored.copy) return image.mark_of_backup(backup) ? DatabaseStanding::damaged_copy : DatabaseStanding::foreign;
  const std::optional<DatabaseMark> mark = image.mark_of_copy(stored.copy->copy_id);
  const bool is_equal = image.digest == stored.copy->image.digest;
  if (mark && mark->generation >= stored.copy->generation) {
    return is_equal ? DatabaseStanding::equal : DatabaseStanding::changed;
  }
  if (is_equal) return DatabaseStanding::twin;
  return mark ? DatabaseStanding::older : DatabaseStanding::foreign;
}

std::string describe_refusal(const std::string& file, const DatabaseComparison& comparison, std::string_view backup) {
  const auto describe = [&](std::string_view problem, std::string_view option) {
    return fmt::format(
        "{} {}, so the backup keeps its copy. To get that copy back, stop OpenViking and run `ragfs backup restore / "
        "--no-trash --servers-stopped{}`. `ragfs backup verify --repair --force` instead moves it to the trash",
        file, problem, option);
  };
  constexpr std::string_view kReplace = " --replace-databases";
  switch (comparison.standing(backup)) {
    case DatabaseStanding::twin:
      return file +
             " equals its copy, but is another database, so its changes are not copied. Accept it with `ragfs "
             "backup verify --repair`";
    case DatabaseStanding::older: return describe("is older than its copy", kReplace);
    case DatabaseStanding::foreign: return describe("is new, or belongs to another workspace", kReplace);
    case DatabaseStanding::missing: return describe("is missing or empty", "");
    case DatabaseStanding::damaged:
      return fmt::format(
          "{} is damaged ({}), so it is not copied. Stop OpenViking, and repair the file or run `ragfs backup restore "
          "/ --no-trash --servers-stopped{}`",
          file, comparison.snapshot.damage, kReplace);
    default: return "";
  }
}

Error DatabaseBackup::about_file(Error error) const {
  error.message = fmt::format("{}: {}", file_.path(), error.message);
  return error;
}

DatabaseBackup::Fingerprint DatabaseBackup::fingerprint_of(const DatabaseSnapshot& snapshot) const {
  if (!snapshot.image) return {};
  return {snapshot.image->digest, snapshot.image->mark_of_backup(backup())};
}

Result<DatabaseComparison> DatabaseBackup::compare(const Context& ctx) const {
  // The copy is read first. Otherwise a concurrent update would make the database look older than its copy.
  DatabaseComparison comparison;
  const Result<StoredTree> tree = mirror_.open_backup(ctx);
  if (!tree && tree.error().code != ErrorCode::not_found) return std::unexpected(tree.error());
  if (tree) {
    RAGFS_ASSIGN_OR_RETURN(comparison.stored, read_stored_database(ctx, *tree->raw, mirror_.options().keys.get(),
                                                                   database_copy_path(name_)));
  }
  Result<DatabaseSnapshot> snapshot = file_.take_snapshot(ctx, /*turn=*/nullptr);
  if (!snapshot) return std::unexpected(about_file(snapshot.error()));
  comparison.snapshot = *std::move(snapshot);
  return comparison;
}

Result<std::string> DatabaseBackup::update(const Context& ctx, Authority authority) {
  const std::optional<Fingerprint> known = std::exchange(copied_, std::nullopt);
  DatabaseComparison comparison;
  std::optional<DatabaseTurn> turn;
  if (file_.exists()) {
    RAGFS_ASSIGN_OR_RETURN(turn, file_.wait_for_turn(ctx, backup()));
    Result<DatabaseSnapshot> snapshot = file_.take_snapshot(ctx, &*turn);
    if (!snapshot) return std::unexpected(about_file(snapshot.error()));
    comparison.snapshot = *std::move(snapshot);
  }
  if (!comparison.snapshot.damage.empty()) return describe_refusal(file_.path(), comparison, backup());
  if (known == fingerprint_of(comparison.snapshot)) {
    copied_ = known;
    return std::string();
  }
  std::string refusal;
  // Forcing concerns only the database here. The repair of the files has decided who the backup's primary is.
  const Authority for_lease = std::min(authority, Authority::repairing);
  const auto body = [&](Round& round) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(
        comparison.stored,
        read_stored_database(ctx, *round.trees.copies.raw, mirror_.options().keys.get(), database_copy_path(name_)));
    // Another worker may have created and copied the database meanwhile. The next update compares it.
    if (!turn && file_.exists()) return {};
    Result<std::string> updated = update_in_round(round, comparison, authority);
    if (!updated) return std::unexpected(about_file(updated.error()));
    refusal = *std::move(updated);
    return {};
  };
  RAGFS_RETURN_IF_ERROR(mirror_.change_backup(ctx, for_lease, body));
  return refusal;
}

Result<std::string> DatabaseBackup::update_in_round(Round& round, const DatabaseComparison& comparison,
                                                    Authority authority) {
  const DatabaseStanding standing = comparison.standing(backup());
  const Authority needed = standing == DatabaseStanding::twin ? Authority::repairing : Authority::forcing;
  std::string refusal = describe_refusal(file_.path(), comparison, backup());
  if (!refusal.empty() && authority < needed) return refusal;

  const std::optional<DatabaseImage>& image = comparison.snapshot.image;
  const std::optional<DatabaseCopy>& copy = comparison.stored.copy;
  const bool is_current = standing == DatabaseStanding::equal && !copy->has_old_key;
  if (is_current || standing == DatabaseStanding::unused) {
    copied_ = fingerprint_of(comparison.snapshot);
  } else if (standing == DatabaseStanding::missing) {
    RAGFS_RETURN_IF_ERROR(discard_copy(round));
  } else if (standing == DatabaseStanding::equal || standing == DatabaseStanding::changed) {
    RAGFS_RETURN_IF_ERROR(store(round, comparison, image->mark_of_copy(copy->copy_id)));
  } else if (standing == DatabaseStanding::uncopied || standing == DatabaseStanding::damaged_copy) {
    // An earlier attempt's write may still arrive. Its ID is kept, so that the database then accepts that copy.
    RAGFS_RETURN_IF_ERROR(store(round, comparison, image->mark_of_backup(backup())));
  } else {
    // The new ID makes the backup refuse the database that the replaced copy came from.
    RAGFS_RETURN_IF_ERROR(store(round, comparison, std::nullopt));
  }
  return std::string();
}

Result<void> DatabaseBackup::store(Round& round, const DatabaseComparison& comparison,
                                   std::optional<DatabaseMark> previous) {
  const Context& ctx = round.trees.ctx;
  DatabaseMark mark{.backup = backup(), .copy_id = (random_u64() >> 1) | 1, .generation = 1};
  if (previous) {
    previous->backup = backup();  // the backup may have been renamed
    mark = {.backup = backup(), .copy_id = previous->copy_id, .generation = previous->generation + 1};
  }
  const DatabaseCopy copy{.copy_id = mark.copy_id,
                          .generation = mark.generation,
                          .copied_at_ns = Clock::system().wall_ns(),
                          .image = *comparison.snapshot.image};
  RAGFS_ASSIGN_OR_RETURN(const std::string bytes, copy.encode(mirror_.options().keys.get()));
  RAGFS_RETURN_IF_ERROR(file_.run(ctx, previous ? sql_to_raise_mark(*previous) : sql_to_set_mark(mark)));

  FileSystem& raw = *round.trees.copies.raw;
  const Path path = database_copy_path(name_);
  const auto write = [&]() -> Result<void> {
    RAGFS_RETURN_IF_ERROR(round.lease.renew());
    RAGFS_RETURN_IF_ERROR(write_database_copy(ctx, raw, path, comparison.stored.bytes, bytes));
    if (stores_modes(raw)) (void)raw.chmod(ctx, path, file_.mode());  // not every disk stores modes
    return {};
  };
  const auto replace = [&]() -> Result<void> {
    if (!comparison.stored.bytes) return write();
    RAGFS_ASSIGN_OR_RETURN(const FileInfo replaced, raw.stat(ctx, path));
    return round.trash.overwrite_file(path, replaced, write);
  };
  RAGFS_RETURN_IF_ERROR(change_database_copy(round, replace));
  copied_ = Fingerprint(copy.image.digest, mark);
  return {};
}

Result<void> DatabaseBackup::discard_copy(Round& round) {
  return change_database_copy(round, [&] { return round.trash.remove_file(database_copy_path(name_)); });
}

}  // namespace ragfs
