#include "ragfs/cache/write/write_path.h"

#include <algorithm>
#include <array>
#include <concepts>
#include <ranges>
#include <type_traits>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/prefetch/prefetcher.h"
#include "ragfs/cache/write/listing_update.h"
#include "ragfs/cache/write/write_hints.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/preparation.h"

namespace ragfs {
namespace {

using BatchResults = std::vector<Result<WriteResult>>;

// as_batch() and fail_all() let Write::run() treat a single result as a batch of one.
template <typename R>
auto as_batch(R& result) {
  if constexpr (std::ranges::range<R>) {
    return std::span<typename R::value_type>(result);
  } else {
    return std::span<R>(&result, 1);
  }
}

template <typename R>
R fail_all([[maybe_unused]] size_t count, const Error& error) {
  if constexpr (std::ranges::range<R>) {
    return R(count, typename R::value_type(std::unexpected(error)));
  } else {
    return std::unexpected(error);
  }
}

// Turns each success into `error`. A failure keeps its own error.
template <typename R>
void fail_successes(R& result, const Error& error) {
  if constexpr (std::derived_from<R, Result<bool>>) {
    if (!result.value_or(true)) return;  // a compare-and-swap that found other content has changed nothing
  }
  for (auto& one : as_batch(result)) {
    if (one.has_value()) one = std::unexpected(error);
  }
}

// True if the backend may still apply the operation after the call has returned.
template <typename R>
bool may_apply_late(const R& result) {
  if (flags_of(result).may_apply_late) return true;
  return !result.has_value() &&
         (result.error().code == ErrorCode::timeout || result.error().code == ErrorCode::network);
}

// The summary of a backend call's results.
struct BackendOutcome {
  bool succeeded = false;  // true if the call has succeeded for at least one path
  bool aliased = false;
  bool may_apply_late = false;

  // False if other paths reach the same object (ResultFlags::aliased), because such results are never cached. Also
  // false if the backend may still apply the call, because the state of the path is then uncertain.
  bool is_cacheable() const { return !aliased && !may_apply_late; }
};

template <typename R>
BackendOutcome summarize_results(R& result) {
  const auto results = as_batch(result);
  return {.succeeded = std::ranges::any_of(results, [](const auto& one) { return one.has_value(); }),
          .aliased = std::ranges::any_of(results, [](const auto& one) { return flags_of(one).aliased; }),
          .may_apply_late = std::ranges::any_of(results, [](const auto& one) { return may_apply_late(one); })};
}

}  // namespace

// Runs one mutation, of one path or of a batch of paths.
class WritePath::Write {
 public:
  Write(WritePath& writes, const Context& ctx, MutationPlan plan)
      : writes_(writes), ctx_(ctx), mutation_(writes.core_.gate(), writes.core_.writer(), std::move(plan)) {}

  // `call_backend(ctx)` returns a result, or a vector with one result per change.
  template <typename Call, typename R = std::invoke_result_t<const Call&, const Context&>>
  R run(std::span<const Change> changes, const Call& call_backend) {
    // Step 1: take the locks and append the intent, so that readers bypass the affected entries.
    constexpr bool kWritesFiles = std::same_as<R, Result<WriteResult>> || std::same_as<R, BatchResults>;
    const bool proves_existence = writes_.directories_.uses_known_paths() && (kWritesFiles || changes.front().is_mkdir);
    if (const Result<void> begun = begin(changes, proves_existence); !begun) {
      return fail_all<R>(changes.size(), begun.error());
    }

    // Step 2: change the backend.
    const int64_t began_ns = writes_.core_.clock().now_ns();
    RAGFS_PAUSE_POINT("mutation.before_backend");
    R result = call_under_locks<R>(changes, call_backend);
    RAGFS_PAUSE_POINT("mutation.after_backend");
    const auto results = as_batch(result);
    const BackendOutcome outcome = summarize_results(result);
    std::vector<NewValue> values;
    if constexpr (kWritesFiles) {
      if (outcome.is_cacheable()) values = collect_values(changes, results, began_ns);
    }

    // Step 3: invalidate the affected entries, even if the call failed.
    commit_changes(changes, outcome);

    // Step 4: store the new contents and delete the other entries.
    if (proves_existence && outcome.is_cacheable()) add_known_paths(changes, results, began_ns);
    Result<void> finished = mutation_.publish(values, ctx_.deadline);

    // Step 5: if an unanswered request may still reach the backend, wait until it can no longer undo a later write.
    if (finished && needs_late_request_wait(outcome)) finished = wait_for_late_requests();
    if (!finished) {
      fail_successes(result, finished.error());
      return result;
    }

    if (results.front().has_value() && outcome.is_cacheable()) final_commit_ = mutation_.undisturbed_commit();
    if (listings_ && final_commit_) update_listings(results.front(), *final_commit_, began_ns);
    for (const WriteHints& one : hints_) one.check_old_listing();
    return result;
  }

