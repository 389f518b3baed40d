// The writing half of CachedFileSystem: what each operation affects.
#include <algorithm>
#include <deque>
#include <iterator>
#include <map>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/cached_file_system.h"
#include "ragfs/cache/cached_target.h"
#include "ragfs/cache/prefetch/read_ahead.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {
namespace {

// Whether the backend may still apply the mutation after the call has returned.
template <typename R>
bool may_still_land(const R& result) {
  if (flags_of(result).outcome_unknown) return true;
  return !result.has_value() &&
         (result.error().code == ErrorCode::timeout || result.error().code == ErrorCode::network);
}

// Errors that say for certain that a rename or removal did nothing.
FlaggedResult<void> come_back_if_nothing_happened(FlaggedResult<void> done, const NestedRoots::Marked& marked) {
  if (done) return done;
  switch (done.error().code) {
    case ErrorCode::not_found:
    case ErrorCode::already_exists:
    case ErrorCode::not_a_directory:
    case ErrorCode::is_a_directory:
    case ErrorCode::directory_not_empty:
    case ErrorCode::permission_denied: NestedRoots::come_back(marked); break;
    default: break;
  }
  return done;
}

}  // namespace

// The one way through every mutation: lock and mark, backend, records, provider.
template <typename R>
R CachedFileSystem::mutate(const Context& ctx, PathView path, MutationPlan plan, const std::function<R()>& operation,
                           const std::function<std::optional<NewValue>(const typename R::value_type&)>& new_value,
                           const std::function<void(MutationPlan&)>& complete) {
  if (domain_->in_child()) {  // of fork(): nothing is cached there
    const auto pass = domain_->gate().enter(*identity_);
    return pass ? operation() : std::unexpected(pass.error());
  }
  if (!moved()) {
    Result<Mutation> mutation = Mutation::begin(*domain_, std::move(plan), ctx.deadline, complete);
    if (!mutation) return std::unexpected(std::move(mutation.error()));
    if (!moved()) return carry_out<R>(ctx, path, *mutation, operation, new_value);
    mutation->abandon();  // the root went elsewhere while this call waited for its lock
  }
  Result<Mutation> mutation = Mutation::begin(*domain_, plan_everything(), ctx.deadline);
  if (!mutation) return std::unexpected(std::move(mutation.error()));
  return carry_out<R>(ctx, path, *mutation, operation, {});
}

MutationPlan CachedFileSystem::plan_everything() const {
  constexpr PathView kRoot;
  MutationPlan everything = plan();
  everything.lock(kRoot, PathLockKind::subtree);
  everything.affect_subtree(kRoot);
  return everything;
}

template <typename R>
R CachedFileSystem::carry_out(const Context& ctx, PathView path, Mutation& mutation,
                              const std::function<R()>& operation,
                              const std::function<std::optional<NewValue>(const typename R::value_type&)>& new_value) {
  if (!rule_enabled(Rule::kClockAfterBackend)) mutation.settle();
  RAGFS_PAUSE_POINT("mutation.before_backend");
  R result = operation();
  const bool aliased = flags_of(result).aliased;
  const bool late = may_still_land(result);
  RAGFS_PAUSE_POINT("mutation.after_backend");
  if (!result.has_value() && !rule_enabled(Rule::kFailedMutationRecords)) {
    mutation.abandon();
    return result;
  }
  if (rule_enabled(Rule::kClockAfterBackend)) {
    mutation.settle(late, backend_->traits().late_apply_bound_ms);
  }
  if (aliased) refuse_aliases_of(ctx, path);
  if (ahead_) ahead_->seen_change(path);
  std::optional<NewValue> value;
  if (result.has_value() && new_value && !aliased && !late) value = new_value(*result);
  const std::span<const NewValue> values = value ? std::span<const NewValue>(&*value, 1) : std::span<const NewValue>();
  const Result<void> published = mutation.publish(values, ctx.deadline);
  if (result.has_value() && !published) return std::unexpected(published.error());
  return result;
}

