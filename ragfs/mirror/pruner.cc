#include "ragfs/mirror/pruner.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/base/check.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/walk.h"

namespace ragfs {
namespace {

constexpr size_t kMaxSurplusRoots = 16'384;
constexpr size_t kMaxLostEntries = 8'192;
constexpr Change kRemoved{ChangeScope::subtree, ChangeCause::removed};

}  // namespace

Result<void> Pruner::add(PathView root, FileKind kind) {
  const OwnershipRecord& record = round_.record();
  if (kind == FileKind::other || !(record.owns(root) || record.is_shared(root))) return {};
  roots_.emplace(root.text(), kind);
  return roots_.size() < kMaxSurplusRoots ? Result<void>() : remove_explained();
}

void Pruner::note_vanished(const CopyTask& task) {
  if (task.found_copy_at) {
    overwritten_.emplace(task.path, *task.found_copy_at);
  } else {
    late_.insert(task.path.text());
  }
}

// If the primary's file is removed while we overwrite its copy, another task or process may move the earlier copy to
// the trash before our write arrives. Our write then creates a new copy, which must be removed too. An object store
// does not report whether a write has created the object, and If-Match cannot prevent the creation, because MinIO
// ignores it for a missing key. We therefore look for the earlier copy in the trash folders that are newer than our
// batch. If we do not find it there, for example after an error, the file counts as lost from the primary.
void Pruner::find_late_overwrites() {
  std::map<Path, Path> overwritten = std::exchange(overwritten_, {});
  std::erase_if(overwritten, [&](const auto& file) { return explained_.explains(file.first); });
  if (overwritten.empty()) return;
  const std::vector<Path> folders = list_trash_folders(trees_.ctx, *trees_.copies.raw).value_or(std::vector<Path>());
  for (const auto& [path, own_folder] : overwritten) {
    for (const Path& folder : std::views::reverse(folders)) {
      if (folder.text() <= own_folder.text() || late_.contains(path.text())) break;
      if (round_.trash.has_copy(folder, path).value_or(false)) late_.insert(path.text());
    }
  }
}

bool Pruner::is_below_root(PathView path) const {
  for (PathView dir = path.parent(); !dir.is_root(); dir = dir.parent()) {
    const auto root = roots_.find(dir.text());
    if (root != roots_.end() && root->second == FileKind::directory) return true;
  }
  return false;
}

Result<void> Pruner::remove_explained() {
  if (roots_.empty()) return {};
  RAGFS_PAUSE_POINT("mirror.prune");
  RAGFS_RETURN_IF_ERROR(round_.removals.read_into(trees_.ctx, explained_));
  find_late_overwrites();
  for (const auto& [text, kind] : roots_) {
    const PathView root = PathView::from_normal(text);
    if (is_below_root(root)) continue;
    RAGFS_RETURN_IF_ERROR(kind == FileKind::directory ? classify_subtree(root) : classify(root, false));
  }
  roots_.clear();
  return remove_batch();
}

Result<void> Pruner::classify_subtree(PathView root) {
  std::vector<Path> open_directories = {Path(root)};
  const auto close_directories = [&](size_t depth) -> Result<void> {
    for (; open_directories.size() > depth; open_directories.pop_back()) {
      RAGFS_RETURN_IF_ERROR(classify(open_directories.back(), /*is_directory=*/true));
    }
    return {};
  };
  const auto classify_item = [&](const WalkItem& item) -> Result<void> {
    RAGFS_RETURN_IF_ERROR(close_directories(item.depth));
    if (!item.info->is_dir()) return classify(item.path, /*is_directory=*/false);
    open_directories.emplace_back(item.path);
    return {};
  };
  // Keep the two kinds of errors apart. An error of classify() ends the mirror's whole pass, whereas an error of the
  // walk fails only this subtree.
  Result<void> classified;
  const auto visit = [&](const WalkItem& item) -> Result<bool> {
    classified = classify_item(item);
    return classified.has_value();
  };
  WalkRules rules{.reach = WalkReach::all_listings};
  rules.enter = [&](const WalkItem& item) {
    return round_.record().owns(item.path) || round_.record().is_shared(item.path);
  };
  rules.on_unreadable = [&](PathView dir) {
    round_.note_failure(dir, kRemoved, fail_at(ErrorCode::permission_denied, dir).error());
  };
  WalkSource listings(*trees_.copies.raw, trees_.ctx);
  // The visitor may remove copies during the walk. That is safe, because it removes only entries already visited.
  const Result<void> walked = walk(listings, root, rules, visit);
  RAGFS_RETURN_IF_ERROR(classified);
  if (!walked && !is_absence(walked.error().code)) {
    round_.note_failure(root, kRemoved, walked.error());
    counts_.is_partial = true;
    return {};
  }
  return close_directories(0);
}

Result<void> Pruner::classify(PathView path, bool is_directory) {
  ++trees_.counters.steps;
  if (!round_.record().owns(path)) return {};
  // Skip an object whose key is not a valid path. It is listed under a substitute name, and no call can remove it.
  if (trees_.target.fs().traits().has_prefix_directories() && path.name().starts_with(s3::kUnreadablePrefix)) return {};
  // add_lost_directories() walks some directories a second time, only to find more files that the primary has lost.
  // Skip the paths that were already counted as lost. Also skip the paths that were removed through RAGFS, whose copies
  // the code below would remove: such a copy may belong to a file that was created again after the removal.
  if (counted_ && (counted_->contains(Path(path)) || is_explained(path))) return {};
  if (!is_directory) ++counts_.surplus_files;
  Entry entry{.path = Path(path), .is_directory = is_directory, .is_root = !is_below_root(path)};
  if (!accepts_loss() && !is_explained(path)) {
    add_lost(std::move(entry));
    return {};
  }
  batch_.push_back(std::move(entry));
  return batch_.size() < kMaxBatchPaths ? Result<void>() : remove_batch();
}

// Whether a copy is removed at once even if its file has vanished from the primary without a removal through RAGFS.
// This is so with `--force`. It is also so for a backup in a process's memory, because an operator's command could
// never reach that backup to confirm the loss.
bool Pruner::accepts_loss() const {
  return round_.authority == Authority::forcing || !trees_.backup.options().is_persistent;
}

void Pruner::add_lost(Entry entry) {
  RAGFS_DCHECK(!accepts_loss());
  if (!entry.is_directory) ++counts_.lost_files;
  // Add directories only while the list of lost entries is less than half full. The list then always has room for all
  // files of a loss that is small enough to be handled without an operator.
  const size_t room = entry.is_directory ? kMaxLostEntries / 2 : kMaxLostEntries;
  if (lost_.size() < room) lost_.push_back(std::move(entry));
}

Result<void> Pruner::add_lost_directories() {
  std::set<Path> checked;
  std::set<Path> missing;
  for (const Entry& entry : lost_) {
    if (entry.is_directory) continue;
    for (PathView dir = entry.path.view().parent(); !dir.is_root() && checked.emplace(dir).second; dir = dir.parent()) {
      const Result<std::optional<FileInfo>> original = trees_.find_original(dir);
      if (!original || original->has_value()) break;
      missing.emplace(dir);
    }
  }
  if (missing.empty()) return {};
  counted_.emplace();
  for (const Entry& entry : lost_) counted_->insert(entry.path);
  for (const Path& dir : missing) RAGFS_RETURN_IF_ERROR(add(dir, FileKind::directory));
  RAGFS_RETURN_IF_ERROR(remove_explained());
  counted_.reset();
  return {};
}

// Confirms each lost file with three checks, whose order matters: the primary lacks the file, no removal of it is
// recorded, and its copy still exists. A removal through RAGFS cannot pass all three, because its record is stored
// before the primary's file is removed, and is deleted only after the copy is removed.
Result<void> Pruner::recheck_lost() {
  const auto listed_files = [&] {
    return static_cast<uint64_t>(std::ranges::count(lost_, false, &Entry::is_directory));
  };
  const uint64_t before = listed_files();
  RAGFS_DCHECK(before <= counts_.lost_files);
  RAGFS_RETURN_IF_ERROR(keep_lost_if(trees_.source, /*is_present=*/false));
  RAGFS_RETURN_IF_ERROR(round_.removals.read_into(trees_.ctx, explained_));
  std::erase_if(lost_, [&](const Entry& entry) { return !entry.is_left_by_rename && explained_.explains(entry.path); });
  RAGFS_RETURN_IF_ERROR(keep_lost_if(trees_.target, /*is_present=*/true));
  if (listed_files() != before && counts_.lost_files > before) {
    return fail(ErrorCode::would_block, "too many files have changed during the comparison; trying again");
  }
  counts_.lost_files -= before - listed_files();
  return {};
}

Result<void> Pruner::keep_lost_if(const ComparedTree& tree, bool is_present) {
  std::vector<Result<std::optional<FileInfo>>> found(lost_.size());
  run_in_parallel(trees_.ctx, trees_.concurrency(), lost_.size(),
                  [&](size_t i) { found[i] = trees_.find(tree, lost_[i].path); });
  std::vector<Entry> kept;
  for (size_t i = 0; i < lost_.size(); ++i) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> info, found[i]);
    const bool is_file = info && info->kind == FileKind::file;
    if (lost_[i].is_directory || is_file == is_present) kept.push_back(lost_[i]);
    if (is_file && is_present) counts_.newest_lost_ns = std::max(counts_.newest_lost_ns, info->mtime_ns);
  }
  lost_ = std::move(kept);
  return {};
}