  // Call this after run(). Returns the stamp of the commit if the mutation has succeeded and no other mutation can have
  // changed its paths since.
  std::optional<Stamp> final_commit() const { return final_commit_; }

  // The hinted() overloads return their argument for the backend call, extended by what the cache knows about the
  // changed paths.
  CreationHints hinted(CreationHints given, size_t change = 0) const {
    // A caller that bypasses the cache may know of changes that the cache lacks, so add no hints from the cache.
    if (ctx_.bypass.cache) return given;
    CreationHints hints = change < hints_.size() ? hints_[change].hints() : CreationHints();
    hints.is_not_directory |= given.is_not_directory;
    return hints;
  }
  WriteOptions hinted(WriteOptions options) const {
    options.hints = hinted(options.hints);
    options.cached = hints_.empty() ? CachedTarget() : hints_.front().target(options.condition);
    return options;
  }
  template <typename Item>
  std::vector<Item> hinted(std::span<const Item> given) const {
    std::vector<Item> items(given.begin(), given.end());
    for (size_t i = 0; i < items.size(); ++i) items[i].hints = hinted(items[i].hints, i);
    return items;
  }

  template <typename Call>
  auto run(PathView target, const Call& call_backend) {
    const Change change{target};
    return run(std::span(&change, 1), call_backend);
  }

  template <typename Call>
  auto run(PathView source, PathView target, const Call& call_backend) {
    const std::array<Change, 2> changes = {Change{source}, Change{target}};
    return run(std::span<const Change>(changes), call_backend);
  }

 private:
  template <typename R, typename Call>
  R call_under_locks(std::span<const Change> changes, const Call& call_backend) {
    if (const Result<void> held = check_lock(ctx_); !held) return fail_all<R>(changes.size(), held.error());
    std::optional<Context> locked;
    if (mutation_.intent_lock() != nullptr) locked.emplace(ctx_).locks.intent = mutation_.intent_lock();
    R result = call_backend(locked ? *locked : ctx_);
    if (check_lock(ctx_)) return result;
    // The caller's path lock has expired during the backend call. Report an unknown outcome, because our change may
    // have been applied before or after the changes of the lock's next holder.
    Error error{.code = ErrorCode::timeout,
                .message = "the path lock expired before the storage confirmed the change",
                .client_safe = true,
                .flags = {.aliased = summarize_results(result).aliased, .may_apply_late = true},
                .effect = Effect::unknown};
    fail_successes(result, error);
    return result;
  }

  Result<void> begin(std::span<const Change> changes, bool proves_existence) {
    const Deadline deadline = writes_.core_.config().mutation_deadline(ctx_.deadline);
    // `adds_entry` is true if the new path can be added to the cached listings. For a mkdir, that requires an object
    // store in which mkdir writes a marker key, because an empty directory would otherwise not be listed.
    const bool adds_entry =
        proves_existence && changes.size() == 1 && (!changes.front().is_mkdir || writes_.directories_.has_markers());
    RAGFS_RETURN_IF_ERROR(mutation_.lock(deadline));
    is_lock_file_ = changes.size() == 1 && is_lock_file_name(changes.front().path.name());
    if (adds_entry || (is_lock_file_ && writes_.directories_.uses_known_paths())) {
      const ObjectKind kind = changes.front().is_mkdir ? ObjectKind::listing : ObjectKind::file;
      listings_.emplace(writes_.mount_, writes_.core_, writes_.directories_, changes.front().path, kind);
    }
    if (adds_entry) add_hints(changes.front().path, *listings_);
    if (proves_existence && changes.size() > 1 && writes_.mount_.trusts_log()) add_batch_hints(changes);
    const bool has_content = std::ranges::any_of(changes, [](const Change& one) { return one.content.has_value(); });
    return mutation_.begin(has_content || proves_existence || listings_.has_value(), deadline);
  }

