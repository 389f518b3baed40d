#include "ragfs/mirror/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <deque>
#include <ranges>
#include <unordered_map>
#include <utility>
#include <vector>

#include "ragfs/backends/local/temp_files.h"
#include "ragfs/base/hash.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/tree_compare.h"
#include "ragfs/fs/walk.h"
#include "ragfs/mirror/attribute_table.h"
#include "ragfs/mirror/name_checker.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/parallel.h"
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

std::string digits_of(std::string text) {
  std::erase_if(text, [](char c) { return c < '0' || c > '9'; });
  return text;
}

// Visits the folders in the order of their precedence. The first one that has a path decides it.
class Restorer {
 public:
  Restorer(const Context& ctx, const RestoreTrees& trees, PathView root, const RestoreOptions& options,
           const std::function<void(const RestoredPath&)>& report)
      : ctx_(ctx), trees_(trees), root_(root), options_(options), report_(report) {
    ctx_.bypass.cache = true;
  }

  Result<void> run() {
    RAGFS_ASSIGN_OR_RETURN(const std::vector<CopyFolder> folders, list_folders());
    std::vector<Result<FileInfo>> roots(folders.size());
    run_in_parallel(ctx_, folders.size(), [&](size_t i) { roots[i] = stat_copy(folders[i], root_); });
    // A user who asks to overwrite one file wants other contents, and the mirror may have copied the bad ones. If the
    // trash has the present contents, they are the result of this very command.
    wants_older_ = options_.overwrite && !options_.trash_since;
    for (size_t i = 0; i < folders.size() && wants_older_; ++i) {
      if (roots[i] && is_restored_from_trash(folders[i], *roots[i])) wants_older_ = false;
    }
    for (size_t i = 0; i < folders.size(); ++i) {
      if (!roots[i] && is_absence(roots[i].error().code)) continue;
      Result<void> done = roots[i] ? restore_from(folders[i], *roots[i]) : std::unexpected(roots[i].error());
      if (done) continue;
      const bool is_other_users_trash = done.error().sys_errno == EACCES && !folders[i].root.view().is_root();
      if (!is_other_users_trash) return done;
      report_({.path = Path(root_), .folder = folders[i].root, .action = std::unexpected(done.error())});
    }
    for (const auto& [dir, mode] : std::views::reverse(final_modes_)) {
      RAGFS_RETURN_IF_ERROR(set_mode(dir, mode, RestoreAction::restored));
    }
    if (has_found_copy_) return {};
    return fail(ErrorCode::not_found, "neither the backup nor its trash has a copy");
  }

 private:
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

  Result<void> restore_from(const CopyFolder& folder, const FileInfo& root_info) {
    for (size_t depth = 1; depth <= root_.depth(); ++depth) {
      const PathView path = PathView::from_normal(root_.text().substr(0, root_.prefix_bytes(depth)));
      RAGFS_ASSIGN_OR_RETURN(const FileInfo info, stat_copy(folder, path));
      add(folder, path, info);
    }
    Result<void> walked = root_info.is_dir() ? add_subtree(folder) : Result<void>();
    restore_batch(folder);
    return walked;
  }

  Result<void> add_subtree(const CopyFolder& folder) {
    WalkRules rules{.reach = WalkReach::all_listings};
    rules.enter = [&](const WalkItem& item) {
      return item.path.text() != "/lost+found" && !is_unrelated(folder, item.path.relative_to(folder.root));
    };
    WalkSource listings(*folder.store->tree.plain, ctx_);
    return walk(listings, *Path::concat(folder.root, root_), rules, [&](const WalkItem& item) -> Result<bool> {
      add(folder, item.path.relative_to(folder.root), *item.info);
      return true;
    });
  }

  void add(const CopyFolder& folder, PathView path, const FileInfo& copy) {
    if (copy.kind == FileKind::other || is_reserved_path(path) || path.text() == "/lost+found") return;
    has_found_copy_ = true;
    if (is_unrelated(folder, path)) return report_({Path(path), folder.root, copy, RestoreAction::unrelated});
    const auto parent = is_directory_.find(hash64(path.parent().text()));
    if (parent == is_directory_.end() || !parent->second) return;
    const auto [decided, is_first] = is_directory_.emplace(hash64(path.text()), false);
    if (!is_first) return;

    RestoredPath item{Path(path), folder.root, copy};
    item.copy.mode = folder.store->attributes.mode_of(*Path::concat(folder.root, path), copy);
    if (!copy.is_dir()) {
      batch_.push_back(std::move(item));
      if (batch_.size() >= kMirrorBatchPaths) restore_batch(folder);
      return;
    }
    item.action = restore_directory(item);
    decided->second = item.action && *item.action != RestoreAction::kept;
    report_(item);
  }