// `parent`: where its directory really is. A last name that is a link, too, may lead anywhere.
bool CachedFileSystem::ends_in_a_link(const Context& ctx, PathView path, PathView parent) const {
  const Result<Path> end = backend_->resolve(ctx, path);
  if (!end) return end.error().code != ErrorCode::not_found;
  const Result<Path> plain = Path::join(parent, path.name());
  return !plain || *plain != *end;
}

// Roots of nested mounts are known by their real place.
Path CachedFileSystem::real_place(const Context& ctx, PathView path) const {
  Path place(path);
  if (backend_->traits().symlinks && identity_->nested.any() && !path.is_root()) {
    const Result<Path> parent = backend_->resolve(ctx, path.parent());
    if (Result<Path> real = parent ? Path::join(*parent, path.name()) : parent) place = *std::move(real);
  }
  return Path(Target(*this, place).identity_path());
}

// No running mark stood over the other name, so reads of it during the mutation may see it early or late; none that
// starts after the mutation returned sees old bytes. Where the link leads may be gone by now (it was removed or
// renamed): then everything of the backend is refused, which is rare enough.
void CachedFileSystem::refuse_aliases_of(const Context& ctx, PathView path) {
  if (domain_->in_child()) return;
  const Result<Path> real = backend_->resolve(ctx, path.parent());
  const bool leads_elsewhere = real && real->view() != path.parent() && !ends_in_a_link(ctx, path, *real);
  const Target target(*this, leads_elsewhere ? real->view() : PathView());
  MutationTable& table = domain_->table();
  table.record_now(RecordPath(identity_->seeds, target.identity_path()), ObjectKind::subtree);
  // The listings that show the directory, and its times.
  for (PathView above = target.identity_path(); !above.is_root();) {
    above = above.parent();
    table.record_now(RecordPath(identity_->seeds, above), ObjectKind::listing);
  }
  domain_->negatives().clear();
  table.enforce_limits();
}

Result<void> CachedFileSystem::mutate_void(const Context& ctx, PathView path, MutationPlan plan,
                                           const std::function<FlaggedResult<void>()>& operation,
                                           const std::function<void(MutationPlan&)>& complete) {
  const auto as_value = [&]() -> FlaggedResult<bool> {
    FlaggedResult<void> result = operation();
    if (!result) return std::unexpected(std::move(result.error()));
    FlaggedResult<bool> succeeded = true;
    add_flags(succeeded, flags_of(result));
    return succeeded;
  };
  Result<bool> done = mutate<FlaggedResult<bool>>(ctx, path, std::move(plan), as_value, {}, complete);
  if (!done) return std::unexpected(std::move(done.error()));
  return {};
}

Result<void> CachedFileSystem::mutate_file(const Context& ctx, PathView path,
                                           const std::function<FlaggedResult<void>()>& operation) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.affect_file(target.identity_path());
  return mutate_void(ctx, path, std::move(affected), operation);
}

Result<void> CachedFileSystem::mutate_path(const Context& ctx, PathView path,
                                           const std::function<FlaggedResult<void>()>& operation) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.affect_path(target.identity_path());
  return mutate_void(ctx, path, std::move(affected), operation);
}

FlaggedResult<void> CachedFileSystem::create(const Context& ctx, PathView path) {
  return mutate_file(ctx, path, [&] { return backend_->create(ctx, path); });
}

FlaggedResult<void> CachedFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  return mutate_path(ctx, path, [&] { return backend_->mkdir(ctx, path, mode); });
}

FlaggedResult<void> CachedFileSystem::remove(const Context& ctx, PathView path) {
  const Target target(*this, path);
  return mutate_path(ctx, path, [&] {
    const NestedRoots::Marked marked = identity_->nested.leave(real_place(ctx, path));
    return come_back_if_nothing_happened(backend_->remove(ctx, path), marked);
  });
}

