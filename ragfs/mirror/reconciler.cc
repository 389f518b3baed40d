#include "ragfs/mirror/reconciler.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/completeness.h"
#include "ragfs/mirror/ownership.h"
#include "ragfs/mirror/privacy.h"

namespace ragfs {
namespace {

// A loss of up to kMaxSmallLossFiles files is small, and one of more than kMaxAcceptedLossFiles is large. Between these
// limits, a loss is large if it exceeds a tenth of the backup. Any loss is large if the primary has no file left.
constexpr uint64_t kMaxSmallLossFiles = 10;
constexpr uint64_t kMaxAcceptedLossFiles = 1'000;
// A large loss of files puts the backup on hold, which only an operator can end, so the loss is checked again first.
// The pause before each check lets the mirrors of other processes finish changes that may have looked like a loss.
constexpr int kLossRechecks = 2;
constexpr int64_t kLossRecheckPauseMs = 250;
constexpr int64_t kMinCheckpointPauseMs = 10'000;

}  // namespace

Result<void> Reconciler::apply(const ChangeSet& changes) {
  RAGFS_RETURN_IF_ERROR(load_attributes());
  RemovalIndex removed;  // the removal records of all processes
  RAGFS_RETURN_IF_ERROR(round_.removals.read_into(trees_.ctx, removed));
  for (const auto& [text, change] : changes.paths()) {
    const PathView path = PathView::from_normal(text);
    if (path.is_root()) continue;
    const ChangeCause cause = removed.explains(path) ? ChangeCause::removed : change.cause;
    RAGFS_RETURN_IF_ERROR(add_task({Path(path), {change.scope, cause}}));
    enqueue_real_path(path, change);
  }
  RAGFS_RETURN_IF_ERROR(copy_batch());
  RAGFS_RETURN_IF_ERROR(compare_subtrees());

  RAGFS_RETURN_IF_ERROR(pruner_.remove_explained());
  // If a full comparison follows, let it handle the files that the primary has lost, because only it sees the whole
  // loss.
  const bool is_comparison_next = changes.paths().contains("/");
  if (!is_comparison_next && !has_uncopied_paths_) RAGFS_RETURN_IF_ERROR(remove_small_loss());
  return copy_blocked();
}

Result<void> Reconciler::remove_small_loss() {
  if (counts().lost_files > kMaxSmallLossFiles || round_.record().is_held()) return {};
  RAGFS_RETURN_IF_ERROR(pruner_.add_lost_directories());
  return counts().lost_files > kMaxSmallLossFiles ? Result<void>() : pruner_.remove_lost();
}

void Reconciler::enqueue_real_path(PathView path, Change change) {
  const Result<Path> real = trees_.source.fs().resolve(trees_.ctx, path);
  if (!real) return;
  if (real->view() != path) return round_.enqueue(*real, change);
  const std::optional<PathView> alias = trees_.source_names.find_alias(path).value_or(std::nullopt);
  if (!alias) return;
  const std::optional<Path> stored = trees_.source_names.stored_path(*alias);
  if (!stored) return round_.enqueue(alias->parent(), {.scope = ChangeScope::subtree});
  if (const Result<Path> changed = Path::concat(*stored, path.relative_to(*alias))) round_.enqueue(*changed, change);
}

bool Reconciler::needs_comparison() const {
  return counts().lost_files > kMaxSmallLossFiles && !round_.record().is_held();
}

Result<void> Reconciler::apply_all(Reading reading) {
  RAGFS_RETURN_IF_ERROR(load_attributes());
  const bool is_public_primary = is_public(trees_.backup.options().primary_host_path);
  round_.attributes.set(PathView(), is_public_primary ? CopyAttributes{.mode = kDefaultDirMode} : CopyAttributes());
  trees_.backup.load_digests(trees_.ctx, trees_.target.fs());
  next_checkpoint_ = Deadline::in_ms(kMinCheckpointPauseMs);
  Result<void> compared = compare_and_prune(reading);
  if (compared && round_.failed.empty()) trees_.backup.digests().drop_unused();
  RAGFS_RETURN_IF_ERROR(round_.lease.renew());
  trees_.backup.save_digests(trees_.ctx, trees_.target.fs());

  if (compared) {
    const Result<void> marked = update_incomplete_mark(round_);
    if (round_.first_failure) round_.first_failure = marked;
  }

  // Expire the trash only if no large loss is suspected. Do so even if the comparison has failed because the backup is
  // full, since the next comparison needs the freed space to succeed.
  const bool may_expire = compared || (compared.error().code == ErrorCode::full && !is_large_loss());
  if (may_expire && !round_.record().is_held()) {
    RAGFS_RETURN_IF_ERROR(round_.trash.expire());
    RAGFS_RETURN_IF_ERROR(round_.end_batch());
    RAGFS_RETURN_IF_ERROR(trees_.primary.expire_own_trash(trees_.ctx, trees_.backup.options().trash_days));
  }
  return compared;
}

Result<void> Reconciler::load_attributes() {
  RAGFS_ASSIGN_OR_RETURN(const AttributeTable::Loaded loaded, round_.attributes.load());
  if (loaded == AttributeTable::Loaded::from_file || stores_modes(trees_.target.fs())) return {};
  // Use the mode of the primary's ID file as the default mode. That file was created with the primary's umask, so most
  // other files have the same mode.
  RAGFS_ASSIGN_OR_RETURN(const FileInfo id, trees_.source.fs().stat(trees_.ctx, PathView::from_normal(kMirrorIdPath)));
  RAGFS_RETURN_IF_ERROR(round_.lease.renew());
  return round_.attributes.create(id.mode);
}

Result<void> Reconciler::compare_and_prune(Reading reading) {
  RAGFS_ASSIGN_OR_RETURN(const Removals ended, round_.removals.read_ended(trees_.ctx));
  Ownership ownership(round_);
  // Record the top-level entries as owned by the mirror now, even those that need no copying because the backup already
  // has equal data. After the primary has changed, that data would differ, and would be mistaken for another program's.
  RAGFS_RETURN_IF_ERROR(ownership.claim_all());
  RAGFS_RETURN_IF_ERROR(compare(PathView(), reading));
  RAGFS_RETURN_IF_ERROR(pruner_.remove_explained());
  // Run copy_blocked() even if settle_loss() fails. A single lost file that cannot be looked up causes such a failure,
  // and must not keep other paths from being copied.
  const Result<void> settled = settle_loss();
  RAGFS_RETURN_IF_ERROR(copy_blocked());
  RAGFS_RETURN_IF_ERROR(settled);
  round_.removals.retire(trees_.ctx, ended, round_.unfinished);
  return round_.failed.empty() ? ownership.release_unused() : Result<void>();
}

// --- Copying ---

Result<void> Reconciler::compare(PathView root, Reading reading) {
  const CompareOptions options{.read_all = reading == Reading::all_files,
                               .are_reachable = [this] { return BackupLease(trees_).check().has_value(); }};
  Result<void> compared = trees_.compare(root, options, [&](const ComparedPath& item) {
    if (++compared_paths_ % kMaxBatchPaths == 0) checkpoint();
    if (item.source != nullptr && !item.source->is_dir()) {
      ++primary_files_;
      if (item.target != nullptr) ++files_on_both_sides_;
    }
    return add_difference(item);
  });
  if (compared) return copy_batch();
  if (root.is_root()) return compared;
  const Change subtree{.scope = ChangeScope::subtree};
  if (is_absence(compared.error().code)) {  // `root` was removed or replaced meanwhile
    round_.repeat(root, subtree);
  } else {
    round_.note_failure(root, subtree, compared.error());
  }
  return copy_batch();
}

Result<void> Reconciler::compare_subtrees() {
  for (const Path& root : std::exchange(subtrees_, {})) RAGFS_RETURN_IF_ERROR(compare(root, Reading::changed_files));
  return {};
}

Result<void> Reconciler::add_difference(const ComparedPath& item) {
  if (item.state == PathState::unreadable) {
    round_.note_failure(item.path, {.scope = ChangeScope::subtree}, *item.error);
    has_unreadable_paths_ = true;
    return {};
  }
  if (item.target == nullptr) {
    const bool is_below_file = replaced_file_ && item.path.is_within(*replaced_file_);
    const bool is_new = trees_.target.fs().traits().has_prefix_directories() && !is_below_file;
    return add_task({.path = Path(item.path), .listed = *item.source, .is_new = is_new});
  }
  const bool has_two_kinds = item.target->hides_file;
  const bool needs_place = item.source != nullptr && item.source->is_dir() && (has_two_kinds || !item.target->is_dir());
  if (needs_place && !(replaced_file_ && item.path.is_within(*replaced_file_))) replaced_file_ = Path(item.path);
  if (item.state == PathState::extra && !has_two_kinds) return pruner_.add(item.path, item.target->kind);
  if (item.state == PathState::equal && !has_two_kinds && trees_.has_same_mode(item, round_.attributes)) return {};
  return add_task({.path = Path(item.path), .has_two_kinds = has_two_kinds});
}

Result<void> Reconciler::add_task(CopyTask task) {
  batch_.push_back(std::move(task));
  return batch_.size() < kMaxBatchPaths ? Result<void>() : copy_batch();
}

Result<void> Reconciler::copy_batch() {
  std::vector<CopyTask> tasks = std::exchange(batch_, {});
  RAGFS_RETURN_IF_ERROR(Copier(round_).copy(tasks));
  for (const CopyTask& task : tasks) RAGFS_RETURN_IF_ERROR(follow_up(task));
  return {};
}

void Reconciler::checkpoint() {
  // Pause at least 20 times as long as the last save took, because the digest file grows with the tree.
  constexpr int64_t kPausePerSave = 20;
  if (!next_checkpoint_.expired()) return;
  const int64_t start_ns = Clock::system().monotonic_ns();
  if (round_.lease.renew()) trees_.backup.save_digests(trees_.ctx, trees_.target.fs());
  const int64_t save_ms = (Clock::system().monotonic_ns() - start_ns) / kNsPerMs;
  next_checkpoint_ = Deadline::in_ms(std::max(kMinCheckpointPauseMs, save_ms * kPausePerSave));
}

Result<void> Reconciler::follow_up(const CopyTask& task) {
  if (!task.outcome) {
    round_.note_failure(task.path, task.change, task.outcome.error());
    if (!task.copy) has_uncopied_paths_ = true;
    return {};
  }
  switch (*task.outcome) {
    case CopyOutcome::file: return {};
    case CopyOutcome::directory:
      if (task.change.scope == ChangeScope::subtree) subtrees_.push_back(task.path);
      return {};
    case CopyOutcome::blocked:
      blocked_.add(task.path, task.change);
      // Do not remove the backup's directory if the primary still has the files below it, and a file of the same name
      // only hides them from listings. If this test fails with an error, continuing is still safe, because the Pruner
      // looks up each file in the primary before it removes the copy.
      if (trees_.hides_originals(task.path).value_or(false)) return {};
      break;
    case CopyOutcome::name_taken: blocked_.add(task.alias, {.scope = ChangeScope::subtree}); break;
    case CopyOutcome::vanished: pruner_.note_vanished(task); break;
    case CopyOutcome::absent:
      // Queue the parent too, because in an object store a directory can disappear with its last entry.
      if (!task.copy) round_.enqueue(task.path.view().parent(), {});
      // The backup in S3 has both a file and a directory at this path, and the primary has neither. This round removes
      // only one of the two, so queue the path again for the other.
      if (task.has_two_kinds) round_.repeat(task.path, {.scope = ChangeScope::subtree});
      break;
  }
  return task.copy ? pruner_.add(task.path, task.copy->kind) : Result<void>();
}

Result<void> Reconciler::copy_blocked() {
  RAGFS_RETURN_IF_ERROR(retry_blocked());
  RAGFS_RETURN_IF_ERROR(compare_subtrees());
  for (const auto& [path, change] : blocked_.paths()) round_.repeat(PathView::from_normal(path), change);
  return {};
}

Result<void> Reconciler::retry_blocked() {
  std::vector<CopyTask> tasks;
  std::vector<PathView> paths;
  for (const auto& [text, change] : blocked_.paths()) {
    paths.push_back(PathView::from_normal(text));
    tasks.push_back({Path(paths.back()), change});
  }
  trees_.target_names.wait_for_stale_aliases(paths);
  blocked_ = {};
  RAGFS_RETURN_IF_ERROR(Copier(round_).copy(tasks));
  for (CopyTask& task : tasks) {
    if (task.outcome == CopyOutcome::directory) subtrees_.push_back(task.path);
    if (task.outcome == CopyOutcome::name_taken) task.outcome = fail_name_taken(task.alias);
    if (task.outcome == CopyOutcome::blocked) task.outcome = fail_blocked(task.path);
    if (!task.outcome) round_.note_failure(task.path, task.change, task.outcome.error());
  }
  return {};
}

// --- Lost files ---

bool Reconciler::is_large_loss() const {
  const uint64_t lost = counts().lost_files;
  if (lost > kMaxAcceptedLossFiles) return true;
  if (lost > 0 && primary_files_ == 0) return true;  // an empty primary is a large loss, however small the tree was
  return lost > kMaxSmallLossFiles && lost * 10 > files_on_both_sides_ + counts().surplus_files;
}

Result<void> Reconciler::settle_loss() {
  RAGFS_DCHECK(batch_.empty());  // all copying must be done first (rule 5 in reconciler.h)
  RAGFS_DCHECK(counts().lost_files <= counts().surplus_files);
  if (round_.record().is_held()) {
    if (round_.authority < Authority::repairing) return {};
    const bool may_hide_loss = has_unreadable_paths_ || counts().is_partial;
    if (may_hide_loss && round_.authority != Authority::forcing) return {};
    RAGFS_RETURN_IF_ERROR(pruner_.recheck_lost());
    RAGFS_RETURN_IF_ERROR(set_hold(counts().lost_files));
    // set_hold() ends the hold if the primary has all lost files again. Directories may still be missing there, so
    // remove their copies now. While the hold continues, remove_lost() does nothing.
    return pruner_.remove_lost();
  }
  // Recheck even a small loss, because on a busy primary, concurrent removals make a few files seem lost in most
  // comparisons. If the recheck fails, the count merely stays too high, so ignore the error. No copy is removed
  // wrongly, because remove_lost() looks up each file in the primary once more.
  if (counts().lost_files > 0 && !is_large_loss()) (void)pruner_.recheck_lost();
  // A directory may have vanished from the primary while it was being compared. The files in it that had already been
  // compared are then not counted as lost yet, so count them now.
  if (!is_large_loss()) RAGFS_RETURN_IF_ERROR(pruner_.add_lost_directories());
  for (int i = 0; i < kLossRechecks && is_large_loss(); ++i) {
    sleep_until(Deadline::in_ms(kLossRecheckPauseMs));
    RAGFS_RETURN_IF_ERROR(pruner_.recheck_lost());
  }
  if (is_large_loss()) return set_hold(counts().lost_files);
  // Keep the copies of the lost files if some path could not be copied. Another program may have renamed one of those
  // files to that path, and the copy under the old name would then be its only copy.
  return has_uncopied_paths_ ? Result<void>() : pruner_.remove_lost();
}

Result<void> Reconciler::set_hold(uint64_t lost_files) {
  // A hold keeps the copies of lost files. Only a large loss may begin it, and only an operator may change or end it.
  RAGFS_DCHECK(round_.record().is_held() ? round_.authority >= Authority::repairing : is_large_loss());
  return round_.lease.update([&](OwnershipRecord& record) -> Result<void> {
    // The hold's start time must be later than the modification time of every lost file's copy, even if this host's
    // clock is behind. If a lost file is written again, the Copier saves its old copy in the trash only if that copy is
    // older than the hold.
    if (!record.is_held()) record.header.held_at_ns = std::max(Clock::system().wall_ns(), counts().newest_lost_ns + 1);
    if (lost_files == 0) record.header.held_at_ns = 0;
    record.header.lost_files = lost_files;
    RAGFS_DCHECK(record.is_held() == (lost_files > 0));
    return {};
  });
}

}  // namespace ragfs
