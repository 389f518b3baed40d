#include "ragfs/mirror/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <deque>
#include <map>
#include <ranges>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/tree_compare.h"
#include "ragfs/fs/walk.h"
#include "ragfs/mirror/copy_folders.h"

namespace ragfs {
namespace {

// A WalkSource whose first listings can be fetched before the walk, so that several folders can be listed in parallel.
class FolderSource final : public WalkSource {
 public:
  using WalkSource::WalkSource;

  Result<Listings> prefetch_root(PathView root, WalkReach reach, WalkExtent extent) override {
    return first_listings ? *std::exchange(first_listings, std::nullopt)
                          : WalkSource::prefetch_root(root, reach, extent);
  }

  std::optional<Result<Listings>> first_listings;
};

struct RestoreTask {
  CopyFolder folder;
  RestoredPath item;
  // The tree lock that the restore holds on a directory above this path, if that directory was missing or empty.
  TreeLease lease = {};
  TreeLease own_lease = {};   // the tree lock that this task has taken on its own directory
  bool is_dropped = false;    // the task is skipped, because its parent could not be restored as a directory
  bool has_vanished = false;  // the copy was listed, but was gone when it was read

  // Whether the write failed because the tree lock is no longer held, which LockManager::check_covers() reports as
  // `internal`.
  bool has_lost_lease() const { return lease && !item.action && item.action.error().code == ErrorCode::internal; }
  bool has_raced() const {
    if (item.action) return false;
    return item.action.error().code == ErrorCode::already_exists ||
           item.action.error().code == ErrorCode::lock_conflict;
  }
};

// Whether a read has failed because the file is no longer at its path.
bool is_gone(const Error& error) { return is_absence(error.code) || error.code == ErrorCode::is_a_directory; }

// Runs one restore. It visits the CopyFolders in the order of their precedence, and takes each path from the first
// folder that has it. The paths are restored in batches: the directories from the top down, and then the files.
//
// A running mirror cannot hide a copy from the restore, because it puts the copy into the trash no later than it
// removes the copy from its place. The trash is listed again after all reads of the backup's root, so that listing has
// every copy that those reads have missed.
//
// A directory that is missing or empty gets a tree lock. The paths below it then need neither a lookup nor a lock of
// their own. Files are still created exclusively, because other programs ignore the lock.
class Restorer {
 public:
  Restorer(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
           const std::function<void(const RestoredPath&)>& report)
      : ctx_(ctx),
        trees_(trees),
        root_(root),
        options_(options),
        report_(report),
        concurrency_(
            Concurrency::between(trees.primary.raw->traits(), trees.backup.value_or(trees.primary).raw->traits())) {
    ctx_.bypass.cache = true;
  }

  Result<void> run() {
    RAGFS_RETURN_IF_ERROR(folders_.open());
    // A user who restores a single file with `--overwrite` wants to replace its present contents, but the mirror may
    // already have copied those bad contents. So skip the copies that equal the file, and use an older one. Do not do
    // this if the file equals a copy in the trash: we assume that an earlier run of the command has restored it.
    wants_older_ = options_.overwrite && !options_.trash_since && !root_.is_root() && !is_restored_from_trash();
    const bool has_folders = trees_.backup || !folders_.initial_trash().empty();
    if (root_.is_root() && has_folders && is_empty(root_)) add_lease(root_, try_lock(root_));
    const Result<void> restored = restore_all_folders();
    // Release the locks before the final modes are set, because a lock file cannot be removed from a read-only
    // directory.
    release_leases();
    RAGFS_RETURN_IF_ERROR(restored);
    for (const auto& [path, item] : vanished_) report_(item);
    for (const auto& [dir, mode] : std::views::reverse(final_modes_)) {
      RAGFS_RETURN_IF_ERROR(set_mode(dir, mode, RestoreAction::restored));
    }
    if (has_found_copy_) return {};
    return fail(ErrorCode::not_found, "neither the backup nor its trash has a copy");
  }

 private:
  enum class Lookup : uint8_t { needed, skipped };
  enum class Decided : uint8_t { file, directory, unusable_directory };