FlaggedResult<void> CachedFileSystem::truncate(const Context& ctx, PathView path, uint64_t size) {
  return mutate_file(ctx, path, [&] { return backend_->truncate(ctx, path, size); });
}

FlaggedResult<void> CachedFileSystem::touch(const Context& ctx, PathView path) {
  return mutate_path(ctx, path, [&] { return backend_->touch(ctx, path); });
}

Result<void> CachedFileSystem::sync(const Context& ctx, PathView path) { return backend_->sync(ctx, path); }

FlaggedResult<void> CachedFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  return mutate_path(ctx, path, [&] { return backend_->chmod(ctx, path, mode); });
}

std::optional<NewValue> CachedFileSystem::value_of(const Context& ctx, const Target& target, std::string_view data,
                                                   const WriteResult& written) const {
  const CacheDecision policy = policy_.cache_policy(target.path, CacheOp::write, ctx);
  const bool admitted = !filled_ || policy.preferred || filled_->has(domain_->key(target.at, ObjectKind::file).hash());
  const bool keeps = serves(target.path) && policy.may_fill && admitted && data.size() <= policy.max_bytes;
  // Only what the backend confirms: all of the bytes, and that they are all of the file.
  const bool complete = written.bytes == data.size() && written.meta.size == data.size();
  if (!keeps || !complete || !written.meta.cacheable) return std::nullopt;
  return NewValue{target.identity_path(), data, written.meta, {.preferred = policy.preferred}};
}

Result<WriteResult> CachedFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                            WriteFlag flag) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.affect_file(target.identity_path());
  const bool whole_file = flag == WriteFlag::create || flag == WriteFlag::create_new || flag == WriteFlag::truncate;
  return mutate<Result<WriteResult>>(
      ctx, path, std::move(affected), [&] { return backend_->write(ctx, path, data, offset, flag); },
      [&](const WriteResult& written) { return whole_file ? value_of(ctx, target, data, written) : std::nullopt; });
}

std::optional<std::vector<Result<WriteResult>>> CachedFileSystem::mutate_many(
    const Context& ctx, MutationPlan plan, const std::deque<Target>& targets,
    const std::function<std::vector<Result<WriteResult>>()>& operation,
    const std::function<std::optional<NewValue>(size_t, const WriteResult&)>& new_value,
    const std::function<void(MutationPlan&)>& complete) {
  Result<Mutation> mutation = Mutation::begin(*domain_, std::move(plan), ctx.deadline, complete);
  if (!mutation) return std::vector(targets.size(), Result<WriteResult>(std::unexpected(mutation.error())));
  if (moved()) {
    mutation->abandon();
    return std::nullopt;
  }
  RAGFS_PAUSE_POINT("mutation.before_backend");
  std::vector<Result<WriteResult>> results = operation();
  const bool aliased = flags_of(results).aliased;  // maybe only some of them: all are treated alike
  RAGFS_PAUSE_POINT("mutation.after_backend");
  const bool late = std::ranges::any_of(results, [](const auto& result) { return may_still_land(result); });
  mutation->settle(late, backend_->traits().late_apply_bound_ms);
  std::vector<NewValue> values;
  for (size_t i = 0; i < targets.size(); ++i) {
    if (aliased) refuse_aliases_of(ctx, targets[i].path);
    if (ahead_) ahead_->seen_change(targets[i].path);
    if (!results[i] || !new_value || aliased || late) continue;
    auto value = new_value(i, *results[i]);
    if (value) values.push_back(*std::move(value));
  }
  if (const auto published = mutation->publish(values, ctx.deadline); !published) {
    for (Result<WriteResult>& result : results) {
      if (result) result = std::unexpected(published.error());
    }
  }
  return results;
}