Result<void> Pruner::remove_lost() {
  RAGFS_DCHECK(roots_.empty() && batch_.empty());  // all added paths were classified, so the whole loss is known
  if (lost_.empty() || counts_.is_partial) return {};
  // Check the primary's identity again, because all files also seem lost if its disk has just been unmounted.
  RAGFS_RETURN_IF_ERROR(round_.lease.check());
  if (round_.record().is_held()) return {};  // another process has found a large loss meanwhile
  std::vector<Entry> entries = std::exchange(lost_, {});
  return remove_entries(entries);
}

Result<void> Pruner::remove_batch() {
  std::vector<Entry> entries = std::exchange(batch_, {});
  RAGFS_RETURN_IF_ERROR(copy_destinations(entries));
  if (!accepts_loss()) RAGFS_RETURN_IF_ERROR(extract_lost(entries));
  return remove_entries(entries);
}

// A renamed file that is missing at its destination was lost, before or after the rename. The exception is a file that
// is being renamed or removed again right now, so read the records and look at the destinations once more.
Result<void> Pruner::extract_lost(std::vector<Entry>& entries) {
  if (std::ranges::none_of(entries, &Entry::is_left_by_rename)) return {};
  RemovalIndex current;
  RAGFS_RETURN_IF_ERROR(round_.removals.read_into(trees_.ctx, current));
  for (const Entry& entry : entries) {
    if (!entry.is_left_by_rename) continue;
    const FileTrace trace = current.trace(entry.path);
    bool is_changing = trace != explained_.trace(entry.path);
    for (const Path& destination : trace.destinations) {
      // Treat a failed lookup as if the destination were still changing. The path is then queued again, and the
      // mirror's next pass reports the error.
      const Result<std::optional<FileInfo>> original = trees_.find_original(destination);
      if (!original || (*original && !(*original)->is_dir())) is_changing = true;
    }
    if (is_changing) {
      round_.repeat(entry.path, kRemoved);
    } else {
      add_lost(entry);
    }
  }
  std::erase_if(entries, [](const Entry& entry) { return entry.is_left_by_rename; });
  return {};
}

