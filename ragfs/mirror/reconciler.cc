#include "ragfs/mirror/reconciler.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <new>
#include <set>

#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/thread_pool.h"

namespace ragfs {
namespace {

constexpr size_t kBatchPaths = 256;
constexpr size_t kCopyThreads = 8;

void keep_first_error(Result<void>& first, const Result<void>& next) {
  if (first) first = next;
}

std::unexpected<Error> not_owned(PathView path) {
  return fail(ErrorCode::already_exists,
              fmt::format("{}: the backup has data there that the mirror did not write; move that away", path.text()));
}

}  // namespace

// --- Sets of paths ---

Result<void> Reconciler::apply(ChangeSet& changes) {
  std::vector<Item> items;
  for (const auto& [path, scope] : changes.paths()) {
    if (path.view().is_root()) continue;
    items.push_back({path, scope});
    if (!trees_.source.fs().traits().symlinks) continue;
    const Result<Path> real = trees_.source.fs().resolve(trees_.ctx, path);
    if (real && *real != path) requeue_(*real, scope);
  }
  // Removed subtrees come last, so that the backup has the files of a moved directory at all times.
  std::vector<PathView> subtrees;
  for (const auto& [path, scope] : changes.paths()) {
    if (scope == ChangeScope::subtree) subtrees.push_back(path);
  }
  const std::vector<Result<FileInfo>> found = trees_.source.fs().stat_many(trees_.ctx, subtrees);
  const auto removed = std::ranges::stable_partition(items, [&](const Item& item) {
    if (item.scope == ChangeScope::path) return true;
    return found[static_cast<size_t>(std::ranges::lower_bound(subtrees, item.path.view()) - subtrees.begin())]
        .has_value();
  });
  if (auto done = apply_recursively({items.begin(), removed.begin()}); !done) return done;
  if (auto done = apply_recursively(removed); !done) return done;
  if (changes.paths().contains(Path())) items.push_back({.scope = ChangeScope::subtree, .result = apply_all()});
  Result<void> first;
  const int64_t oldest_ns = std::exchange(changes, {}).oldest_ns();
  for (const Item& item : items) {
    if (!item.result) changes.add(item.path, item.scope, oldest_ns);
    keep_first_error(first, item.result);
  }
  return first;
}

Result<void> Reconciler::apply_recursively(std::span<Item> items) {
  for (size_t i = 0; i < items.size(); i += kBatchPaths) {
    if (auto done = apply_batch(items.subspan(i, std::min(kBatchPaths, items.size() - i))); !done) return done;
  }
  for (Item& item : items) {
    if (item.result && item.is_directory && item.scope == ChangeScope::subtree) item.result = apply_below(item.path);
  }
  return {};
}

Result<void> Reconciler::apply_all() {
  trees_.backup.load_digests(trees_.ctx, trees_.target.fs());
  // Also claims the entries that are equal already, so that their later changes are copied.
  if (auto claimed = ownership_.claim_all(); !claimed) return claimed;
  const Result<void> applied = apply_below(PathView());
  if (applied) trees_.backup.digests().drop_unused();
  trees_.backup.save_digests(trees_.ctx, trees_.target.fs());
  return applied ? ownership_.release_unused() : applied;
}

Result<void> Reconciler::apply_below(PathView root) {
  Result<void> first;
  std::vector<Item> batch;
  const auto flush = [&] {
    Result<void> done = batch.empty() ? Result<void>() : apply_batch(batch);
    for (const Item& item : std::exchange(batch, {})) keep_first_error(first, item.result);
    return done;
  };
  Result<void> done = trees_.compare(root, options_.read_all, [&](const ComparedPath& item) -> Result<void> {
    if (options_.on_file && item.source != nullptr && !item.source->is_dir()) options_.on_file(item.source->size);
    if (item.state == PathState::unreadable) keep_first_error(first, std::unexpected(*item.error));
    const bool is_in_s3 = item.target != nullptr && trees_.target.fs().traits().object_store;
    const bool has_two_kinds = is_in_s3 && item.target->aliased;
    if (item.state == PathState::unreadable || (item.state == PathState::equal && !has_two_kinds)) return {};
    if (item.state == PathState::extra) {
      if (is_in_s3 && item.path.name().starts_with(s3::kUnreadablePrefix)) return {};  // no call can remove it
      const OwnershipRecord& record = ownership_.record();
      if (!record.owns(item.path) && record.owned_roots(item.path).empty()) return {};
      if (auto safe = root.is_root() ? check_not_emptied(item.path) : Result<void>(); !safe) return safe;
    }
    const ChangeScope scope = item.state == PathState::extra ? ChangeScope::subtree : ChangeScope::path;
    batch.push_back({Path(item.path), scope, has_two_kinds});
    return batch.size() < kBatchPaths ? Result<void>() : flush();
  });
  if (!done && !root.is_root() && is_absence(done.error().code)) {  // it was removed or replaced meanwhile
    requeue_(root, ChangeScope::subtree);
    return {};
  }
  if (done) done = flush();
  return done ? first : done;
}

Result<void> Reconciler::check_not_emptied(PathView surplus) {
  const OwnershipRecord& record = ownership_.record();
  if (options_.force || is_primary_intact_ || !trees_.has_copies(record, surplus).value_or(true)) return {};
  const Result<bool> was_emptied = trees_.was_primary_emptied(record);
  if (!was_emptied) return std::unexpected(was_emptied.error());
  if (*was_emptied) return reject_primary("is empty, or has lost all but a few new files");
  is_primary_intact_ = true;
  return {};
}

Result<void> Reconciler::apply_batch(std::span<Item> items) {
  std::vector<PathView> paths;
  for (const Item& item : items) paths.push_back(item.path);
  if (auto claimed = ownership_.claim(paths); !claimed) return claimed;
  if (trees_.target.fs().traits().object_store) replace_files_above(paths);
  std::atomic<size_t> next{0};
  const auto work = [&] {
    const InterruptScope until_cancelled([&] { return trees_.ctx.should_stop(); });
    for (size_t i = next++; i < items.size(); i = next++) items[i].result = reconcile(items[i]);
  };
  ThreadPool helpers({.name = "ragfs-mirror-io", .max_threads = kCopyThreads - 1}, work);
  for (size_t i = 1; i < std::min(kCopyThreads, items.size()); ++i) (void)helpers.wake();  // work() needs no helper
  work();
  helpers.stop();
  // An item can fail because it ran before that of its parent, or was created after claim(). Repeat it in order.
  const auto has_raced = [](const Item& item) {
    if (item.result) return false;
    const ErrorCode code = item.result.error().code;
    return is_absence(code) || code == ErrorCode::already_exists || code == ErrorCode::directory_not_empty;
  };
  if (std::ranges::none_of(items, has_raced)) return {};
  if (auto claimed = ownership_.claim(paths); !claimed) return claimed;
  for (Item& item : items) {
    if (has_raced(item)) item.result = reconcile(item);
  }
  return {};
}

void Reconciler::replace_files_above(std::span<const PathView> paths) const {
  std::set<PathView> owned;
  for (const PathView path : paths) {
    for (PathView dir = path.parent(); ownership_.record().owns(dir); dir = dir.parent()) owned.insert(dir);
  }
  const std::vector<PathView> ancestors(owned.begin(), owned.end());
  const std::vector<Result<FileInfo>> copies = trees_.target.fs().stat_many(trees_.ctx, ancestors);
  for (size_t i = 0; i < ancestors.size(); ++i) {
    if (!copies[i] || copies[i]->is_dir()) continue;
    Item item{Path(ancestors[i])};
    if (!reconcile(item)) requeue_(item.path, ChangeScope::path);
  }
}

// --- One path ---

Result<void> Reconciler::reconcile(Item& item) const try {
  if (trees_.ctx.should_stop()) return fail_at(ErrorCode::timeout, item.path);
  const Result<State> before = state_of(item.path);
  if (!before) return std::unexpected(before.error());
  item.is_directory = before->kind == FileKind::directory;
  Result<void> stored = store(item, *before);
  const Result<State> after = state_of(item.path);
  if (!after) return std::unexpected(after.error());
  if (*after != *before) requeue_(item.path, item.is_directory ? item.scope : ChangeScope::subtree);
  if (!stored) return after->kind == before->kind ? stored : Result<void>();
  // In an object store, a directory can disappear with its last entry.
  if (!after->kind) requeue_(item.path.view().parent(), ChangeScope::path);
  ++trees_.counters.steps;
  return {};
} catch (const std::bad_alloc&) {
  return fail(ErrorCode::too_large, fmt::format("{}: not enough memory to copy it", item.path.text()));
}

Result<Reconciler::State> Reconciler::state_of(PathView path) const {
  const Result<std::optional<FileInfo>> info = trees_.find(trees_.source, path);
  if (!info) return std::unexpected(info.error());
  if (!*info || (*info)->kind == FileKind::other) return State();
  if ((*info)->is_dir()) return State{.kind = FileKind::directory, .mode = (*info)->mode};
  return State{FileKind::file, (*info)->mode, (*info)->size, (*info)->mtime_ns, (*info)->version_hash};
}

Result<void> Reconciler::store(const Item& item, const State& state) const {
  const Context& ctx = trees_.ctx;
  const PathView path = item.path;
  FileSystem& backup = trees_.target.fs();
  const bool is_owned = ownership_.record().owns(path);
  const bool is_shared = ownership_.record().is_shared(path);
  if (!is_owned && !is_shared && !state.kind) return {};
  const Result<std::optional<FileInfo>> old = trees_.find(trees_.target, path);
  if (!old)
    return !state.kind && old.error().code == ErrorCode::invalid_path ? Result<void>() : std::unexpected(old.error());
  if (is_shared && *old && (*old)->is_dir()) return store_shared(item, state);
  if (!is_owned) return state.kind ? not_owned(ownership_.record().boundary(path)) : Result<void>();
  if (*old && (*old)->kind == FileKind::other) return state.kind ? not_owned(path) : Result<void>();
  const bool has_same_kind = *old && (*old)->kind == state.kind && (item.is_directory || !item.has_two_kinds);
  if (*old && !has_same_kind) {
    // After state_of(), because a path is also absent from a disk that has just been unmounted.
    if (auto same = ownership_.check_primary(); !same) return same;
    ChangeScope scope = item.scope;
    if (state.kind) scope = item.is_directory ? ChangeScope::path : ChangeScope::subtree;
    if (auto removed = remove_owned(path, scope); !removed) return removed;
  }
  if (!state.kind) return {};
  if (!*old && !backup.traits().implicit_directories) {
    if (Result<void> created = backup.ensure_parent_dirs(ctx, path, kDefaultDirMode); !created) return created;
  }
  if (!item.is_directory) {
    if (auto copied = copy_file(path, has_same_kind); !copied) return copied;
  } else if (!has_same_kind) {
    Result<void> created = backup.mkdir(ctx, path, kDefaultDirMode);
    if (!created && created.error().code != ErrorCode::already_exists) return created;
  }
  // Keeps a private file private. The mirror must remain able to replace it, and not every disk stores modes.
  const uint32_t mode = (state.mode & 0777) | (item.is_directory ? 0700 : 0600);
  const uint32_t default_mode = item.is_directory ? kDefaultDirMode : kDefaultFileMode;
  const bool has_modes = !backup.traits().object_store && !trees_.source.fs().traits().object_store;
  if (has_modes && mode != (has_same_kind ? (*old)->mode : default_mode)) (void)backup.chmod(ctx, path, mode);
  return {};
}

Result<void> Reconciler::store_shared(const Item& item, const State& state) const {
  if (item.is_directory || (!state.kind && item.scope == ChangeScope::path)) return {};
  if (auto same = ownership_.check_primary(); !same) return same;
  for (const Path& root : ownership_.record().owned_roots(item.path)) {
    const Result<std::optional<FileInfo>> copy = trees_.find(trees_.target, root);
    if (!copy) return std::unexpected(copy.error());
    if (!*copy || (*copy)->kind == FileKind::other) continue;
    if (auto removed = remove_owned(root, ChangeScope::subtree); !removed) return removed;
  }
  return state.kind ? not_owned(item.path) : Result<void>();
}

Result<void> Reconciler::copy_file(PathView path, bool replaces_file) const {
  const Result<DataSource> content = trees_.source.open(trees_.ctx, path);
  if (!content) return std::unexpected(content.error());
  RAGFS_PAUSE_POINT("mirror.read");
  const auto read = [&](uint64_t offset, uint64_t size) {
    ++trees_.counters.steps;
    return content->read(offset, size);
  };
  // store() has just looked at the path, so an object store need not repeat these checks.
  Context ctx = trees_.ctx;
  ctx.expects_no_directory = true;
  ctx.expects_parent = replaces_file;
  const Result<WriteResult> written = trees_.target.write(ctx, path, {content->size, read});
  if (!written) return std::unexpected(written.error());
  ++trees_.counters.copied;
  return {};
}

Result<void> Reconciler::remove_owned(PathView path, ChangeScope scope) const {
  FileSystem& backup = trees_.target.fs();
  const bool removes_all = scope == ChangeScope::subtree;
  Result<void> removed = removes_all ? backup.remove_all(trees_.ctx, path) : backup.remove(trees_.ctx, path);
  if (removed) ++trees_.counters.removed;
  if (removed || is_absence(removed.error().code)) return {};
  return !removes_all && removed.error().code == ErrorCode::directory_not_empty ? Result<void>() : removed;
}

}  // namespace ragfs