  Result<void> restore_all_folders() {
    if (options_.trash_since) RAGFS_RETURN_IF_ERROR(restore_in_order(folders_.initial_trash()));
    RAGFS_RETURN_IF_ERROR(restore_in_order(folders_.current()));
    if (!options_.uses_trash) return {};
    RAGFS_RETURN_IF_ERROR(restore_from_present_trash());
    // Read the trash once more if a mirror is retrying a failed removal or overwrite. A successful retry moves the copy
    // from the trash folder of the first attempt to a new folder, so our previous pass may have missed that copy.
    return folders_.has_retries() ? restore_from_present_trash() : Result<void>();
  }

  Result<void> restore_from_present_trash() {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<CopyFolder> folders, folders_.list_trash_again());
    return restore_in_order(folders);
  }

  // Restores from `folders`, and finishes the last batch, so that all chosen copies have been read when it returns.
  Result<void> restore_in_order(std::span<const CopyFolder> folders) {
    Result<void> restored;
    for (size_t first = 0; first < folders.size() && restored; first += concurrency_.max_steps) {
      restored = restore_folders(folders.subspan(first, std::min(concurrency_.max_steps, folders.size() - first)));
    }
    restore_batch();
    return restored;
  }

  Result<void> restore_folders(std::span<const CopyFolder> folders) {
    std::vector<Result<FileInfo>> roots(folders.size());  // for each folder, its copy of the path to restore
    std::deque<FolderSource> sources;
    for (const CopyFolder& folder : folders) sources.emplace_back(*folder.store->tree.plain, ctx_);
    run_in_parallel(ctx_, concurrency_, folders.size(), [&](size_t i) {
      roots[i] = folders_.stat(folders[i], root_);
      // List a trash folder completely in advance. It is small, because it holds only one batch of the mirror.
      const bool is_small = folders[i].is_trash();
      if (!is_small || !roots[i] || !roots[i]->is_dir()) return;
      const Path stored = *Path::concat(folders[i].root, root_);
      sources[i].first_listings = sources[i].prefetch_root(stored, WalkReach::all_listings, WalkExtent::unlimited);
    });
    for (size_t i = 0; i < folders.size(); ++i) {
      const CopyFolder& folder = folders[i];
      if (!roots[i] && is_absence(roots[i].error().code)) continue;
      Result<void> done = roots[i] ? restore_from(folder, *roots[i], sources[i]) : std::unexpected(roots[i].error());
      if (done) continue;
      if (is_absence(done.error().code) && tolerate_vanished_root(folder, *roots[i])) continue;
      const bool is_other_users_trash = done.error().sys_errno == EACCES && folder.is_trash();
      if (!is_other_users_trash) return done;
      if (!denied_folders_.insert(folder.root).second) continue;
      report_({.path = Path(root_), .folder = folder.root, .action = std::unexpected(done.error())});
    }
    return {};
  }

  // Handles a copy of `root_` that has vanished from `folder` since its lookup. Returns false if the restore must fail.
  bool tolerate_vanished_root(const CopyFolder& folder, const FileInfo& copy) {
    if (!folders_.is_selected(folder)) return true;
    if (!folders_.may_move(folder)) return false;
    // If the whole mount is being restored, the folder itself has vanished. That is normal for a trash folder in an
    // object store, where a directory disappears with its last file. It is an error for the backup's root.
    if (root_.is_root()) return folder.is_trash();
    add_vanished({Path(root_), folder.root, copy});
    return true;
  }

  void add_vanished(RestoredPath item) {
    item.action = fail(ErrorCode::not_found,
                       "its copy was removed during the restore, and is not in the trash; repeat the command");
    const Path path = item.path;
    vanished_.insert_or_assign(path, std::move(item));
  }

