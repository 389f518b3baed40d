#include "ragfs/locks/manager/file_lock_store.h"

#include <algorithm>

#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/locks/manager/held_lock_file.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_steps.h"

namespace ragfs {

using TokenUse = LockFileIo::TokenUse;
using Update = LockFileIo::Update;

namespace {

// How often create_all() retries if it has created the first lock file of a batch, but a competing process has created
// another. Together, the retries last longer than that process needs to remove its files.
constexpr int kBatchRaceAttempts = 3;

}  // namespace

FileLockStore::GrantKey FileLockStore::key_of(const LockRequest& request, const std::string& owner) {
  return {owner, request.grant_id, request.path, request.tree, request.lock_path};
}

void FileLockStore::reset_hints(Requests& requests) const {
  const MutexLock lock(mutex_);
  for (LockRequest& request : requests) {
    const std::string prefix = std::string(parent_of_locked(request.path)) + "/";
    const auto at = files_.lower_bound({prefix, ""});
    const File* const file = at != files_.end() && at->first.first.starts_with(prefix) ? at->second.get() : nullptr;
    const bool is_idle = file != nullptr && file->access == File::Access::idle;
    request.hints = {.has_parent =
                         is_idle && file->state() == LockFileState::in_place && file->parked_references() == 0};
  }
}

LockOutcome FileLockStore::probe(Requests& requests, const std::string& owner) {
  for (const LockRequest& request : requests) releases_.wait_for(request.path, request.tree);
  reset_hints(requests);
  FilePtr outer;
  {
    const MutexLock lock(mutex_);
    outer = find_outer(requests, owner).file;
  }
  return planner_.probe(requests, owner, outer != nullptr ? std::string_view(outer->path) : "");
}

LockOutcome FileLockStore::create_all(std::vector<LockTarget>& targets, const std::string& owner, size_t threads,
                                      References& references) {
  const auto create_one = [&](size_t i) -> LockOutcome {
    if (references[i].file != nullptr) return std::nullopt;
    const auto file = attach(targets[i], owner);
    if (!file) return std::unexpected(LockPlanner::creation_error(file.error(), targets[i]));
    if (*file == nullptr) return LockConflict{targets[i].file, "", targets[i].tree};
    references[i] = {*file, targets[i].tree};
    targets[i].is_created = !(*file)->may_be_missing();
    return std::nullopt;
  };
  LockOutcome outcome = run_until_conflict(targets.size(), threads, create_one);
  // If two processes create the same batch of files in parallel, each may get only some of the files. To keep both from
  // failing, the process that has the first file retries, while the other process removes its files.
  const bool has_priority = threads > 1 && !targets.empty() && references.front().file != nullptr;
  for (int left = has_priority ? kBatchRaceAttempts : 1; left > 0 && outcome && *outcome; --left) {
    // The lock file that blocked our creation may have been released by now. If it is stale, this search removes it.
    outcome = search_.find_at_or_above(targets, {.owner = owner});
    if (is_free(outcome) || (outcome && left > 1)) outcome = run_until_conflict(targets.size(), threads, create_one);
  }
  return outcome;
}

LockOutcome FileLockStore::acquire_files(const Requests& requests, const std::string& owner,
                                         const CacheRefresh* refresh) {
  std::vector<LockTarget> targets;
  std::vector<size_t> request_of;  // for each target, the index of the request that needs it
  for (size_t i = 0; i < requests.size(); ++i) {
    RAGFS_ASSIGN_OR_RETURN(const auto needed, planner_.targets_of(requests[i]));
    targets.insert(targets.end(), needed.begin(), needed.end());
    request_of.resize(targets.size(), i);
  }
  const size_t threads = planner_.threads_for(requests);
  RAGFS_RETURN_IF_ERROR(planner_.make_directories(targets, threads));
  References references(targets.size());
  LockOutcome outcome = create_all(targets, owner, threads, references);
  if (is_free(outcome)) outcome = confirm_created(requests, targets, references, owner, refresh);
  if (!is_free(outcome)) {
    std::erase_if(references, [](const Reference& reference) { return reference.file == nullptr; });
    run_lock_steps(references.size(), threads, [&](size_t i) { (void)detach(references[i], /*parked=*/false); });
    return outcome;
  }
  std::vector<References> granted(requests.size());
  for (size_t i = 0; i < references.size(); ++i) granted[request_of[i]].push_back(std::move(references[i]));
  add_grants(requests, owner, std::move(granted));
  if (std::ranges::any_of(requests, &LockRequest::has_named_owner)) expect_adoption(owner);
  return outcome;
}

void FileLockStore::add_grants(const Requests& requests, const std::string& owner, std::vector<References> granted) {
  const MutexLock lock(mutex_);
  for (size_t i = 0; i < requests.size(); ++i) {
    RAGFS_DCHECK(!grants_.contains(key_of(requests[i], owner)));
    grants_.emplace(key_of(requests[i], owner), std::move(granted[i]));
    if (requests[i].has_named_owner) offered_names_.try_emplace(owner);  // for find_outer()
  }
}

template <typename WriteToken>
Result<FileLockStore::FilePtr> FileLockStore::add_reference(const LockTarget& target, const std::string& owner,
                                                            const WriteToken& write_token) {
  const std::shared_ptr<KernelLocks> kernel_locks = io_.kernel_locks(target.file);
  FilePtr file;
  bool is_new = false;
  {
    const MutexLock lock(mutex_);
    FilePtr& entry = files_[{target.file, lock_claim(owner, target.holder_id)}];
    is_new = entry == nullptr;
    if (is_new) entry = std::make_shared<File>(target, owner, kernel_locks);
    file = entry;
  }
  const Exclusive exclusive(*this, *file, is_new);
  if (file->has_ended()) return add_reference(target, owner, write_token);  // another thread erased it; start again
  file->begin_reference(target.tree);
  const Result<LockStatus> held = write_token(*file, is_new);
  file->end_reference(target.tree, held.value_or(LockStatus::lost));
  if (held == LockStatus::held) return file;
  if (is_new) forget(*file);
  RAGFS_RETURN_IF_ERROR(held);
  return FilePtr();
}

Result<FileLockStore::FilePtr> FileLockStore::attach(const LockTarget& target, const std::string& owner) {
  return add_reference(target, owner, [&](File& file, bool is_new) -> Result<LockStatus> {
    releases_.wait_for(target.path, target.tree);  // one may have started since probe()
    if (is_new) return create(file, target);
    // The owner already holds this lock file. Rewriting its token confirms that the lock is still held, and turns a
    // lock of the path alone into a lock of the subtree if `target` needs that.
    const Result<LockStatus> held = rewrite(file, file.stored.owner);
    return held == LockStatus::held && file.has_dropped_guard ? guard_again(file) : held;
  });
}

Result<FileLockStore::FilePtr> FileLockStore::attach_adopted(const LockTarget& target, const std::string& owner,
                                                             const LockToken& adopted) {
  return add_reference(target, owner, [&](File& file, bool is_new) {
    if (is_new) return take_over(file, adopted);
    return rewrite(file, file.claim + adopter_suffix_in(file.name));
  });
}

Result<LockStatus> FileLockStore::create(File& file, const LockTarget& target) {
  file.on_first_token({file.holder, Clock::system().wall_ns(), target.tree});
  Result<void> created = create_file(file, file.stored, target.make_parents);
  // The file may exist because of another holder of the same owner, in this or in another process.
  const bool may_join = target.of_lock_set && !file.holder_id.empty();
  for (int attempt = 0; may_join && !created && created.error().code == ErrorCode::already_exists; ++attempt) {
    pause_before_retry(attempt);
    RAGFS_ASSIGN_OR_RETURN(const Update joined, io_.join(file.name, file.stored));
    if (joined == Update::foreign || (joined != Update::done && attempt == kMaxLockFileAttempts))
      return LockStatus::lost;
    created = joined == Update::done ? Result<void>() : create_file(file, file.stored, target.make_parents);
  }
  if (created) {
    file.on_confirmed();
    return LockStatus::held;
  }
  // On a full disk, hold the lock with a kernel lock instead of a file, because even the removal that would free space
  // needs a lock. A later renewal creates the file.
  if (created.error().code == ErrorCode::full && take_substitute(file)) return LockStatus::held;
  if (created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
  if (!target.of_lock_set) return LockStatus::lost;

  // An OpenViking job that was resumed after a restart can find a lock file that it created in its earlier run. Take
  // such a file over: it has the job's own owner ID, so the search for conflicts never removes it.
  RAGFS_ASSIGN_OR_RETURN(const auto found, read_adoptable(file.name, file.claim));
  if (!found || !is_left_over(file, *found)) return LockStatus::lost;
  file.stored = *found;
  return rewrite(file, file.holder);
}

bool FileLockStore::is_left_over(const File& file, const LockToken& token) const {
  if (is_expired(token)) return true;
  if (io_.holder_of(file.name, token) == HolderState::running) return false;
  if (token.time_ns < opened_ns_) return true;
  const MutexLock lock(mutex_);
  return std::ranges::any_of(files_, [&](const auto& entry) {
    return entry.second->owner == file.owner && token.time_ns < entry.second->inherited_ns();
  });
}

Result<LockStatus> FileLockStore::take_over(File& file, const LockToken& found) {
  if (has_dead_holder(file.name, found)) file.on_inherited(Clock::system().wall_ns());
  file.on_first_token(found);
  return rewrite(file, file.claim + adopter_suffix_in(file.name));
}

bool FileLockStore::take_substitute(File& file) {
  if (file.kernel_locks == nullptr) return false;
  const Path mount = io_.mount_of(file.name);
  const PathView path = PathView::from_normal(file.path).relative_to(mount);
  const int64_t start_ns = Clock::system().wall_ns();
  auto substitute = KernelLocks::Substitute::take(*file.kernel_locks, path, file.needs_tree_token());
  if (substitute == nullptr) return false;
  file.on_substituted(std::move(substitute), start_ns);
  return true;
}

void FileLockStore::forget(File& file) {
  if (file.has_ended()) return;
  file.on_ended();
  const MutexLock lock(mutex_);
  RAGFS_DCHECK(files_.at({file.name, file.claim}).get() == &file);
  files_.erase({file.name, file.claim});
}

LockStatus FileLockStore::lose(File& file) {
  forget(file);
  return LockStatus::lost;
}

LockStatus FileLockStore::give_up(File& file) {
  (void)io_.remove(file.name, file.stored);
  return lose(file);
}

Result<void> FileLockStore::drop_guard(File& file) {
  const FilePtr guard = std::exchange(file.guard, nullptr);
  return guard != nullptr ? detach({guard, true}, /*parked=*/false) : Result<void>();
}

Result<void> FileLockStore::detach(const Reference& reference, bool parked) {
  File& file = *reference.file;
  const Exclusive exclusive(*this, file);
  detach_nested(file);
  if (parked && file.parked_references() > 0) file.unpark_reference();
  file.drop_reference(reference.tree);
  if (file.references() > 0) {
    // If no remaining user of the lock file needs the subtree, rewrite the token to lock only the path. If that write
    // fails, the subtree stays locked until the next renewal.
    if (file.stored.tree && !file.needs_tree_token()) (void)rewrite(file, file.stored.owner);
    finish_parking(file);
    return {};
  }
  const bool may_exist = file.state() == LockFileState::in_place || file.state() == LockFileState::displaced;
  if (!file.has_survived_search) io_.forget_token(file.name);
  if (!parked && try_release_in_background(file)) {
    forget(file);
    return {};
  }
  const Result<Update> removed = may_exist && !parked ? io_.remove(file.name, file.stored) : Update::missing;
  if (!parked && (may_exist ? removed.has_value() : file.state() == LockFileState::deleted)) {
    for (const LockToken& token : file.recent_tokens()) io_.retire(file.name, token);
  }
  forget(file);
  const Result<void> dropped = drop_guard(file);
  return removed ? dropped : std::unexpected(removed.error());
}

Result<void> FileLockStore::end_grants(const Requests& requests, const std::string& owner, bool parked) {
  std::vector<Result<void>> results(requests.size());
  run_lock_steps(requests.size(), planner_.threads_for(requests), [&](size_t i) {
    References references;
    {
      const MutexLock lock(mutex_);
      auto grant = grants_.extract(key_of(requests[i], owner));
      RAGFS_DCHECK(!grant.empty());
      if (grant) references = std::move(grant.mapped());
    }
    for (const Reference& reference : references) {
      if (Result<void> detached = detach(reference, parked); !detached) results[i] = std::move(detached);
    }
    // The DELETE of an outer lock may run beside those of its nested locks, but its release ends after all of them.
    if (!references.empty() && references.front().file->locks_directory) {
      releases_.wait_for(requests[i].path, /*tree=*/true);
      const MutexLock lock(mutex_);
      if (results[i]) std::swap(results[i], references.front().file->nested_releases);
    }
  });
  forget_offers_unless_granted(owner);
  for (const Result<void>& result : results) RAGFS_RETURN_IF_ERROR(result);
  return {};
}

Result<void> FileLockStore::release(const Requests& requests, const std::string& owner) {
  return end_grants(requests, owner, /*parked=*/false);
}

void FileLockStore::stop_renewing(const Requests& requests, const std::string& owner) {
  (void)end_grants(requests, owner, /*parked=*/true);
}

Result<bool> FileLockStore::is_locked(const std::string& path, bool ignore_stale) {
  releases_.wait_for(path, /*tree=*/false);
  const LockTarget target{.path = path};
  const auto found =
      search_.find_at_or_above({&target, 1}, {.stale = ignore_stale ? StaleTokens::ignore : StaleTokens::count});
  return found ? Result<bool>(found->has_value()) : std::unexpected(found.error());
}

LockOutcome FileLockStore::find_holder(const Requests& requests) {
  return run_until_conflict(requests.size(), planner_.threads_for(requests), [&](size_t i) {
    releases_.wait_for(requests[i].path, requests[i].tree);
    const LockTarget target{.path = requests[i].path};
    const LockSearch::Query query{.stale = StaleTokens::ignore};
    const LockOutcome above = search_.find_at_or_above({&target, 1}, query);
    return is_free(above) && requests[i].tree ? search_.find_below(target.path, query) : above;
  });
}

// --- renewal ---

Result<FileLockStore::Restored> FileLockStore::restore(File& file, const LockToken& token) {
  RAGFS_ASSIGN_OR_RETURN(const auto dir,
                         io_.kind_of(PathView::from_normal(file.name).parent().text(), /*follow_link=*/true));
  if (dir != FileKind::directory) return Restored::no_place_yet;
  if (file.has_dropped_guard) return Restored::taken_by_other;  // the receiver of the handoff has locked the path anew
  const auto created = create_file(file, token, /*make_parents=*/false);
  if (created) {
    file.stored = token;
    return Restored::written;
  }
  if (created.error().code == ErrorCode::already_exists) return Restored::taken_by_other;
  if (created.error().code == ErrorCode::not_found) return Restored::no_place_yet;
  const bool has_stand_in = file.has_substitute() || file.guard != nullptr;
  if (created.error().code == ErrorCode::full && has_stand_in) return Restored::no_place_yet;
  return fail(ErrorCode::internal, "lock I/O error: " + created.error().text());
}

Result<LockStatus> FileLockStore::renew_stand_ins(File& file, const Cancellation* stop) {
  if (file.has_substitute()) {
    // On a full disk, a kernel lock (the substitute) replaces the lock file. If it was not renewed in time, the path
    // lock is lost: another process may have taken the lock meanwhile, and we could not tell.
    const bool has_expired = usable_until(file.displaced_renewal_ns(), io_.expire_ms()).expired();
    if (has_expired || !take_substitute(file)) return LockStatus::lost;
  }
  if (file.guard == nullptr) return LockStatus::held;
  const Exclusive exclusive(*this, *file.guard);
  return rewrite(*file.guard, file.guard->stored.owner, stop);
}

Result<LockStatus> FileLockStore::rewrite(File& file, const std::string& token_owner, const Cancellation* stop) {
  const int64_t start_ns = Clock::system().wall_ns();
  if (file.has_ended()) return LockStatus::lost;
  RAGFS_ASSIGN_OR_RETURN(const LockStatus stand_ins, renew_stand_ins(file, stop));
  if (stand_ins == LockStatus::lost) return lose(file);
  if (file.is_being_removed()) {  // ~Removal() renews the token later
    file.on_rewrite_skipped(start_ns);
    return LockStatus::held;
  }

  const LockToken next{token_owner, Clock::system().wall_ns(), file.needs_tree_token()};
  // While the token is offered to other processes, treat any change to the token as a takeover by one of them.
  // Comparing the owner is not enough, because OpenViking's own module takes over a token without changing its owner.
  // It does change the holder, if there is one.
  TokenUse use = file.is_offered() && file.holder_id.empty() ? TokenUse::offered : TokenUse::shared;
  if (token_owner == file.holder && file.state() == LockFileState::in_place && has_private_token(file)) {
    use = TokenUse::only_ours;
  }
  file.on_rewrite_begun(next);
  RAGFS_ASSIGN_OR_RETURN(const Update updated, io_.replace(file.name, file.stored, next, use, stop));
  if (updated == Update::done) return confirm(file);
  if (updated == Update::recreated) return give_up(file);
  if (updated == Update::foreign || !file.may_be_restored()) return lose(file);

  file.on_found_missing(start_ns);
  RAGFS_ASSIGN_OR_RETURN(const Restored restored, restore(file, next));
  switch (restored) {
    case Restored::written: return confirm(file);
    case Restored::no_place_yet: return LockStatus::held;
    case Restored::taken_by_other: return lose(file);
  }
  std::unreachable();
}

// renew_all() runs every third of the expiry time. A skipped token is thus renewed at 44% of that time at the latest,
// which is before verify() or a release would renew it, and leaves time for a second attempt before usable_until().
bool FileLockStore::can_skip_renewal(const File& file) const {
  if (!file.has_young_confirmed_token(Clock::system().wall_ns(), io_.expire_ms() / 10)) return false;
  // Only a renewal shows the sender of a handoff that the token has been adopted.
  const auto offered = offered_names_.find(file.owner);
  return file.parked_references() == 0 && (offered == offered_names_.end() || !offered->second.contains(file.name));
}

void FileLockStore::renew_all(const Cancellation& stop) {
  std::vector<FilePtr> due;
  {
    const MutexLock lock(mutex_);
    for (const auto& [key, file] : files_) {
      if (file->access != File::Access::idle || !can_skip_renewal(*file)) due.push_back(file);
    }
  }
  for (const FilePtr& file : due) {
    if (stop.is_requested()) return;
    const auto renew_file = [this, file] {
      const Exclusive exclusive(*this, *file);
      {
        const MutexLock lock(mutex_);
        if (can_skip_renewal(*file)) return;  // the thread that was using the file may just have written its token
      }
      // Give up the renewal at shutdown, or if a thread whose call was interrupted waits for this lock file. This scope
      // ends a wait for the backend's server. At shutdown, the cancellation also ends LockFileIo::replace()'s retries.
      const InterruptScope scope([&] { return renewals_.stopping() || file->access == File::Access::urgently_wanted; });
      const Result<LockStatus> held = rewrite(*file, file->stored.owner, &renewals_.cancellation());
      if (held == LockStatus::held) finish_parking(*file);  // after an error, the next renew_all() tries again
    };
    renewals_.add({io_.mount_of(file->name).text(), file.get(), renew_file});
  }
  renewals_.wait(Deadline::in_ms(io_.expire_ms() / 6));  // half of the interval between calls of renew_all()
}

void FileLockStore::cancel_renewals() {
  renewals_.stop();
  io_.stop_watching();
}

FileLockStore::References FileLockStore::references_of(const Requests& requests, const std::string& owner) const {
  References all;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    const auto grant = grants_.find(key_of(request, owner));
    if (grant != grants_.end()) all.insert(all.end(), grant->second.begin(), grant->second.end());
  }
  return all;
}

Result<LockStatus> FileLockStore::all_files(const Requests& requests, const std::string& owner,
                                            const std::function<Result<LockStatus>(File&)>& test) {
  const References references = references_of(requests, owner);
  const auto lost = run_until_conflict(references.size(), planner_.threads_for(requests), [&](size_t i) -> LockOutcome {
    RAGFS_ASSIGN_OR_RETURN(const LockStatus status, test(*references[i].file));
    return status == LockStatus::held ? std::nullopt : std::optional(LockConflict());
  });
  RAGFS_RETURN_IF_ERROR(lost);
  return is_free(lost) ? LockStatus::held : LockStatus::lost;
}

LockStatus FileLockStore::renew(const Requests& requests, const std::string& owner) {
  const auto renew_file = [&](File& file) {
    const Exclusive exclusive(*this, file);
    return rewrite(file, file.stored.owner);
  };
  return all_files(requests, owner, renew_file).value_or(LockStatus::lost);
}

Result<LockStatus> FileLockStore::verify(const Requests& requests, const std::string& owner) {
  return all_files(requests, owner, [&](File& file) -> Result<LockStatus> {
    if (file.has_ended()) return LockStatus::lost;
    RAGFS_ASSIGN_OR_RETURN(const bool is_ours, has_our_token(file));
    // Renew the token if less than half of its lifetime remains for the mutation that follows.
    const int64_t age_ns = Clock::system().wall_ns() - file.confirmed_ns();
    if (is_ours && age_ns < io_.expire_ms() * kNsPerMs / 2) return LockStatus::held;
    const Exclusive exclusive(*this, file);
    return rewrite(file, file.stored.owner);
  });
}

int64_t FileLockStore::renewed_at_ns(const Requests& requests, const std::string& owner) const {
  int64_t oldest_ns = INT64_MAX;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    const auto grant = grants_.find(key_of(request, owner));
    if (grant == grants_.end()) return 0;
    for (const Reference& reference : grant->second) oldest_ns = std::min(oldest_ns, reference.file->renewed_ns());
  }
  return oldest_ns;
}