Result<void> Pruner::remove_entries(std::span<Entry> entries) {
  if (entries.empty()) return {};
  const auto is_lost = [&](const Entry& entry) { return entry.is_left_by_rename || !is_explained(entry.path); };
  RAGFS_DCHECK(!round_.record().is_held() || accepts_loss() || std::ranges::none_of(entries, is_lost));
  RAGFS_RETURN_IF_ERROR(round_.begin_batch());
  remove_concurrently(entries);
  for (const Entry& entry : entries) {
    if (entry.has_returned) round_.repeat(entry.path, {.scope = ChangeScope::subtree});
    if (!entry.outcome.has_value()) round_.note_failure(entry.path, kRemoved, entry.outcome.error());
    if (entry.outcome != Pruned::removed) continue;
    // Queue the parent too, because in an object store a directory can disappear with its last entry.
    if (entry.is_root) round_.enqueue(entry.path.view().parent(), {});
    if (!entry.is_directory) {
      ++counts_.removed_files;
      ++trees_.counters.removed;
    }
  }
  return round_.end_batch();
}

void Pruner::remove_concurrently(std::span<Entry> entries) const {
  std::vector<Entry*> files;
  std::vector<Entry*> directories;
  std::vector<PathView> paths;
  for (Entry& entry : entries) {
    if (entry.is_directory) {
      directories.push_back(&entry);
      paths.push_back(entry.path);
    } else if (entry.outcome.has_value()) {
      files.push_back(&entry);
    }
  }
  const auto run = [&](Entry* entry) { entry->outcome = remove(*entry); };
  run_in_parallel(trees_.ctx, trees_.concurrency(), files.size(), [&](size_t i) { run(files[i]); });
  const std::vector<std::vector<size_t>> levels = group_by_depth(paths);
  for (const std::vector<size_t>& level : std::views::reverse(levels)) {
    run_in_parallel(trees_.ctx, trees_.concurrency(), level.size(), [&](size_t i) { run(directories[level[i]]); });
  }
}