  Result<void> restore_from(const CopyFolder& folder, const FileInfo& root_info, WalkSource& listings) {
    if (!root_.is_root()) RAGFS_RETURN_IF_ERROR(add_if_selected(folder, root_, root_info));
    Result<void> walked = root_info.is_dir() ? add_subtree(folder, listings) : Result<void>();
    // Paths are normally collected into batches across several folders of copies. In two cases, restore the collected
    // paths now, because the result decides what is taken from the next folder:
    // - If the primary's disk cannot tell two names apart, the name from this folder must be created first.
    // - With `wants_older_`, this folder's copy is skipped if it equals the file, and the next folder must supply one.
    const bool affects_next_folder = primary_names_.may_have_aliases() || (wants_older_ && !root_info.is_dir());
    if (affects_next_folder) restore_batch();
    return walked;
  }

  Result<void> add_subtree(const CopyFolder& folder, WalkSource& listings) {
    WalkRules rules{.reach = WalkReach::all_listings};
    rules.enter = [&](const WalkItem& item) {
      return item.path.text() != "/lost+found" && !folders_.is_unrelated(folder, item.path.relative_to(folder.root));
    };
    rules.on_listing = [&](PathView dir, const std::vector<FileInfo>& entries) {
      return folders_.on_listing(folder, dir, entries);
    };
    return walk(listings, *Path::concat(folder.root, root_), rules, [&](const WalkItem& item) -> Result<bool> {
      RAGFS_RETURN_IF_ERROR(add_if_selected(folder, item.path.relative_to(folder.root), *item.info));
      return true;
    });
  }

  // Adds a copy if the options select its folder. A copy that a mirror has moved during the restore is added even from
  // a trash folder that is older than `trash_since`, because it may have been a current copy when the restore began.
  Result<void> add_if_selected(const CopyFolder& folder, PathView path, const FileInfo& copy) {
    const bool is_in_selected_folder = folders_.is_selected(folder);
    if (!is_in_selected_folder && !folders_.has_arrived(folder, path) && !vanished_.contains(Path(path))) return {};
    if (path == root_ || !is_in_selected_folder) RAGFS_RETURN_IF_ERROR(add_ancestors(folder, path));
    add(folder, path, copy);
    return {};
  }

  Result<void> add_ancestors(const CopyFolder& folder, PathView path) {
    for (size_t depth = 1; depth < path.depth(); ++depth) {
      const PathView dir = PathView::from_normal(path.text().substr(0, path.prefix_bytes(depth)));
      if (decided(dir) == Decided::directory) continue;
      RAGFS_ASSIGN_OR_RETURN(const FileInfo info, folders_.stat(folder, dir));
      add(folder, dir, info);
    }
    return {};
  }

  std::optional<Decided> decided(PathView path) const {
    const auto found = decided_.find(hash64(path.text()));
    return found == decided_.end() ? std::nullopt : std::optional(found->second);
  }

  bool has_parent(PathView path) const { return decided(path.parent()) == Decided::directory; }

  void add(const CopyFolder& folder, PathView path, const FileInfo& copy) {
    if (copy.kind == FileKind::other || is_reserved_path(path) || path.text() == "/lost+found") return;
    has_found_copy_ = true;
    RestoredPath item{Path(path), folder.root, copy};
    if (folders_.is_unrelated(folder, path)) return report_as(RestoreAction::unrelated, std::move(item));
    const auto vanished = vanished_.find(item.path);
    if (vanished != vanished_.end() && vanished->second.copy.kind == copy.kind) vanished_.erase(vanished);
    if (!has_parent(path)) return;
    if (const std::optional<Decided> earlier = decided(path)) {
      // This path was already taken from an earlier folder of copies. If a file replaced a directory during the
      // restore, or the reverse, only one of the two can be restored, so report the other one as `kept`.
      const bool is_other_kind = *earlier == (copy.is_dir() ? Decided::file : Decided::directory);
      if (is_other_kind && folders_.has_arrived(folder, path)) report_as(RestoreAction::kept, std::move(item));
      return;
    }

    decided_.emplace(hash64(path.text()), copy.is_dir() ? Decided::directory : Decided::file);
    item.copy.mode = folders_.mode_of(folder, path, copy);
    batch_.push_back({folder, std::move(item)});
    batch_size_.add(copy.is_dir() ? 0 : copy.size, folder.store->tree.plain->traits(), trees_.primary.plain->traits());
    if (batch_size_.is_full()) restore_batch();
  }