  void add_hints(PathView path, const ListingUpdate& listings) {
    hints_.emplace_back(ctx_, writes_.mount_, writes_.core_.reader(), writes_.directories_, path, listings.findings());
  }

  void add_batch_hints(std::span<const Change> changes) {
    for (const Change& change : changes) {
      // Collect no cached facts (hints) for the remaining items if the view of the log is not current, because each
      // item could then wait for a poll of the log.
      if (!writes_.mount_.cache_path(change.path).is_current()) return;
      add_hints(change.path,
                ListingUpdate(writes_.mount_, writes_.core_, writes_.directories_, change.path, ObjectKind::file));
    }
  }

  void commit_changes(std::span<const Change> changes, const BackendOutcome& outcome) {
    for (const Change& change : changes) {
      // An aliased change, such as a write through a symlink, is also visible under another path. The intent did not
      // cover that path, so add its directory to the commit.
      if (outcome.aliased) mutation_.discover(writes_.real_directory(ctx_, change.path));
      if (writes_.prefetcher_ != nullptr) writes_.prefetcher_->on_change(change.path);
    }
    const bool defers = needs_late_request_wait(outcome) && writes_.mount_.trusts_log();
    mutation_.commit({.succeeded = outcome.succeeded,
                      .may_apply_late = outcome.may_apply_late,
                      .late_request_wait = defers ? IntentLock::Wait::deferred : IntentLock::Wait::by_caller});
  }

  // Waits until no late request, that is, one that got no reply, can still be applied by the backend. A mount with a
  // log normally leaves that wait to the unmount or the exit of the process. If the mount has already been removed,
  // unmount() may have finished waiting, so this mutation waits itself.
  // If the two run concurrently, at least one of them waits: unmount() sets is_unmounted() before it reads
  // deferred_wait_end(), and the mutation's commit extends deferred_wait_end() before is_unmounted() is read here.
  Result<void> wait_for_late_requests() {
    if (writes_.mount_.is_unmounted())
      mutation_.extend_wait(writes_.mount_.identity()->coordinator->deferred_wait_end());
    return mutation_.wait_for_late_requests(ctx_.deadline);
  }

  // The mutation of a lock file never waits for unanswered requests that the backend could still apply, because the
  // lock's token could expire during the wait.
  bool needs_late_request_wait(const BackendOutcome& outcome) const {
    return outcome.succeeded && outcome.may_apply_late && !is_lock_file_;
  }

  template <typename R>
  void add_known_paths(std::span<const Change> changes, std::span<R> results, int64_t began_ns) {
    for (size_t i = 0; i < results.size(); ++i) {
      if (results[i].has_value()) add_known_path(changes[i], began_ns);
    }
  }

  // Tells KnownDirectories that the changed path exists.
  void add_known_path(const Change& change, int64_t began_ns) {
    const std::optional<Stamp> commit = mutation_.undisturbed_commit();
    if (!commit) return;
    if (change.is_mkdir) return writes_.directories_.on_mkdir(change.path, *commit, began_ns);
    writes_.directories_.on_written(change.path, *commit, began_ns);
  }

  template <typename R>
  void update_listings([[maybe_unused]] const R& result, Stamp commit, [[maybe_unused]] int64_t began_ns) {
    constexpr bool kWroteFile = std::same_as<R, Result<WriteResult>>;
    if (is_lock_file_) return listings_->on_lock_file(ctx_, commit, /*exists=*/kWroteFile);
    if constexpr (kWroteFile) {
      listings_->on_written(ctx_, result->meta, commit);
    } else {
      listings_->on_mkdir(ctx_, commit, began_ns);
    }
  }

  // Returns the written contents that should be cached. Also records the written versions in OwnWrites. This must
  // happen before the commit, because OutsideChanges uses them right after the commit to recognize this process's own
  // writes.
  std::vector<NewValue> collect_values(std::span<const Change> changes, std::span<const Result<WriteResult>> results,
                                       int64_t began_ns) const {
    BackendCacheState& identity = *writes_.mount_.identity();
    std::vector<NewValue> values;
    for (size_t i = 0; i < results.size(); ++i) {
      if (!results[i]) continue;
      identity.own_writes.add(identity.object_id(changes[i].path, ObjectKind::file), results[i]->meta.version);
      if (!changes[i].content) continue;
      if (std::optional<NewValue> value = writes_.value_to_store(ctx_, changes[i], *results[i])) {
        value->began_ns = began_ns;
        values.push_back(*std::move(value));
      }
    }
    return values;
  }