std::vector<Result<WriteResult>> CachedFileSystem::write_many(const Context& ctx, std::span<const WriteItem> items) {
  if (const auto distinct = check_distinct(items); !distinct) {
    return {items.size(), Result<WriteResult>(std::unexpected(distinct.error()))};
  }
  if (items.size() <= 1 || moved() || domain_->in_child()) return FileSystem::write_many(ctx, items);
  std::deque<Target> targets;  // stay where they are
  MutationPlan affected = plan();
  for (const WriteItem& item : items) {
    const Target& target = targets.emplace_back(*this, item.path);
    affected.lock(target.identity_path(), PathLockKind::exact);
    affected.affect_file(target.identity_path());
  }
  auto written = mutate_many(
      ctx, std::move(affected), targets, [&] { return backend_->write_many(ctx, items); },
      [&](size_t i, const WriteResult& result) { return value_of(ctx, targets[i], items[i].data, result); }, {});
  return written ? *std::move(written) : FileSystem::write_many(ctx, items);
}

FlaggedResult<bool> CachedFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                        std::string_view replacement) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.affect_file(target.identity_path());
  return mutate<FlaggedResult<bool>>(ctx, path, std::move(affected),
                                     [&] { return backend_->compare_and_write(ctx, path, expected, replacement); });
}

FlaggedResult<bool> CachedFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.affect_path(target.identity_path());
  return mutate<FlaggedResult<bool>>(ctx, path, std::move(affected),
                                     [&] { return backend_->compare_and_remove(ctx, path, expected); });
}

FlaggedResult<void> CachedFileSystem::remove_all(const Context& ctx, PathView path) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::subtree);
  affected.affect_subtree(target.identity_path());
  return mutate_void(ctx, path, std::move(affected), [&] {
    identity_->nested.leave_with_all_below(real_place(ctx, path));
    return backend_->remove_all(ctx, path);
  });
}

Result<void> CachedFileSystem::invalidate(const Context& ctx, PathView path) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::subtree);
  affected.affect_subtree(target.identity_path());
  return mutate_void(ctx, path, std::move(affected), [] { return Result<void>{}; });
}

// mutate() looks after the aliases of the target; a move changes the source's as well.
FlaggedResult<void> CachedFileSystem::both_sides(const Context& ctx, PathView from, FlaggedResult<void> moved) {
  if (flags_of(moved).aliased) refuse_aliases_of(ctx, from);
  return moved;
}

FlaggedResult<void> CachedFileSystem::rename(const Context& ctx, PathView from, PathView to) {
  const Target source(*this, from);
  const Target target(*this, to);
  MutationPlan affected = plan();
  affected.lock(source.identity_path(), PathLockKind::subtree);
  affected.lock(target.identity_path(), PathLockKind::subtree);
  return mutate_void(
      ctx, to, std::move(affected),
      [&] {
        NestedRoots::Marked marked = identity_->nested.leave_with_all_below(real_place(ctx, from));
        std::ranges::move(identity_->nested.leave(real_place(ctx, to)), std::back_inserter(marked));
        return both_sides(ctx, from, come_back_if_nothing_happened(backend_->rename(ctx, from, to), marked));
      },
      [&](MutationPlan& more) {
        // A file takes exact records, which are let go soon; a directory, or what could not be asked, takes its
        // subtree.
        const Result<FileInfo> moved = backend_->stat(ctx, from);
        const bool is_file = moved && moved->kind == FileKind::file;
        for (const PathView side : {source.identity_path(), target.identity_path()}) {
          if (is_file) {
            more.affect_path(side);
          } else {
            more.affect_subtree(side);
          }
        }
      });
}

FlaggedResult<void> CachedFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  const Target source(*this, from);
  const Target target(*this, to);
  MutationPlan affected = plan();
  affected.lock(source.identity_path(), PathLockKind::exact);
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.affect_path(source.identity_path());
  affected.affect_path(target.identity_path());
  return mutate_void(
      ctx, to, std::move(affected), [&] { return both_sides(ctx, from, backend_->replace(ctx, from, to)); },
      [&](MutationPlan& more) {
        // What is moved may be a link to a directory: then there is something below the path all at once.
        if (!backend_->traits().symlinks) return;
        const Result<FileInfo> moved = backend_->stat(ctx, from);
        if (!moved || moved->kind != FileKind::file) more.affect_subtree(target.identity_path());
      });
}