  void report_as(RestoreAction action, RestoredPath item) const {
    item.action = action;
    report_(item);
  }

  void restore_batch() {
    std::vector<RestoreTask> tasks = std::exchange(batch_, {});
    batch_size_ = {};
    if (tasks.empty()) return;
    std::vector<RestoreTask*> files;
    std::vector<RestoreTask*> directories;
    std::vector<PathView> paths;
    for (RestoreTask& task : tasks) {
      (task.item.copy.is_dir() ? directories : files).push_back(&task);
      if (task.item.copy.is_dir()) paths.push_back(task.item.path);
    }
    for (const std::vector<size_t>& indexes : group_by_depth(paths)) {
      std::vector<RestoreTask*> level;
      for (const size_t i : indexes) level.push_back(directories[i]);
      run_tasks(level);
      for (RestoreTask* const task : level) on_directory(*task);
    }
    run_tasks(files);
    for (RestoreTask& task : tasks) task.lease.reset();
    // If the restore holds only one tree lock, keep it, because it usually covers the whole restore and the later
    // batches need it too. Of several locks, keep only the one that covers this batch's last path.
    if (leases_.size() > 1) release_leases(/*keeps=*/tasks.back().item.path);
    for (const RestoreTask& task : tasks) {
      const RestoredPath& item = task.item;
      if (task.is_dropped) continue;
      if (task.has_vanished && folders_.may_move(task.folder)) {
        decided_.erase(hash64(item.path.text()));
        add_vanished(item);
        continue;
      }
      const bool is_equal_file = !item.copy.is_dir() && item.action == RestoreAction::equal;
      if (wants_older_ && item.path.view() == root_ && is_equal_file) decided_.erase(hash64(item.path.text()));
      report_(item);
    }
  }

  void run_tasks(std::vector<RestoreTask*> tasks) {
    for (RestoreTask* const task : tasks) {
      task->is_dropped = !has_parent(task->item.path);
      task->lease = lease_above(task->item.path);
    }
    const auto run = [&](RestoreTask& task, Lookup lookup) {
      task.item.action = task.item.copy.is_dir() ? restore_directory(task, lookup) : restore_file(task, lookup);
    };
    run_in_parallel(ctx_, concurrency_, tasks.size(), [&](size_t i) {
      if (!tasks[i]->is_dropped) run(*tasks[i], tasks[i]->lease ? Lookup::skipped : Lookup::needed);
    });
    // Retry the tasks that found their path already existing, met a lock conflict, or lost their tree lock. The
    // conflicting lock may have belonged to a restore that was killed, and may have expired by now.
    std::erase_if(tasks, [](const RestoreTask* task) { return !task->has_raced() && !task->has_lost_lease(); });
    for (RestoreTask* const task : tasks) {
      if (!task->has_lost_lease()) continue;
      const TreeLease lost = std::move(task->lease);
      std::erase_if(leases_, [&](const auto& held) { return held.second == lost; });
    }
    const Concurrency repeating = primary_names_.may_have_aliases() ? Concurrency() : concurrency_;
    run_in_parallel(ctx_, repeating, tasks.size(), [&](size_t i) { run(*tasks[i], Lookup::needed); });
  }

  void on_directory(RestoreTask& task) {
    const RestoredPath& item = task.item;
    const bool is_usable = !task.is_dropped && item.action && *item.action != RestoreAction::kept;
    if (!is_usable) decided_[hash64(item.path.text())] = Decided::unusable_directory;
    add_lease(item.path, std::move(task.own_lease));
    const bool was_changed = is_usable && *item.action != RestoreAction::equal && !options_.dry_run;
    if (was_changed && stores_modes(*trees_.primary.raw) && (item.copy.mode & 0700) != 0700) {
      final_modes_.emplace_back(*Path::concat(trees_.mount, item.path), item.copy.mode);
    }
  }

  // --- Tree locks ---