  WritePath& writes_;
  const Context& ctx_;
  Mutation mutation_;
  std::optional<ListingUpdate> listings_;  // set for a single file write, mkdir or lock file in an object store
  // hints_[i] holds what the cache knows about the path of change i. The vector may be shorter than the list of
  // changes.
  std::vector<WriteHints> hints_;
  bool is_lock_file_ = false;
  std::optional<Stamp> final_commit_;
};

// --- Operations on one path ---

FlaggedResult<void> WritePath::create(const Context& ctx, PathView path) {
  // In an object store, create the file with write(), because the backend's create() accepts no hints, the cached facts
  // that let it skip its checks of the path.
  if (directories_.uses_known_paths()) {
    const Result<WriteResult> written = write(ctx, path, "", 0, WriteFlag::create_new, {});
    FlaggedResult<void> created = drop_value(written);
    add_flags(created, flags_of(written));
    return created;
  }
  return Write(*this, ctx, plan_file(path)).run(path, [&](const Context& locked) {
    return backend_.create(locked, path);
  });
}

Result<WriteResult> WritePath::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                     WriteFlag flag, const WriteOptions& options) {
  const bool whole_file = flag == WriteFlag::create || flag == WriteFlag::create_new || flag == WriteFlag::truncate;
  const Change change{path, whole_file ? std::optional(data) : std::nullopt};
  Write write(*this, ctx, plan_file(path));
  Result<WriteResult> written = write.run(std::span(&change, 1), [&](const Context& locked) {
    return backend_.write(locked, path, data, offset, flag, write.hinted(options));
  });
  if (flag == WriteFlag::create_new && write.final_commit()) lock_files_.on_created(path, data, *write.final_commit());
  return written;
}

Result<WriteResult> WritePath::write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                          const WriteOptions& options) {
  Write write(*this, ctx, plan_file(path));
  return write.run(path, [&](const Context& locked) {
    return backend_.write_from(locked, path, source, flag, write.hinted(options));
  });
}

FlaggedResult<bool> WritePath::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                 std::string_view replacement, const VersionCondition& condition) {
  Write write(*this, ctx, plan_file(path));
  return write.run(path, [&](const Context& locked) -> FlaggedResult<bool> {
    // A holder joins a lock file in this way (LockFileIo::join()). It must wait for a removal of that file by another
    // process, whose DELETE may have no condition and would then remove the new token too.
    if (locked.locks.intent != nullptr && is_lock_file_name(path.name())) {
      RAGFS_RETURN_IF_ERROR(locked.locks.intent->make_exclusive(locked.deadline));
    }
    return backend_.compare_and_write(locked, path, expected, replacement, condition);
  });
}

FlaggedResult<void> WritePath::truncate(const Context& ctx, PathView path, uint64_t size,
                                        const VersionCondition& condition) {
  return Write(*this, ctx, plan_file(path)).run(path, [&](const Context& locked) {
    return backend_.truncate(locked, path, size, condition);
  });
}

FlaggedResult<void> WritePath::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  const Change change{.path = path, .is_mkdir = true};
  Write write(*this, ctx, plan_creation(path));
  FlaggedResult<void> made = write.run(std::span(&change, 1), [&](const Context& locked) {
    return backend_.mkdir(locked, path, mode, write.hinted(hints));
  });
  if (write.final_commit()) lock_files_.on_mkdir(path, *write.final_commit());
  return made;
}

FlaggedResult<void> WritePath::touch(const Context& ctx, PathView path) {
  return Write(*this, ctx, plan_creation(path)).run(path, [&](const Context& locked) {
    return backend_.touch(locked, path);
  });
}

FlaggedResult<void> WritePath::set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) {
  return Write(*this, ctx, plan_path(path)).run(path, [&](const Context& locked) {
    return backend_.set_mtime(locked, path, mtime_ns);
  });
}

FlaggedResult<void> WritePath::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return Write(*this, ctx, plan_path(path)).run(path, [&](const Context& locked) {
    return backend_.chmod(locked, path, mode);
  });
}

FlaggedResult<bool> WritePath::compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                  const VersionCondition& condition) {
  Write write(*this, ctx, plan_path(path));
  FlaggedResult<bool> removed = write.run(path, [&](const Context& locked) {
    if (lock_files_.covers(path) && !condition.is_set()) return lock_files_.compare_and_remove(locked, path, expected);
    return backend_.compare_and_remove(locked, path, expected, condition);
  });
  if (removed.value_or(false) && write.final_commit()) lock_files_.on_removed(path, *write.final_commit());
  return removed;
}