// --- handoff ---

LockStore::Parked FileLockStore::park_reference(File& file) {
  detach_nested(file);
  // If this process has taken over the token and another of its jobs still uses it, keep the suffix that names this
  // process in the token. Without that suffix, another process could take over the token, and that job would lose the
  // lock.
  const bool is_adopted = file.stored.suffix() == adopter_suffix_in(file.name);
  const bool stays_in_use = is_adopted && file.references() > file.parked_references() + 1;
  const Result<LockStatus> held = rewrite(file, stays_in_use ? file.stored.owner : file.claim);
  // Count the reference as waiting for a new holder (parked) even if the write has failed, because LockManager hands
  // off the lock set in either case.
  file.park_reference();
  if (file.guard != nullptr) finish_parking(file);
  if (file.has_dropped_guard) return Parked::tokens_suffice;  // nothing may keep the receiver from locking the path
  return held == LockStatus::held && !file.may_be_missing() ? Parked::tokens_suffice : Parked::needs_table;
}

void FileLockStore::finish_parking(File& file) {
  if (!file.is_offered()) return;
  if (!file.stored.suffix().empty()) (void)rewrite(file, file.claim);
  if (file.guard == nullptr) return;
  file.has_dropped_guard = true;
  (void)drop_guard(file);
}

LockStatus FileLockStore::guard_again(File& file) {
  LockTarget target = guard_target(file.path);
  target.make_parents = false;
  file.guard = attach(target, file.owner).value_or(nullptr);
  target.is_created = true;
  const bool is_held = file.guard != nullptr && is_free(planner_.search({&target, 1}, file.owner, /*threads=*/1)) &&
                       is_free(search_.check_created({&target, 1}, file.owner, LockSource::storage));
  file.has_dropped_guard = !is_held;
  if (is_held) return LockStatus::held;
  (void)drop_guard(file);
  return lose(file);
}