  void restore_batch(const CopyFolder& folder) {
    std::vector<RestoredPath> items = std::exchange(batch_, {});
    run_in_parallel(ctx_, items.size(), [&](size_t i) { items[i].action = restore_file(*folder.store, items[i]); });
    for (RestoredPath& item : items) {
      const bool has_raced = !item.action && item.action.error().code == ErrorCode::already_exists;
      if (has_raced) item.action = restore_file(*folder.store, item);
      const bool tries_older = wants_older_ && item.path.view() == root_ && item.action == RestoreAction::equal;
      if (tries_older) is_directory_.erase(hash64(item.path.text()));
      report_(item);
    }
  }

  Result<std::optional<FileInfo>> find_existing(PathView path) const {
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

  Result<RestoreAction> restore_directory(const RestoredPath& item) {
    RAGFS_ASSIGN_OR_RETURN(const Path target, Path::concat(trees_.mount, item.path));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> existing, find_existing(item.path));
    RAGFS_ASSIGN_OR_RETURN(const bool is_old_name, is_superseded(item));
    if (is_old_name) return RestoreAction::kept;
    if (existing && !existing->is_dir()) return RestoreAction::kept;
    const bool may_change_mode = options_.overwrite && item.path.view().is_within(root_);
    if (existing && (!may_change_mode || has_mode(existing->mode, item))) return RestoreAction::equal;
    const RestoreAction action = existing ? RestoreAction::overwritten : RestoreAction::restored;
    if (options_.dry_run) return action;

    if (!existing) RAGFS_RETURN_IF_ERROR(trees_.target.mkdir(ctx_, target, kDefaultDirMode));
    if (!stores_modes(*trees_.primary.raw)) return action;
    const uint32_t writable_mode = item.copy.mode | 0700;
    RAGFS_RETURN_IF_ERROR(set_mode(target, writable_mode, action));
    if (writable_mode != item.copy.mode) final_modes_.emplace_back(target, item.copy.mode);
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

  // Runs on several threads.
  Result<RestoreAction> restore_file(const CopyStore& store, const RestoredPath& item) {
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, item.path);
    RAGFS_ASSIGN_OR_RETURN(const Path target, Path::concat(trees_.mount, item.path));
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileInfo> existing, find_existing(item.path));
    RAGFS_ASSIGN_OR_RETURN(const bool is_old_name, is_superseded(item));
    if (is_old_name) return RestoreAction::kept;
    if (existing && existing->kind != FileKind::file) return RestoreAction::kept;
    if (!existing && options_.dry_run) return RestoreAction::restored;
    const Context as_owner = context_for(item.path);
    RAGFS_ASSIGN_OR_RETURN(const DataSource content, open_copy(as_owner, store, item));
    if (!existing) {
      RAGFS_RETURN_IF_ERROR(write(target, content, item, RestoreAction::restored));
      return RestoreAction::restored;
    }
    if (has_content(item.path, content) && has_mode(existing->mode, item)) return RestoreAction::equal;
    if (!options_.overwrite) return RestoreAction::kept;
    if (options_.dry_run) return RestoreAction::overwritten;
    if ((existing->mode & 0200) == 0) RAGFS_RETURN_IF_ERROR(trees_.target.chmod(ctx_, target, 0600));
    RAGFS_RETURN_IF_ERROR(write(target, content, item, RestoreAction::overwritten));
    return RestoreAction::overwritten;
  }

  Result<void> write(PathView target, const DataSource& content, const RestoredPath& item, RestoreAction action) const {
    const WriteFlag flag = action == RestoreAction::restored ? WriteFlag::create_new : WriteFlag::create;
    RAGFS_ASSIGN_OR_RETURN(const WriteResult written, trees_.target.write_from(ctx_, target, content, flag));
    if (has_mode(written.meta.mode, item)) return {};
    return set_mode(target, item.copy.mode, action);
  }

  Context ctx_;
  const RestoreTrees& trees_;
  const PathView root_;
  const RestoreOptions& options_;
  const std::function<void(const RestoredPath&)>& report_;
  std::deque<CopyStore> stores_;
  NameChecker primary_names_{ctx_, *trees_.primary.raw};
  DigestCache digests_;
  std::unordered_map<uint64_t, bool> is_directory_ = {{hash64("/"), true}};  // of the decided paths, by their hash
  std::vector<RestoredPath> batch_;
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