  bool is_empty(PathView dir) const {
    constexpr size_t kMaxOwnEntries = 32;
    const auto entries = trees_.primary.raw->read_dir(ctx_, dir, {.max_entries = kMaxOwnEntries, .names_only = true});
    if (!entries) return false;
    for (const FileInfo& entry : *entries) {
      if (dir.is_root() && entry.name == "lost+found") continue;
      const Result<Path> path = Path::join(dir, entry.name);
      if (!path || !is_reserved_path(*path)) return false;
    }
    return true;
  }

  TreeLease try_lock(PathView dir) const {
    if (options_.dry_run) return std::make_shared<const std::string>();
    const Result<Path> target = Path::concat(trees_.mount, dir);
    TreeLease lease = target ? trees_.try_lock_tree(*target) : nullptr;
    // Check for entries after locking, because another writer may have created one before we got the lock.
    return lease && is_empty(dir) ? lease : nullptr;
  }

  void add_lease(PathView dir, TreeLease lease) {
    if (lease) leases_.emplace(dir, std::move(lease));
  }

  TreeLease lease_above(PathView path) const {
    for (PathView at = path; !at.is_root(); at = at.parent()) {
      if (const auto found = leases_.find(Path(at.parent())); found != leases_.end()) return found->second;
    }
    return nullptr;
  }

  // Releases the tree locks, except for the lock that covers the path `keeps`.
  void release_leases(std::optional<PathView> keeps = {}) {
    std::vector<TreeLease> released;
    std::erase_if(leases_, [&](const auto& held) {
      if (keeps && keeps->is_within(held.first)) return false;
      released.push_back(held.second);
      return true;
    });
    const UninterruptibleScope also_after_an_interrupt;
    run_in_parallel({}, concurrency_, released.size(), [&](size_t i) { released[i].reset(); });
  }

  // --- The methods below run concurrently on several threads ---

  Context context_of(const RestoreTask& task) const {
    Context locked = ctx_;
    if (task.lease) locked.lease_ref = *task.lease;
    return locked;
  }

  Result<std::optional<FileInfo>> find_existing(PathView path, Lookup lookup) const {
    if (lookup == Lookup::skipped) return std::optional<FileInfo>();
    Result<FileInfo> info = trees_.primary.plain->stat(ctx_, path);
    if (info) return std::optional(*std::move(info));
    if (is_absence(info.error().code)) return std::optional<FileInfo>();
    return std::unexpected(info.error());
  }