LockStore::Parked FileLockStore::park(const Requests& requests, const std::string& owner) {
  {
    const MutexLock lock(mutex_);
    offered_names_.try_emplace(owner);  // for find_outer(), if the caller has not called expect_adoption()
  }
  for (const LockRequest& request : requests) releases_.wait_for(request.path, /*tree=*/true);
  std::atomic<bool> complete = std::ranges::all_of(requests, [&](const auto& lock) { return is_shared(lock.path); });
  (void)all_files(requests, owner, [&](File& file) {
    const Exclusive exclusive(*this, file);
    if (park_reference(file) == Parked::needs_table) complete = false;
    return LockStatus::held;  // never stop early, because the other lock files must be handed off too
  });
  return complete ? Parked::tokens_suffice : Parked::needs_table;
}

Result<LockStatus> FileLockStore::resume(const Requests& requests, const std::string& owner) {
  References references = references_of(requests, owner);
  // Take the lock files in the order of their names, as adopt() does. If two processes try to take over the same lock
  // set, the one that gets the first file then wins.
  std::ranges::sort(references, {}, [](const Reference& reference) { return reference.file->name; });
  Result<LockStatus> held = LockStatus::held;
  std::vector<FilePtr> resumed;
  for (const Reference& reference : references) {
    File& file = *reference.file;
    const Exclusive exclusive(*this, file);
    held = rewrite(file, file.claim + adopter_suffix_in(file.name));
    if (held == LockStatus::held && file.has_dropped_guard) held = guard_again(file);
    if (held != LockStatus::held) break;
    if (file.parked_references() == 0) continue;
    // Count the reference as in use right now, or a background renewal would offer the token to other processes again.
    file.unpark_reference();
    resumed.push_back(reference.file);
  }
  if (held == LockStatus::held) return LockStatus::held;
  for (const FilePtr& file : resumed) {
    const Exclusive exclusive(*this, *file);
    file->park_reference();
  }
  return held;
}

std::string FileLockStore::adopter_suffix_in(std::string_view file) const {
  const std::shared_ptr<KernelLocks> locks = io_.kernel_locks(file);
  return locks != nullptr ? std::string(kAdopterMark) + locks->name() : adopter_suffix_;
}

bool FileLockStore::has_dead_holder(const std::string& file, const LockToken& token) const {
  return is_expired(token) || io_.holder_of(file, token) == HolderState::exited;
}

}  // namespace ragfs