FlaggedResult<void> WritePath::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  return Write(*this, ctx, plan_path(path)).run(path, [&](const Context& locked) {
    return backend_.remove(locked, path, condition);
  });
}

FlaggedResult<void> WritePath::remove_all(const Context& ctx, PathView path, const VersionCondition& condition) {
  return Write(*this, ctx, plan_subtree(path)).run(path, [&](const Context& locked) {
    return backend_.remove_all(locked, path, condition);
  });
}

Result<void> WritePath::invalidate(const Context& ctx, PathView path) {
  return Write(*this, ctx, plan_subtree(path)).run(path, [](const Context&) { return FlaggedResult<void>(); });
}

FlaggedResult<void> WritePath::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  // In an object store, this call creates nothing and so needs no mutation: a directory appears with its first file.
  if (backend_.traits().has_prefix_directories()) return backend_.ensure_parent_dirs(ctx, path, mode);
  // The parent usually exists, so test that with a stat first. This avoids a mutation, which would invalidate the
  // listings of all ancestors.
  const ReadStart start =
      directories_.is_enabled() ? core_.fills().begin_fill(mount_.cache_path(path), ctx.deadline) : ReadStart();
  if (const Result<FileInfo> parent = backend_.stat(ctx, path.parent()); parent && parent->is_dir()) {
    directories_.add(path.parent(), *parent, start.stamp, start.time_ns);
    return {};
  }
  MutationPlan plan = new_plan();
  plan.lock(path, PathLockKind::exact);
  plan.affect_ancestors(path);
  return as_preparation(Write(*this, ctx, std::move(plan)).run(path, [&](const Context& locked) {
    return backend_.ensure_parent_dirs(locked, path, mode);
  }));
}

// --- Operations on several paths ---

FlaggedResult<void> WritePath::rename(const Context& ctx, PathView from, PathView to,
                                      const VersionCondition& condition) {
  // This stat only finds out whether a directory or symlink is renamed, in which case the entries below both paths are
  // later deleted from the provider. They become invalid whatever the stat returns, so it may run before the locks are
  // taken.
  const Result<FileInfo> info = backend_.stat(ctx, from);
  MutationPlan plan = new_plan();
  for (const PathView side : {from, to}) {
    plan.lock(side, PathLockKind::subtree);
    // Invalidate the subtree even if the stat found a file, because another process may replace that file with a
    // directory before the rename.
    plan.affect_subtree(side);
    if (info && info->kind != FileKind::file) plan.expect_entries_below(side);
  }
  return Write(*this, ctx, std::move(plan)).run(from, to, [&](const Context& locked) {
    return backend_.rename(locked, from, to, condition);
  });
}

FlaggedResult<void> WritePath::replace(const Context& ctx, PathView from, PathView to) {
  MutationPlan plan = plan_path(from);
  plan.lock(to, PathLockKind::exact);
  plan.affect_path(to);
  // Invalidate the target's whole subtree, because the source may be a symlink to a directory. New paths then appear
  // below the target.
  if (backend_.traits().may_have_aliases()) plan.affect_subtree(to);
  return Write(*this, ctx, std::move(plan)).run(from, to, [&](const Context& locked) {
    return backend_.replace(locked, from, to);
  });
}

Result<WriteResult> WritePath::copy(const Context& ctx, PathView from, PathView to) {
  MutationPlan plan = new_plan();
  plan_copy(from, to, plan);
  Write write(*this, ctx, std::move(plan));
  return write.run(to, [&](const Context& locked) -> Result<WriteResult> {
    if (!mount_.trusts_log() || !directories_.uses_known_paths()) return backend_.copy(locked, from, to);
    // Use a batch of one item, because the backend's copy() accepts no hints, the cached facts that let it skip its
    // checks of the path.
    CopyItem item(from, to);
    item.hints = write.hinted(item.hints);
    return std::move(backend_.copy_many(locked, {&item, 1}).front());
  });
}

std::vector<Result<WriteResult>> WritePath::write_many(const Context& ctx, std::span<const WriteItem> items) {
  std::vector<Change> changes;
  MutationPlan plan = new_plan();
  for (const WriteItem& item : items) {
    changes.push_back({item.path, item.data});
    plan.lock(item.path, PathLockKind::exact);
    plan.affect_file(item.path);
  }
  plan.declare_no_removal();
  Write write(*this, ctx, std::move(plan));
  return write.run(changes, [&](const Context& locked) { return backend_.write_many(locked, write.hinted(items)); });
}