Result<void> Pruner::copy_destinations(std::vector<Entry>& entries) {
  std::map<Path, std::vector<Entry*>> sources;  // the renamed entries, by their destination
  for (Entry& entry : entries) {
    if (entry.is_directory || !explained_.explains(entry.path)) continue;
    const FileTrace trace = explained_.trace(entry.path);
    entry.is_left_by_rename = trace.needs_arrival;
    for (const Path& destination : trace.destinations) {
      // In two cases, there is no destination to copy here, and the renamed file must still not count as lost. The
      // primary's disk may have stored the destination under another spelling, which the Reconciler copies. Or the
      // destination may be a path that is excluded from backups.
      const bool is_alias = trees_.source_names.find_alias(destination).value_or(std::nullopt).has_value();
      if (is_alias || trees_.primary.is_excluded(destination)) {
        entry.is_left_by_rename = false;
      } else {
        sources[destination].push_back(&entry);
      }
    }
  }
  std::vector<CopyTask> tasks;
  for (const auto& [destination, moved] : sources) tasks.push_back({destination});
  RAGFS_RETURN_IF_ERROR(Copier(round_).copy(tasks));
  std::map<Path, Result<void>> aliases;
  for (CopyTask& task : tasks) {
    if (task.outcome == CopyOutcome::name_taken) {
      const auto [checked, is_new] = aliases.try_emplace(task.alias);
      if (is_new) checked->second = check_becomes_free(task.alias);
      if (!checked->second) task.outcome = std::unexpected(checked->second.error());
    }
    // `name_taken` now means that the backup's disk confuses the destination's name with a copy that is about to be
    // removed, as after a rename of "Notes" to "notes". Queue the destination again, to copy it after that removal.
    if (task.outcome == CopyOutcome::name_taken) round_.repeat(task.alias, {.scope = ChangeScope::subtree});
    const bool is_missing = task.outcome == CopyOutcome::absent || task.outcome == CopyOutcome::vanished;
    for (Entry* const entry : sources[task.path]) {
      if (!is_missing) entry->is_left_by_rename = false;
      const Result<void> moved = check_moved(entry->path, task);
      if (!moved) entry->outcome = std::unexpected(moved.error());
    }
  }
  for (const CopyTask& task : tasks) {
    if (task.outcome != CopyOutcome::vanished || task.found_copy_at || !task.copy) continue;
    note_vanished(task);
    entries.push_back({.path = task.path, .is_directory = task.copy->is_dir(), .is_root = true});
  }
  return {};
}

