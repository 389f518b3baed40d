#include "ragfs/locks/manager/lock_manager.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <ranges>
#include <set>
#include <utility>

#include "ragfs/base/backoff.h"
#include "ragfs/base/check.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/locks/manager/lock_steps.h"
#include "ragfs/locks/manager/lock_store.h"
#include "ragfs/locks/manager/lock_token.h"
#include "ragfs/locks/manager/lock_wait.h"

namespace ragfs {
namespace {

// Bounds of the mean polling interval for locks that other processes hold.
constexpr int64_t kMinPollIntervalMs = 40;
constexpr int64_t kMaxPollIntervalMs = 400;
// If several threads wait for the same lock, one polls it often, and the others poll at this interval. They cannot stop
// altogether, because the lock may change so that it still blocks the polling thread but no longer blocks them.
constexpr int64_t kSharedPollIntervalMs = 2'000;
constexpr int64_t kFinalReleaseTimeoutMs = 3'000;  // the time that ~LockManager() has for all lock sets together

LockSetRef borrowed_ref(std::string_view lease_ref, const std::string& owner,
                        const std::vector<LockRequest>& requests) {
  LockSetRef ref{.lease_ref = std::string(lease_ref), .owner_id = owner, .covered = requests};
  for (const LockRequest& request : requests) ref.lock_paths.push_back(request.lock_path);
  return ref;
}

std::unexpected<Error> lock_set_error(std::string text) {
  return fail(ErrorCode::internal, "lock lease error: invalid lock request: " + std::move(text));
}

std::unexpected<Error> capability_error(std::string_view lease_ref) {
  // OpenViking recognizes a lost lock set by this text.
  return fail(ErrorCode::invalid_argument, fmt::format("owned lease capability does not match ref '{}'", lease_ref));
}

// Returns one request for each path.
std::vector<LockRequest> requests_of_lock_set(std::vector<LockRequest> requests, const LockCaller& caller) {
  for (LockRequest& request : requests) request.has_named_owner = !caller.owner_id.empty();
  return deduplicated(std::move(requests));
}

}  // namespace

LockManager::~LockManager() {
  if (store_ == nullptr) return;
  stop_renewal();
  const Deadline deadline = Deadline::in_ms(kFinalReleaseTimeoutMs);
  const InterruptScope until_deadline([deadline] { return deadline.expired(); });
  std::vector<const LockSet*> remaining;
  for (const auto& [ref, lock_set] : lock_sets_) remaining.push_back(&lock_set);
  run_lock_steps(remaining.size(), kMaxLockThreads, [&](size_t i) {
    if (deadline.expired()) return;
    const LockSet& lock_set = *remaining[i];
    if (lock_set.is_parked()) return store_->stop_renewing(lock_set.requests, lock_set.owner_id);
    (void)store_->release(lock_set.requests, lock_set.owner_id);
  });
}

Result<void> LockManager::start_renewal() {
  const Result<void> started = renewal_.wake_at(next_renewal());
  if (started || renewal_.stopping()) return {};
  return fail(ErrorCode::would_block, "cannot renew path locks: " + started.error().message);
}

void LockManager::stop_renewal() {
  renewal_.stop();
  if (store_ != nullptr) store_->cancel_renewals();
  cleanup_.stop();
}

Deadline LockManager::next_renewal() const { return Deadline::in_ms(std::max<int64_t>(expire_ms_ / 3, 1)); }

Deadline LockManager::renew_all() {
  const Deadline next = next_renewal();  // taken first, so that slow renewals do not lengthen the interval
  store_->renew_all(renewal_.cancellation());
  const MutexLock lock(mutex_);
  if (std::ranges::any_of(lock_sets_, [](const auto& entry) { return entry.second.is_parked(); }))
    (void)cleanup_.wake();
  return next;
}

Deadline LockManager::erase_lost_handoffs() {
  std::vector<std::pair<std::string, LockSet>> parked;
  {
    const MutexLock lock(mutex_);
    for (const auto& entry : lock_sets_) {
      if (entry.second.is_parked()) parked.emplace_back(entry);
    }
  }
  for (const auto& [ref, lock_set] : parked) {
    if (store_->holds(lock_set.requests, lock_set.owner_id)) continue;
    {
      const MutexLock lock(mutex_);
      const auto at = lock_sets_.find(ref);
      if (at == lock_sets_.end() || at->second.is_busy()) continue;
      drop_lock_set(ref);
    }
    store_->stop_renewing(lock_set.requests, lock_set.owner_id);
  }
  return Deadline::never();
}

void LockManager::remove(const std::vector<LockRequest>& requests, std::string_view owner) {
  held_.remove(requests, owner);
  ++changes_;
  changed_.notify_all();
}

LockManager::Waiting::Waiting(LockManager& manager, const LockCaller& caller)
    : manager_(manager), account_id_(caller.account_id), timer_(manager.wait_stats_) {
  const MutexLock lock(manager_.mutex_);
  manager_.waiting_.insert(account_id_);
}

LockManager::Waiting::~Waiting() {
  const MutexLock lock(manager_.mutex_);
  manager_.waiting_.erase(manager_.waiting_.find(account_id_));
}

Error LockManager::report_timeout(LockConflict conflict, int64_t waited_ms, const LockCaller& caller) {
  conflict.account_id = caller.account_id;
  const MutexLock lock(mutex_);
  ++conflicts_total_;
  conflicts_.push_back(std::move(conflict));
  if (conflicts_.size() > kMaxConflicts) conflicts_.pop_front();
  return lock_timeout_error(waited_ms);
}

Result<std::string> LockManager::owner_of(std::string_view owner_lock_set, const LockCaller& caller) {
  if (lock_sets_.size() >= kMaxLockSets) return fail(ErrorCode::would_block, "too many path-lock leases");
  if (!caller.owner_id.empty()) return caller.owner_id;
  if (owner_lock_set.empty()) return random_uuid();
  const LockSet* const lock_set = find_usable(owner_lock_set);
  if (lock_set != nullptr && !is_revoked(*lock_set)) return lock_set->owner_id;
  if (rules_.is_from_0_5_3()) return capability_error(owner_lock_set);
  return fail(ErrorCode::invalid_argument, fmt::format("unknown pathlock lease ref '{}'", owner_lock_set));
}

LockSetRef LockManager::open_lock_set(const std::vector<LockRequest>& requests, const std::string& owner,
                                      CacheRefresh refresh, std::vector<std::string> adoptions,
                                      const LockCaller& caller) {
  const bool is_holder = !requests.empty() && !requests.front().holder_id.empty();
  LockSetRef ref = borrowed_ref(is_holder ? requests.front().holder_id : random_uuid(), owner, requests);
  ref.ownership_ref = random_uuid();
  std::vector<LockRequest> sorted = requests;
  sort_locks(sorted);  // for find_cover(); a handoff may list the locks in any order
  const MutexLock lock(mutex_);
  lock_sets_[ref.lease_ref] = {.owner_id = owner,
                               .ownership_ref = ref.ownership_ref,
                               .requests = std::move(sorted),
                               .account_id = caller.account_id,
                               .adoptions = std::move(adoptions),
                               .refresh = std::move(refresh)};
  return ref;
}

LockOutcome LockManager::attempt(std::vector<LockRequest>& requests, const std::string& owner, CacheRefresh& refresh) {
  if (store_ != nullptr || std::ranges::any_of(requests, &LockRequest::is_lock_set)) rules_.prepare(requests);
  {
    const MutexLock lock(mutex_);
    if (auto blocked = held_.conflict(requests, owner)) return blocked;
    if (store_ == nullptr) held_.add(requests, owner);
  }
  if (store_ == nullptr) {
    if (is_observed(requests)) {
      refresh = on_lock_set_(requests);
      refresh.run();
    }
    return std::nullopt;
  }
  store_->begin_grant(requests);
  // Search for conflicts before adding the locks to the in-memory table held_. While another process holds the lock,
  // each poll would otherwise put the locks into held_ during its I/O, and other threads would conflict with locks that
  // are never granted.
  LockOutcome found = store_->probe(requests, owner);
  if (is_free(found)) found = take_tokens(requests, owner, refresh);
  if (found && *found) (*found)->may_be_orphan = may_be_orphan(**found);
  return found;
}

bool LockManager::is_observed(const std::vector<LockRequest>& requests) const {
  return on_lock_set_ && std::ranges::any_of(requests, &LockRequest::is_lock_set);
}

bool LockManager::may_be_orphan(const LockConflict& conflict) const {
  if (conflict.is_running || conflict.has_kernel_locks || conflict.renewed_ns >= started_ns_) return false;
  constexpr int64_t kRemovalMs = 5'000;  // an expired token is still a conflict while another waiter removes it
  return conflict.renewed_ns >= Clock::system().wall_ns() - (expire_ms_ + kRemovalMs) * kNsPerMs;
}

LockOutcome LockManager::take_tokens(const std::vector<LockRequest>& requests, const std::string& owner,
                                     CacheRefresh& refresh) {
  RAGFS_RETURN_IF_ERROR(start_renewal());
  {
    const MutexLock lock(mutex_);
    if (auto blocked = held_.conflict(requests, owner)) return blocked;
    held_.add(requests, owner);
  }
  const bool needs_refresh = is_observed(requests);
  if (needs_refresh) refresh = on_lock_set_(requests);
  auto found = needs_refresh ? store_->acquire_and_refresh(requests, owner, refresh) : store_->acquire(requests, owner);
  if (found && !*found) return std::nullopt;
  refresh.end(requests);
  // This undoes a failed attempt, so do not count it as a release in changes_, or polling threads would keep waking
  // each other.
  const MutexLock lock(mutex_);
  held_.remove(requests, owner);
  changed_.notify_all();
  return found;
}

LockOutcome LockManager::retry_until(LockTimeout timeout, std::vector<LockRequest>& requests, const std::string& owner,
                                     CacheRefresh& refresh, LockOutcome outcome, uint64_t seen) {
  const LockWait waiting;
  Backoff backoff(kMinPollIntervalMs, kMaxPollIntervalMs);  // its jitter keeps processes from colliding again
  std::optional<std::string> polled;
  for (;; outcome = attempt(requests, owner, refresh)) {
    if (outcome && *outcome) timeout.on_conflict(**outcome);
    const Deadline deadline = timeout.deadline();
    const bool is_done = !outcome || is_free(outcome) || deadline.expired() || is_interrupted();
    const MutexLock lock(mutex_);
    if (is_done) {
      stop_polling(polled);
      return outcome;
    }
    const std::string& lock_path = (*outcome)->lock_path;
    const bool is_local = store_ == nullptr || held_.conflict(requests, owner).has_value();
    if (is_local || polled != lock_path) stop_polling(polled);
    if (!is_local && polled_.insert(lock_path).second) polled = lock_path;

    if (is_local) {
      wait_for_local_holders(requests, owner, deadline);
    } else if (polled) {
      // Also wake up after a release in this process, because the conflicting token may have belonged to another thread
      // of this process.
      wait_for_any_release(seen, Deadline::earlier(deadline, Deadline::in_ns(backoff.next_ns())));
    } else {
      wait_for_poller(lock_path, Deadline::earlier(deadline, Deadline::in_ms(kSharedPollIntervalMs)));
    }
    seen = changes_;
  }
}

void LockManager::stop_polling(std::optional<std::string>& polled) {
  if (!polled) return;
  polled_.erase(*polled);
  polled.reset();
  changed_.notify_all();
}

void LockManager::wait_for_local_holders(const std::vector<LockRequest>& requests, std::string_view owner,
                                         Deadline deadline) {
  while (held_.conflict(requests, owner)) {
    if (!wait_once(deadline)) return;
  }
}

void LockManager::wait_for_any_release(uint64_t seen, Deadline deadline) {
  while (changes_ == seen) {
    if (!wait_once(deadline)) return;
  }
}

void LockManager::wait_for_poller(const std::string& lock_path, Deadline deadline) {
  while (polled_.contains(lock_path)) {
    if (!wait_once(deadline)) return;
  }
}

bool LockManager::wait_once(Deadline deadline) {
  return wait_interruptibly(changed_, mutex_, deadline) && !deadline.expired();
}

Result<CacheRefresh> LockManager::obtain(std::vector<LockRequest>& requests, const std::string& owner,
                                         int64_t timeout_ms, const LockCaller& caller, std::string* conflicting_owner) {
  const LockTimeout timeout(timeout_ms);
  const uint64_t seen = store_ == nullptr ? 0 : changes();
  CacheRefresh refresh;
  LockOutcome outcome = attempt(requests, owner, refresh);
  if (outcome && *outcome && (timeout_ms > 0 || (*outcome)->may_be_orphan)) {
    const Waiting waiting(*this, caller);
    outcome = retry_until(timeout, requests, owner, refresh, outcome, seen);
  }
  RAGFS_RETURN_IF_ERROR(outcome);
  if (!*outcome) return refresh;
  if (conflicting_owner != nullptr) *conflicting_owner = (*outcome)->owner;
  return std::unexpected(report_timeout(**outcome, timeout_ms, caller));
}

Result<LockSetRef> LockManager::acquire(std::vector<LockRequest> requests, int64_t timeout_ms,
                                        std::string_view owner_lock_set, const LockCaller& caller,
                                        std::string* conflicting_owner) {
  requests = requests_of_lock_set(std::move(requests), caller);
  Result<std::string> owner;
  {
    const MutexLock lock(mutex_);
    owner = owner_of(owner_lock_set, caller);
  }
  RAGFS_RETURN_IF_ERROR(owner);
  RAGFS_ASSIGN_OR_RETURN(CacheRefresh refresh, obtain(requests, *owner, timeout_ms, caller, conflicting_owner));
  LockSetRef lock_set = open_lock_set(requests, *owner, std::move(refresh), /*adoptions=*/{}, caller);
  if (!is_interrupted()) return lock_set;
  // Release the lock set here, because an interrupted caller discards the result and could never release it.
  (void)release(lock_set.lease_ref, lock_set.ownership_ref);
  return std::unexpected(lock_timeout_error(timeout_ms));
}

Result<LockManager::Attempted> LockManager::try_acquire(const std::vector<LockRequest>& requests,
                                                        std::string_view owner_lock_set, const LockCaller& caller) {
  std::vector<LockRequest> unique_requests = requests_of_lock_set(requests, caller);
  Result<std::string> owner;
  {
    const MutexLock lock(mutex_);
    owner = owner_of(owner_lock_set, caller);
    RAGFS_RETURN_IF_ERROR(owner);
  }
  CacheRefresh refresh;
  const LockOutcome blocked = attempt(unique_requests, *owner, refresh);
  RAGFS_RETURN_IF_ERROR(blocked);
  if (*blocked) return **blocked;
  return open_lock_set(unique_requests, *owner, std::move(refresh), /*adoptions=*/{}, caller);
}

bool LockManager::has_local_conflict(const std::vector<LockRequest>& requests, std::string_view owner_lock_set,
                                     const LockCaller& caller) {
  const MutexLock lock(mutex_);
  const Result<std::string> owner = owner_of(owner_lock_set, caller);
  return owner && held_.conflict(requests, *owner).has_value();
}

bool LockManager::is_in_lock_set(std::string_view path) {
  const LockRequest request{.path = std::string(path)};
  const MutexLock lock(mutex_);
  if (!held_.conflict(request, "")) return false;  // Most paths are not locked, which held_ shows without a scan.
  return std::ranges::any_of(lock_sets_, [&](const auto& entry) {
    return entry.second.state == State::usable && find_cover(entry.second.requests, request) != nullptr;
  });
}

Result<LockManager::Hold> LockManager::hold(std::vector<LockRequest> requests, int64_t timeout_ms,
                                            const LockCaller& caller, std::string* conflicting_owner) {
  // The owner ID must be globally unique only if other processes see it.
  std::string owner = store_ == nullptr ? fmt::format("operation-{}", next_operation_.fetch_add(1)) : random_uuid();
  RAGFS_RETURN_IF_ERROR(obtain(requests, owner, timeout_ms, caller, conflicting_owner));
  return Hold(this, std::move(owner), std::move(requests));
}

LockManager::LockSet* LockManager::find_usable(std::string_view lease_ref) {
  const auto at = lock_sets_.find(lease_ref);
  return at == lock_sets_.end() || at->second.state != State::usable ? nullptr : &at->second;
}

Result<LockManager::LockSet*> LockManager::find_owned(std::string_view lease_ref, std::string_view ownership_ref) {
  LockSet* const lock_set = find_usable(lease_ref);
  if (lock_set != nullptr && lock_set->ownership_ref == ownership_ref) return lock_set;
  return capability_error(lease_ref);
}

Result<LockManager::LockSet*> LockManager::find_live(std::string_view lease_ref, std::string_view ownership_ref) {
  RAGFS_ASSIGN_OR_RETURN(LockSet* const lock_set, find_owned(lease_ref, ownership_ref));
  if (is_revoked(*lock_set)) return capability_error(lease_ref);
  return lock_set;
}

bool LockManager::is_revoked(const LockSet& lock_set) const {
  if (!rules_.has_holders() || store_ == nullptr) return false;
  return usable_until(store_->renewed_at_ns(lock_set.requests, lock_set.owner_id), expire_ms_).expired();
}

void LockManager::drop_lock_set(std::string_view lease_ref) {
  const auto at = lock_sets_.find(lease_ref);
  if (at == lock_sets_.end()) return;
  RAGFS_DCHECK(at->second.state == State::releasing || at->second.is_parked());
  if (at->second.in_table) remove(at->second.requests, at->second.owner_id);
  lock_sets_.erase(at);
}

Result<void> LockManager::release(std::string_view lease_ref, std::string_view ownership_ref) {
  LockSet ended;
  {
    const MutexLock lock(mutex_);
    RAGFS_ASSIGN_OR_RETURN(auto lock_set, find_owned(lease_ref, ownership_ref));
    lock_set->state = State::releasing;
    ended = *lock_set;
  }
  // End the refresh before the lock files are removed. Their removal invalidates the listings above them, and keeps a
  // cached listing only if that is valid.
  ended.refresh.end(ended.requests);
  // Remove the tokens first, so that the next owner does not conflict with them.
  Result<void> released = store_ != nullptr ? store_->release(ended.requests, ended.owner_id) : Result<void>();
  const MutexLock lock(mutex_);
  drop_lock_set(lease_ref);
  return released;
}

Result<void> LockManager::release_selected(std::string_view lease_ref, std::string_view ownership_ref,
                                           const std::vector<std::string>& lock_paths) {
  const std::set<std::string_view> names(lock_paths.begin(), lock_paths.end());
  std::string owner;
  std::vector<LockRequest> selected;
  CacheRefresh refresh;
  {
    const MutexLock lock(mutex_);
    RAGFS_ASSIGN_OR_RETURN(auto lock_set, find_owned(lease_ref, ownership_ref));
    owner = lock_set->owner_id;
    refresh = lock_set->refresh;
    std::erase_if(lock_set->requests, [&](const LockRequest& request) {
      const bool named = names.contains(request.lock_path);
      if (named) selected.push_back(request);
      return named;
    });
  }
  refresh.end(selected);
  Result<void> released = store_ != nullptr ? store_->release(selected, owner) : Result<void>();
  const MutexLock lock(mutex_);
  remove(selected, owner);
  return released;
}

Result<LockStatus> LockManager::refresh(std::string_view lease_ref, std::string_view ownership_ref) {
  std::vector<LockRequest> requests;
  std::string owner;
  {
    const MutexLock lock(mutex_);
    RAGFS_ASSIGN_OR_RETURN(auto lock_set, find_live(lease_ref, ownership_ref));
    if (store_ == nullptr) return LockStatus::held;
    requests = lock_set->requests;
    owner = lock_set->owner_id;
  }
  return store_->renew(requests, owner);
}

Result<LockSetRef> LockManager::describe(std::string_view lease_ref, std::string_view ownership_ref) {
  const MutexLock lock(mutex_);
  RAGFS_ASSIGN_OR_RETURN(auto lock_set, find_live(lease_ref, ownership_ref));
  return borrowed_ref(lease_ref, lock_set->owner_id, lock_set->requests);
}

Result<LockManager::Hold> LockManager::check_covers(std::string_view lease_ref,
                                                    const std::vector<LockRequest>& requests) {
  std::vector<LockRequest> covering;
  std::string owner;
  {
    const MutexLock lock(mutex_);
    const LockSet* const lock_set = find_usable(lease_ref);
    if (lock_set == nullptr) return lock_set_error(fmt::format("unknown pathlock lease ref '{}'", lease_ref));
    for (const LockRequest& request : requests) {
      const LockRequest* const cover = find_cover(lock_set->requests, request);
      if (cover == nullptr) {
        return lock_set_error(fmt::format("pathlock lease ref '{}' does not cover the requested operation", lease_ref));
      }
      if (covering.empty() || covering.back().path != cover->path) covering.push_back(*cover);
    }
    if (store_ == nullptr) return Hold();
    owner = lock_set->owner_id;
  }
  RAGFS_ASSIGN_OR_RETURN(const LockStatus status, store_->verify(covering, owner));
  if (status == LockStatus::held) return Hold(this, std::move(owner), std::move(covering), /*of_lock_set=*/true);
  return lock_set_error(
      fmt::format("pathlock lease ref '{}' was lost: another process may have held its locks", lease_ref));
}

Result<bool> LockManager::is_locked(const std::string& path, bool ignore_stale) {
  {
    const MutexLock lock(mutex_);
    if (held_.conflict(LockRequest{path, false, ""}, "")) return true;
  }
  if (store_ == nullptr) return false;
  return store_->is_locked(path, ignore_stale);
}

LockReport LockManager::report(std::optional<std::string_view> account_id) {
  const auto is_reported = [&](const auto& item) { return !account_id || item.account_id == *account_id; };
  LockReport report;
  const MutexLock lock(mutex_);
  std::ranges::copy_if(conflicts_, std::back_inserter(report.conflicts), is_reported);
  if (account_id) {  // the totals belong to no account
    report.active = static_cast<uint64_t>(std::ranges::count_if(lock_sets_ | std::views::values, is_reported));
    report.waiting = waiting_.count(*account_id);
    return report;
  }
  report.active = lock_sets_.size();
  report.waiting = waiting_.size();
  report.conflicts_total = conflicts_total_;
  if (store_ != nullptr) report.stale_removed = store_->stale_removed();
  if (store_ != nullptr) report.descendant_scans = store_->scans();
  return report;
}

uint64_t LockManager::changes() {
  const MutexLock lock(mutex_);
  return changes_;
}

void LockManager::wait_for_change(uint64_t seen, Deadline deadline) {
  const MutexLock lock(mutex_);
  while (changes_ == seen) {
    if (!changed_.wait_until(mutex_, deadline)) return;
  }
}

void LockManager::wake() {
  const MutexLock lock(mutex_);
  ++changes_;
  changed_.notify_all();
}

}  // namespace ragfs