std::vector<Result<WriteResult>> WritePath::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  std::vector<Change> changes;
  MutationPlan plan = new_plan();
  for (const CopyItem& item : items) {
    changes.push_back({item.to});
    plan_copy(item.from, item.to, plan);
  }
  Write write(*this, ctx, std::move(plan));
  return write.run(changes, [&](const Context& locked) { return backend_.copy_many(locked, write.hinted(items)); });
}

std::vector<FlaggedResult<void>> WritePath::remove_many(const Context& ctx, std::span<const PathView> paths) {
  std::vector<Change> changes;
  MutationPlan plan = new_plan();
  for (const PathView path : paths) {
    changes.push_back({path});
    plan.lock(path, PathLockKind::exact);
    plan.affect_path(path);
  }
  Write write(*this, ctx, std::move(plan));
  return write.run(changes, [&](const Context& locked) { return backend_.remove_many(locked, paths); });
}

// --- Plans ---

MutationPlan WritePath::plan_file(PathView target) const {
  MutationPlan plan = new_plan();
  plan.lock(target, PathLockKind::exact);
  plan.affect_file(target);
  plan.declare_no_removal();
  return plan;
}

MutationPlan WritePath::plan_path(PathView target) const {
  MutationPlan plan = new_plan();
  plan.lock(target, PathLockKind::exact);
  plan.affect_path(target);
  return plan;
}

MutationPlan WritePath::plan_creation(PathView target) const {
  MutationPlan plan = plan_path(target);
  plan.declare_no_removal();
  return plan;
}

MutationPlan WritePath::plan_subtree(PathView path) const {
  MutationPlan plan = new_plan();
  plan.lock(path, PathLockKind::subtree);
  plan.affect_subtree(path);
  plan.expect_entries_below(path);
  return plan;
}

void WritePath::plan_copy(PathView source, PathView target, MutationPlan& plan) {
  plan.lock(source, PathLockKind::shared);
  plan.lock(target, PathLockKind::exact);
  plan.affect_file(target);
  plan.affect_ancestors(target);  // A copy creates the missing ancestors of its target.
  plan.declare_no_removal();
}

std::optional<NewValue> WritePath::value_to_store(const Context& ctx, const Change& change,
                                                  const WriteResult& written) const {
  const PathView target = change.path;
  const std::string_view data = *change.content;
  const CacheDecision policy = mount_.policy().cache_policy(target, CacheOp::write, ctx);
  const bool allowed = mount_.serves(target, ObjectKind::file) && policy.may_fill && data.size() <= policy.max_bytes;
  // The backend must confirm that the file consists of exactly these bytes.
  const bool complete = written.bytes == data.size() && written.meta.size == data.size();
  if (!allowed || !complete || !written.meta.is_exact) return std::nullopt;
  if (!mount_.checks_content() || MountCacheState::is_abstract(target)) mount_.report_cached(target, ObjectKind::file);
  return NewValue{target, data, written.meta, {.preferred = policy.preferred}};
}

// --- Symlinks ---

// Returns the directory that really contains a change that was made through a symlink or another alias, or the root of
// the mount if that directory cannot be determined. The caller adds the result to the commit, so later reads see the
// change. The intent did not cover this directory, so reads during the mutation may see the old or the new state.
Path WritePath::real_directory(const Context& ctx, PathView path) const {
  const Result<Path> parent = backend_.resolve(ctx, path.parent());
  // For /link/file, the change is in the directory that /link points to. In two cases the location is unknown:
  // - The last component of the path is itself a symlink.
  // - The path contains no symlink, so it is aliased for another reason, such as a hard link or a bind mount.
  const bool known = parent && parent->view() != path.parent() && !ends_in_symlink(ctx, path, *parent);
  return known ? *parent : Path();
}

bool WritePath::ends_in_symlink(const Context& ctx, PathView path, PathView real_parent) const {
  const Result<Path> resolved = backend_.resolve(ctx, path);
  if (!resolved) return resolved.error().code != ErrorCode::not_found;
  const Result<Path> plain = Path::join(real_parent, path.name());
  return !plain || *plain != *resolved;
}

}  // namespace ragfs