  // Returns true if `item` comes from the trash and must be skipped, because the primary's disk confuses its name with
  // an existing entry. That is normal after a rename such as "Notes" to "notes". If a current copy has such a conflict,
  // the function fails with already_exists, because that file should have been restored.
  Result<bool> is_superseded(const RestoredPath& item) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<PathView> alias, primary_names_.find_alias(item.path));
    if (!alias || !item.folder.view().is_root()) return alias.has_value();
    return fail(ErrorCode::already_exists,
                "the primary cannot tell this name from another one in its directory; rename that one first");
  }

  // Sets the permission bits of `target`. A disk that does not support permission bits causes no error for a path that
  // this restore has created. For an overwritten path it does, because the bits may have been the only difference.
  Result<void> set_mode(PathView target, uint32_t mode, RestoreAction action) const {
    Result<void> changed = trees_.target.chmod(ctx_, target, mode);
    if (changed || action != RestoreAction::restored) return changed;
    return is_unsupported(-changed.error().sys_errno) ? Result<void>() : changed;
  }

  bool has_mode(uint32_t actual, const RestoredPath& item) const {
    return !stores_modes(*trees_.primary.raw) || (actual & kCopiedModeBits) == item.copy.mode;
  }

  Result<RestoreAction> restore_directory(RestoreTask& task, Lookup lookup) {
    const RestoredPath& item = task.item;
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, item.path);
    RAGFS_ASSIGN_OR_RETURN(const Path target, Path::concat(trees_.mount, item.path));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> existing, find_existing(item.path, lookup));
    RAGFS_ASSIGN_OR_RETURN(const bool is_old_name, is_superseded(item));
    if (is_old_name) return RestoreAction::kept;
    if (existing && !existing->is_dir()) return RestoreAction::kept;
    const bool is_wanted = item.path.view().is_within(root_);  // false for an ancestor of `root_`
    RestoreAction action = RestoreAction::restored;
    if (existing) {
      const bool changes_mode = options_.overwrite && is_wanted && !has_mode(existing->mode, item);
      action = changes_mode ? RestoreAction::overwritten : RestoreAction::equal;
    }
    if (action != RestoreAction::equal && !options_.dry_run) {
      const CreationHints hints{.is_absent = true, .has_parent = true};
      if (!existing) RAGFS_RETURN_IF_ERROR(trees_.target.mkdir(ctx_, target, kDefaultDirMode, hints));
      // Keep the directory writable for now. run() sets the final mode after the entries have been restored.
      if (stores_modes(*trees_.primary.raw)) RAGFS_RETURN_IF_ERROR(set_mode(target, item.copy.mode | 0700, action));
    }
    if (is_wanted && !task.lease && (!existing || is_empty(item.path))) task.own_lease = try_lock(item.path);
    return action;
  }

  // Returns a context that names the account of `path`, whose key decrypts the copy. The account is normally the first
  // component of the stored path, but that is not so in the trash.
  Context context_for(PathView path) const {
    Context as_owner = ctx_;
    as_owner.account = path.text().substr(1, path.prefix_bytes(1) - 1);
    return as_owner;
  }

  bool has_content(PathView path, const Result<DataSource>& content) {
    const ComparedTree primary(*trees_.primary.plain, digests_, "primary");
    return have_same_bytes(primary.open(ctx_, path), content).value_or(false);
  }

  // Whether the primary's file at `root_` equals one of its copies in the trash.
  bool is_restored_from_trash() {
    const std::vector<CopyFolder>& trash = folders_.initial_trash();
    std::vector<Result<FileInfo>> copies(trash.size());
    run_in_parallel(ctx_, concurrency_, trash.size(), [&](size_t i) { copies[i] = folders_.stat(trash[i], root_); });
    const Context as_owner = context_for(root_);
    for (size_t i = 0; i < trash.size(); ++i) {
      if (!copies[i] || copies[i]->is_dir()) continue;
      const RestoredPath item{Path(root_), trash[i].root, *copies[i]};
      if (has_content(root_, open_copy(as_owner, *trash[i].store, item))) return true;
    }
    return false;
  }

  // The result borrows `ctx`.
  Result<DataSource> open_copy(const Context& ctx, const CopyStore& store, const RestoredPath& item) {
    const Path stored = *Path::concat(item.folder, item.path);
    RAGFS_ASSIGN_OR_RETURN(DataSource content, ComparedTree(*store.tree.plain, digests_, "copy").open(ctx, stored));
    RAGFS_ASSIGN_OR_RETURN(const bool is_unencrypted, store.tree.lacks_encryption(ctx, stored, content.size));
    if (!is_unencrypted) return content;
    // The copy is unencrypted, although the mirror encrypts every copy. Accept it only if another program may have
    // written it. That is so if the backup has no ownership record. It is also so if the mirror took over existing
    // data, and the copy either dates from before the takeover or is plain text.
    const BackupHeader& header = store.record.header;
    if (header == BackupHeader() || item.copy.mtime_ns < header.taken_over_at_ns) return content;
    RAGFS_ASSIGN_OR_RETURN(const Bytes bytes, content.read(0, content.size));
    if (header.taken_over_at_ns != 0 && is_plain_text(bytes.view())) return content;
    return fail(ErrorCode::invalid_data,
                "the copy has lost its encryption header; try --trash-since or another backup");
  }

  // Like open_copy(), but sets `task.has_vanished` if the copy is gone. That includes a large file that vanishes while
  // it is being read.
  Result<DataSource> open_listed_copy(const Context& ctx, RestoreTask& task) {
    Result<DataSource> content = open_copy(ctx, *task.folder.store, task.item);
    task.has_vanished = !content && is_gone(content.error());
    if (!content) return content;
    content->read = [&task, read = std::move(content->read)](uint64_t offset, uint64_t size) {
      Result<Bytes> part = read(offset, size);
      if (!part && is_gone(part.error())) task.has_vanished = true;
      return part;
    };
    return content;
  }

  Result<RestoreAction> restore_file(RestoreTask& task, Lookup lookup) {
    const RestoredPath& item = task.item;
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, item.path);
    RAGFS_ASSIGN_OR_RETURN(const Path target, Path::concat(trees_.mount, item.path));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> existing, find_existing(item.path, lookup));
    RAGFS_ASSIGN_OR_RETURN(const bool is_old_name, is_superseded(item));
    if (is_old_name) return RestoreAction::kept;
    if (existing && existing->kind != FileKind::file) return RestoreAction::kept;
    if (!existing && options_.dry_run) return RestoreAction::restored;
    const Context as_owner = context_for(item.path);
    RAGFS_ASSIGN_OR_RETURN(const DataSource content, open_listed_copy(as_owner, task));
    if (!existing) {
      RAGFS_RETURN_IF_ERROR(write(target, content, task, RestoreAction::restored));
      return RestoreAction::restored;
    }
    if (has_content(item.path, content) && has_mode(existing->mode, item)) return RestoreAction::equal;
    if (!options_.overwrite) return RestoreAction::kept;
    if (options_.dry_run) return RestoreAction::overwritten;
    if ((existing->mode & 0200) == 0) RAGFS_RETURN_IF_ERROR(trees_.target.chmod(ctx_, target, 0600));
    RAGFS_RETURN_IF_ERROR(write(target, content, task, RestoreAction::overwritten));
    return RestoreAction::overwritten;
  }

  Result<void> write(PathView target, const DataSource& content, const RestoreTask& task, RestoreAction action) const {
    const RestoredPath& item = task.item;
    const WriteOptions options{.hints = {.is_not_directory = true, .has_parent = true}};
    const WriteFlag flag = action == RestoreAction::restored ? WriteFlag::create_new : WriteFlag::create;
    RAGFS_ASSIGN_OR_RETURN(const WriteResult written,
                           trees_.target.write_from(context_of(task), target, content, flag, options));
    if (has_mode(written.meta.mode, item)) return {};
    return set_mode(target, item.copy.mode, action);
  }

  Context ctx_;
  const RestoreTrees& trees_;
  const PathView root_;
  const RestoreOptions& options_;
  const std::function<void(const RestoredPath&)>& report_;
  const Concurrency concurrency_;
  CopyFolders folders_{ctx_, trees_, root_, options_, concurrency_};
  NameChecker primary_names_{ctx_, *trees_.primary.raw};
  DigestCache digests_;
  // The paths for which a copy has already been chosen, keyed by the hash of the path.
  std::unordered_map<uint64_t, Decided> decided_ = {{hash64("/"), Decided::directory}};
  // The copies that vanished after they were listed. Each is reported as an error unless it is found in the trash.
  std::map<Path, RestoredPath> vanished_;
  std::set<Path> denied_folders_;  // unreadable trash folders that have already been reported
  std::vector<RestoreTask> batch_;
  BatchSize batch_size_;
  // The tree locks that the restore holds, keyed by directory: those of the current batch of paths, and at most one
  // from an earlier batch.
  std::map<Path, TreeLease> leases_;
  // The modes to set at the end, for directories whose mode would have prevented restoring their entries.
  std::vector<std::pair<Path, uint32_t>> final_modes_;
  bool wants_older_ = false;
  bool has_found_copy_ = false;
};

}  // namespace

Result<bool> had_public_primary(const Context& ctx, const StoredTree& backup) {
  AttributeTable attributes(ctx, *backup.raw);
  RAGFS_RETURN_IF_ERROR(attributes.load());
  return attributes.get(PathView()).mode.has_value();
}

Result<void> restore_files(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
                           const std::function<void(const RestoredPath&)>& report) {
  return Restorer(ctx, trees, root, options, report).run();
}

}  // namespace ragfs
