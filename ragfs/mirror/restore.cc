#include "ragfs/mirror/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <deque>
#include <map>
#include <ranges>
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
#include "ragfs/mirror/attribute_table.h"
#include "ragfs/mirror/name_checker.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/trash.h"

namespace ragfs {
namespace {

// Storage that holds copies, with its records.
struct CopyStore {
  CopyStore(const Context& ctx, const StoredTree& stored)
      : tree(stored), attributes(ctx, *stored.raw), names(ctx, *stored.raw) {}

  const StoredTree& tree;
  AttributeTable attributes;
  mutable NameChecker names;
  OwnershipRecord record;
};

// One tree of copies: the backup's root, or a folder of the trash.
struct CopyFolder {
  const CopyStore* store;
  Path root;
};

// The start of a folder's walk, which is read for several folders at once.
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
  const CopyStore* store;
  RestoredPath item;
  TreeLease lease = {};      // of a directory above it, which was empty
  TreeLease own_lease = {};  // for the entries of this directory
  bool is_dropped = false;   // its parent has turned out to be no directory of the primary

  // See LockManager::check_covers().
  bool has_lost_lease() const { return lease && !item.action && item.action.error().code == ErrorCode::internal; }
  bool has_raced() const {
    if (item.action) return false;
    return item.action.error().code == ErrorCode::already_exists ||
           item.action.error().code == ErrorCode::lock_conflict;
  }
};

std::string digits_of(std::string text) {
  std::erase_if(text, [](char c) { return c < '0' || c > '9'; });
  return text;
}

// Visits the folders in the order of their precedence. The first one that has a path decides it. The paths are restored
// in batches: the directories from the top down, and then the files.
//
// A directory that is missing or empty gets a tree lock. The paths below it then need neither a lookup nor a lock of
// their own. They are still created exclusively, because the lock does not bind other programs.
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
    RAGFS_ASSIGN_OR_RETURN(const std::vector<CopyFolder> folders, list_folders());
    std::vector<Result<FileInfo>> roots(folders.size());
    run_in_parallel(ctx_, concurrency_, folders.size(), [&](size_t i) { roots[i] = stat_copy(folders[i], root_); });
    // A user who asks to overwrite one file wants other contents, and the mirror may have copied the bad ones. If the
    // trash has the present contents, they are the result of this very command.
    wants_older_ = options_.overwrite && !options_.trash_since;
    for (size_t i = 0; i < folders.size() && wants_older_; ++i) {
      if (roots[i] && is_restored_from_trash(folders[i], *roots[i])) wants_older_ = false;
    }
    const bool has_copy = std::ranges::any_of(roots, [](const Result<FileInfo>& root) { return root.has_value(); });
    if (root_.is_root() && has_copy && is_empty(root_)) add_lease(root_, try_lock(root_));
    Result<void> restored;
    for (size_t first = 0; first < folders.size() && restored; first += concurrency_.max_steps) {
      const size_t count = std::min(concurrency_.max_steps, folders.size() - first);
      restored = restore_folders(std::span(folders).subspan(first, count), std::span(roots).subspan(first, count));
    }
    restore_batch();
    release_leases();  // a read-only directory would keep its lock file
    RAGFS_RETURN_IF_ERROR(restored);
    for (const auto& [dir, mode] : std::views::reverse(final_modes_)) {
      RAGFS_RETURN_IF_ERROR(set_mode(dir, mode, RestoreAction::restored));
    }
    if (has_found_copy_) return {};
    return fail(ErrorCode::not_found, "neither the backup nor its trash has a copy");
  }

 private:
  enum class Lookup : uint8_t { needed, skipped };

  Result<void> add_trash(const StoredTree& tree, std::vector<CopyFolder>& folders) {
    CopyStore& store = stores_.emplace_back(ctx_, tree);
    RAGFS_RETURN_IF_ERROR(store.attributes.load());
    RAGFS_ASSIGN_OR_RETURN(store.record, read_ownership_record(ctx_, *tree.raw));
    if (!options_.uses_trash) return {};
    RAGFS_ASSIGN_OR_RETURN(const std::vector<Path> roots, list_trash_folders(ctx_, *tree.raw));
    for (const Path& root : roots) {
      if (digits_of(root.text()) >= options_.trash_since.value_or("")) folders.push_back({&store, root});
    }
    return {};
  }

  Result<std::vector<CopyFolder>> list_folders() {
    std::vector<CopyFolder> folders;
    RAGFS_RETURN_IF_ERROR(add_trash(trees_.primary, folders));
    if (trees_.backup) RAGFS_RETURN_IF_ERROR(add_trash(*trees_.backup, folders));
    std::ranges::sort(folders, {}, &CopyFolder::root);
    if (trees_.backup) folders.push_back({&stores_.back(), Path()});
    if (!options_.trash_since) std::ranges::reverse(folders);
    return folders;
  }

  // Data that the mirror does not own may still be an older backup, so it is restored if the user names it.
  bool is_unrelated(const CopyFolder& folder, PathView path) const {
    return root_.is_root() && folder.root.view().is_root() && !folder.store->record.is_restorable(path);
  }

  Result<FileInfo> stat_copy(const CopyFolder& folder, PathView path) const {
    const Result<Path> stored = Path::concat(folder.root, path);
    if (!stored || is_reserved_path(path)) return fail_at(ErrorCode::not_found, path);
    RAGFS_ASSIGN_OR_RETURN(FileInfo info, folder.store->tree.plain->stat(ctx_, *stored));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<PathView> alias, folder.store->names.find_alias(*stored));
    if (alias) return fail_at(ErrorCode::not_found, path);
    return info;
  }

  // `roots` are the copies of `root_`.
  Result<void> restore_folders(std::span<const CopyFolder> folders, std::span<const Result<FileInfo>> roots) {
    std::deque<FolderSource> sources;
    for (const CopyFolder& folder : folders) sources.emplace_back(*folder.store->tree.plain, ctx_);
    run_in_parallel(ctx_, concurrency_, folders.size(), [&](size_t i) {
      const bool is_small = !folders[i].root.view().is_root();  // a folder of the trash has one batch of the mirror
      if (!is_small || !roots[i] || !roots[i]->is_dir()) return;
      const Path stored = *Path::concat(folders[i].root, root_);
      sources[i].first_listings = sources[i].prefetch_root(stored, WalkReach::all_listings, WalkExtent::unlimited);
    });
    for (size_t i = 0; i < folders.size(); ++i) {
      if (!roots[i] && is_absence(roots[i].error().code)) continue;
      Result<void> done =
          roots[i] ? restore_from(folders[i], *roots[i], sources[i]) : std::unexpected(roots[i].error());
      if (done) continue;
      const bool is_other_users_trash = done.error().sys_errno == EACCES && !folders[i].root.view().is_root();
      if (!is_other_users_trash) return done;
      report_({.path = Path(root_), .folder = folders[i].root, .action = std::unexpected(done.error())});
    }
    return {};
  }

  Result<void> restore_from(const CopyFolder& folder, const FileInfo& root_info, WalkSource& listings) {
    for (size_t depth = 1; depth < root_.depth(); ++depth) {
      const PathView path = PathView::from_normal(root_.text().substr(0, root_.prefix_bytes(depth)));
      if (is_directory_.contains(hash64(path.text()))) continue;
      RAGFS_ASSIGN_OR_RETURN(const FileInfo info, stat_copy(folder, path));
      add(folder, path, info);
    }
    if (!root_.is_root()) add(folder, root_, root_info);
    Result<void> walked = root_info.is_dir() ? add_subtree(folder, listings) : Result<void>();
    // Of two names that a disk cannot tell apart, that of the earlier folder must win.
    const bool affects_next_folder = primary_names_.may_have_aliases() || (wants_older_ && !root_info.is_dir());
    if (affects_next_folder) restore_batch();
    return walked;
  }

  Result<void> add_subtree(const CopyFolder& folder, WalkSource& listings) {
    WalkRules rules{.reach = WalkReach::all_listings};
    rules.enter = [&](const WalkItem& item) {
      return item.path.text() != "/lost+found" && !is_unrelated(folder, item.path.relative_to(folder.root));
    };
    return walk(listings, *Path::concat(folder.root, root_), rules, [&](const WalkItem& item) -> Result<bool> {
      add(folder, item.path.relative_to(folder.root), *item.info);
      return true;
    });
  }

  bool has_parent(PathView path) const {
    const auto parent = is_directory_.find(hash64(path.parent().text()));
    return parent != is_directory_.end() && parent->second;
  }

  void add(const CopyFolder& folder, PathView path, const FileInfo& copy) {
    if (copy.kind == FileKind::other || is_reserved_path(path) || path.text() == "/lost+found") return;
    has_found_copy_ = true;
    if (is_unrelated(folder, path)) return report_({Path(path), folder.root, copy, RestoreAction::unrelated});
    if (!has_parent(path) || !is_directory_.emplace(hash64(path.text()), copy.is_dir()).second) return;

    RestoredPath item{Path(path), folder.root, copy};
    item.copy.mode = folder.store->attributes.mode_of(*Path::concat(folder.root, path), copy);
    batch_.push_back({folder.store, std::move(item)});
    batch_size_.add(copy.is_dir() ? 0 : copy.size, folder.store->tree.plain->traits(), trees_.primary.plain->traits());
    if (batch_size_.is_full()) restore_batch();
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
    // A single lock is usually that of the whole restore, which the later folders need too.
    if (leases_.size() > 1) release_leases(/*keeps=*/tasks.back().item.path);
    for (const RestoreTask& task : tasks) {
      const RestoredPath& item = task.item;
      if (task.is_dropped) continue;
      const bool is_equal_file = !item.copy.is_dir() && item.action == RestoreAction::equal;
      if (wants_older_ && item.path.view() == root_ && is_equal_file) is_directory_.erase(hash64(item.path.text()));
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
    // The conflict may have been with the lock of a killed restore, which has expired by now.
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
    is_directory_[hash64(item.path.text())] = is_usable;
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
    return lease && is_empty(dir) ? lease : nullptr;  // a writer may have come first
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

  // Releases the leases, except for the one that covers the path `keeps`.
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

  // --- These run on several threads ---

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

  // Whether the primary has another entry under the name of `item`. That is normal for an old name in the trash.
  // Errors: already_exists for a current copy.
  Result<bool> is_superseded(const RestoredPath& item) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<PathView> alias, primary_names_.find_alias(item.path));
    if (!alias || !item.folder.view().is_root()) return alias.has_value();
    return fail(ErrorCode::already_exists,
                "the primary cannot tell this name from another one in its directory; rename that one first");
  }

  // For a path that this command has created, a refusal means that the disk stores no modes.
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
    const bool is_wanted = item.path.view().is_within(root_);  // and not only an ancestor
    RestoreAction action = RestoreAction::restored;
    if (existing) {
      const bool changes_mode = options_.overwrite && is_wanted && !has_mode(existing->mode, item);
      action = changes_mode ? RestoreAction::overwritten : RestoreAction::equal;
    }
    if (action != RestoreAction::equal && !options_.dry_run) {
      const CreationHints hints{.is_absent = true, .has_parent = true};
      if (!existing) RAGFS_RETURN_IF_ERROR(trees_.target.mkdir(ctx_, target, kDefaultDirMode, hints));
      // The final mode follows the entries.
      if (stores_modes(*trees_.primary.raw)) RAGFS_RETURN_IF_ERROR(set_mode(target, item.copy.mode | 0700, action));
    }
    if (is_wanted && !task.lease && (!existing || is_empty(item.path))) task.own_lease = try_lock(item.path);
    return action;
  }

  // In the trash, a path does not start with the account whose key it needs.
  Context context_for(PathView path) const {
    Context as_owner = ctx_;
    as_owner.account = path.text().substr(1, path.prefix_bytes(1) - 1);
    return as_owner;
  }

  bool has_content(PathView path, const Result<DataSource>& content) {
    const ComparedTree primary(*trees_.primary.plain, digests_, "primary");
    return have_same_bytes(primary.open(ctx_, path), content).value_or(false);
  }

  bool is_restored_from_trash(const CopyFolder& folder, const FileInfo& copy) {
    if (copy.is_dir() || folder.root.view().is_root()) return false;
    const Context as_owner = context_for(root_);
    return has_content(root_, open_copy(as_owner, *folder.store, {Path(root_), folder.root, copy}));
  }

  // The result borrows `ctx`.
  Result<DataSource> open_copy(const Context& ctx, const CopyStore& store, const RestoredPath& item) {
    const Path stored = *Path::concat(item.folder, item.path);
    RAGFS_ASSIGN_OR_RETURN(DataSource content, ComparedTree(*store.tree.plain, digests_, "copy").open(ctx, stored));
    RAGFS_ASSIGN_OR_RETURN(const bool is_unencrypted, store.tree.lacks_encryption(ctx, stored, content.size));
    if (!is_unencrypted) return content;
    // The mirror encrypts every copy, but a backup that it took over may have plaintext.
    const BackupHeader& header = store.record.header;
    if (header == BackupHeader() || item.copy.mtime_ns < header.taken_over_at_ns) return content;
    RAGFS_ASSIGN_OR_RETURN(const Bytes bytes, content.read(0, content.size));
    if (header.taken_over_at_ns != 0 && is_plain_text(bytes.view())) return content;
    return fail(ErrorCode::invalid_data,
                "the copy has lost its encryption header; try --trash-since or another backup");
  }

  Result<RestoreAction> restore_file(const RestoreTask& task, Lookup lookup) {
    const RestoredPath& item = task.item;
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, item.path);
    RAGFS_ASSIGN_OR_RETURN(const Path target, Path::concat(trees_.mount, item.path));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> existing, find_existing(item.path, lookup));
    RAGFS_ASSIGN_OR_RETURN(const bool is_old_name, is_superseded(item));
    if (is_old_name) return RestoreAction::kept;
    if (existing && existing->kind != FileKind::file) return RestoreAction::kept;
    if (!existing && options_.dry_run) return RestoreAction::restored;
    const Context as_owner = context_for(item.path);
    RAGFS_ASSIGN_OR_RETURN(const DataSource content, open_copy(as_owner, *task.store, item));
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
  std::deque<CopyStore> stores_;
  NameChecker primary_names_{ctx_, *trees_.primary.raw};
  DigestCache digests_;
  std::unordered_map<uint64_t, bool> is_directory_ = {{hash64("/"), true}};  // of the decided paths, by their hash
  std::vector<RestoreTask> batch_;
  BatchSize batch_size_;
  std::map<Path, TreeLease> leases_;                    // by directory; at most one batch and one more
  std::vector<std::pair<Path, uint32_t>> final_modes_;  // of directories that become read-only after their files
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