void CachedFileSystem::plan_missing_ancestors(const Context& ctx, PathView path, const Target& target,
                                              MutationPlan& plan) const {
  if (path.is_root()) return;
  const Target above(*this, path.parent());
  // A removal of the parent that timed out may still land; other mutations are kept away from it by the lock.
  const bool may_vanish = domain_->observe_for(above.at, ObjectKind::listing, 0).running();
  const Result<FileInfo> parent = backend_->stat(ctx, path.parent());
  // One that exists as a directory proves that all above it do.
  if (parent && parent->is_dir() && !may_vanish) return;
  plan.affect_ancestors(target.identity_path());
}

void CachedFileSystem::plan_missing_ancestors(const Context& ctx, const std::deque<Target>& targets,
                                              MutationPlan& plan) const {
  std::map<PathView, const Target*> below;  // by parent
  for (const Target& target : targets) {
    if (!target.path.is_root()) below.try_emplace(target.path.parent(), &target);
  }
  std::vector<PathView> parents;
  std::vector<bool> may_vanish;
  for (const auto& [parent, target] : below) {
    parents.push_back(parent);
    may_vanish.push_back(domain_->observe_for(Target(*this, parent).at, ObjectKind::listing, 0).running());
  }
  const std::vector<Result<FileInfo>> found = backend_->stat_many(ctx, parents);
  for (size_t i = 0; i < parents.size(); ++i) {
    if (found[i] && found[i]->is_dir() && !may_vanish[i]) continue;
    plan.affect_ancestors(below.at(parents[i])->identity_path());
  }
}

FlaggedResult<void> CachedFileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  const Target target(*this, path);
  MutationPlan affected = plan();
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.may_create_ancestors(target.identity_path());
  return mutate_void(
      ctx, path, std::move(affected), [&] { return backend_->ensure_parent_dirs(ctx, path, mode); },
      [&](MutationPlan& more) { plan_missing_ancestors(ctx, path, target, more); });
}

Result<WriteResult> CachedFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  const Target source(*this, from);
  const Target target(*this, to);
  MutationPlan affected = plan();
  affected.lock(source.identity_path(), PathLockKind::shared);
  affected.lock(target.identity_path(), PathLockKind::exact);
  affected.may_create_ancestors(target.identity_path());
  affected.affect_file(target.identity_path());
  return mutate<Result<WriteResult>>(
      ctx, to, std::move(affected), [&] { return backend_->copy(ctx, from, to); }, {},
      [&](MutationPlan& more) { plan_missing_ancestors(ctx, to, target, more); });
}

std::vector<Result<WriteResult>> CachedFileSystem::copy_many(const Context& ctx, std::span<const CopyItem> items) {
  const bool together = items.size() > 1 && are_independent(items) && !moved() && !domain_->in_child();
  if (!together) return FileSystem::copy_many(ctx, items);
  std::deque<Target> targets;  // stay where they are
  std::deque<Target> sources;
  MutationPlan affected = plan();
  for (const CopyItem& item : items) {
    const Target& target = targets.emplace_back(*this, item.to);
    affected.lock(sources.emplace_back(*this, item.from).identity_path(), PathLockKind::shared);
    affected.lock(target.identity_path(), PathLockKind::exact);
    affected.may_create_ancestors(target.identity_path());
    affected.affect_file(target.identity_path());
  }
  auto copied = mutate_many(
      ctx, std::move(affected), targets, [&] { return backend_->copy_many(ctx, items); }, {},
      [&](MutationPlan& more) { plan_missing_ancestors(ctx, targets, more); });
  return copied ? *std::move(copied) : FileSystem::copy_many(ctx, items);
}

}  // namespace ragfs