Result<void> Pruner::check_becomes_free(PathView alias) const {
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> holders, trees_.copies_reached_by(alias));
  for (const FileInfo& holder : holders) {
    RAGFS_ASSIGN_OR_RETURN(const Path path, Path::join(alias.parent(), holder.name));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> original, trees_.find_original(path));
    if (original || !round_.record().owns(path)) continue;
    // The name becomes free if the entry that occupies it will be removed. A directory is removed even without a
    // removal record, unless the backup is on hold after a large loss. It needs no record because, in an object store,
    // the primary's directory disappears with its last file, and nobody records that.
    if (accepts_loss() || explained_.explains(path) || (holder.is_dir() && !round_.record().is_held())) return {};
  }
  return fail_name_taken(alias);
}

Result<void> Pruner::check_moved(PathView source, const CopyTask& destination) const {
  RAGFS_RETURN_IF_ERROR(destination.outcome);
  if (destination.outcome == CopyOutcome::blocked && !round_.record().owns(destination.path)) {
    return fail_blocked(destination.path);
  }
  // Detect a renamed file that was encrypted but has lost its encryption header, and fail, so that the intact copy
  // under the old name stays. The Copier cannot detect this damage: the new name had no earlier copy, so the file
  // looked like any new unencrypted file.
  const AttributeTable& attributes = round_.attributes;
  if (*destination.outcome != CopyOutcome::file || !attributes.get(destination.path).is_plaintext) return {};
  if (attributes.get(source).is_plaintext) return {};
  RAGFS_ASSIGN_OR_RETURN(const bool is_intact, have_same_bytes(trees_.target.open(trees_.ctx, source),
                                                               trees_.target.open(trees_.ctx, destination.path)));
  if (is_intact) return {};
  return fail(ErrorCode::invalid_data,
              fmt::format("{}: the file has lost its encryption header, so its copy is kept under the old name {}; "
                          "bring that back with `ragfs backup restore PATH`",
                          destination.path.text(), source.text()));
}

Result<Pruner::Pruned> Pruner::remove(Entry& entry) const {
  if (trees_.ctx.should_stop()) return fail_at(ErrorCode::timeout, entry.path);
  RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> before, trees_.find_original(entry.path));
  if (before && before->is_dir() == entry.is_directory) return Pruned::kept;

  const Trash& trash = round_.trash;
  const Result<void> removed = entry.is_directory ? trash.remove_directory(entry.path) : trash.remove_file(entry.path);
  ++trees_.counters.steps;
  // Look at the primary again, so that the path is copied again if it exists now. Another process may have copied a new
  // file of this name just before, and we may have removed that copy.
  RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> after, trees_.find_original(entry.path));
  entry.has_returned = removed && after.has_value();
  if (removed) return Pruned::removed;
  // A directory that still holds copies of lost or new files stays, and this is no error.
  if (removed.error().code == ErrorCode::directory_not_empty) return Pruned::kept;
  RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> copy, trees_.find_copy(entry.path));
  if (copy && copy->is_dir() == entry.is_directory) return std::unexpected(removed.error());
  entry.has_returned = after.has_value();
  // The removal failed only because the copy was already gone. For a file, another process has removed it, so do not
  // count it as our removal. A directory may have disappeared with its last file, so treat it as removed by us.
  return entry.is_directory ? Pruned::removed : Pruned::kept;
}

}  // namespace ragfs
