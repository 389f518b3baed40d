// The methods of LockManager that pass a lock set to a new holder. lock_manager.h defines the terms.
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/locks/manager/adoption.h"
#include "ragfs/locks/manager/lock_manager.h"
#include "ragfs/locks/manager/lock_token.h"

namespace ragfs {
namespace {

constexpr size_t kMaxAdoptionsPerLockSet = 16;

// Compares in any order. std::is_permutation() would take quadratic time.
bool has_lock_paths(const std::vector<LockRequest>& requests, const std::vector<std::string>& lock_paths) {
  if (requests.size() != lock_paths.size()) return false;
  std::multiset<std::string_view> held;
  for (const LockRequest& request : requests) held.insert(request.lock_path);
  return held == std::multiset<std::string_view>(lock_paths.begin(), lock_paths.end());
}

std::unexpected<Error> handoff_error(const LockHandoff& handoff, std::string_view problem) {
  return fail(ErrorCode::lock_conflict,
              fmt::format("handoff/adopt failed: pathlock handoff for owner '{}' {}", handoff.owner_id, problem));
}

}  // namespace

std::unexpected<Error> LockManager::no_longer_owned(const LockHandoff& handoff) const {
  if (rules_.is_from_0_5_3()) return fail_needing_recovery(kTokenUnavailable);
  // Keep the words "is no longer owned by". OpenViking looks for them in the error, and then acquires the locks again.
  return fail(ErrorCode::lock_conflict, fmt::format("handoff/adopt failed: lock path '{}' is no longer owned by '{}'",
                                                    handoff.lock_paths.front(), handoff.owner_id));
}

LockSetRef LockManager::open_adopted(const std::vector<LockRequest>& requests, const std::string& owner,
                                     std::vector<std::string> adoptions) {
  CacheRefresh refresh;
  if (on_lock_set_) {
    refresh = on_lock_set_(requests);
    refresh.run();
  }
  return open_lock_set(requests, owner, std::move(refresh), std::move(adoptions));
}

Result<LockSetRef> LockManager::describe_for_handoff(std::string_view lease_ref, std::string_view ownership_ref) {
  Result<LockSetRef> described = describe(lease_ref, ownership_ref);
  if (!described || store_ == nullptr) return described;
  store_->expect_adoption(described->owner_id);
  if (rules_.has_holders()) store_->allow_adoption(described->covered, described->owner_id);
  return described;
}

Result<void> LockManager::hand_off(std::string_view lease_ref, std::string_view ownership_ref) {
  LockSet parked;
  {
    const MutexLock lock(mutex_);
    RAGFS_ASSIGN_OR_RETURN(auto lock_set, find_live(lease_ref, ownership_ref));
    lock_set->state = State::parking;
    parked = *lock_set;
  }
  parked.refresh.end(parked.requests);
  // Offer the tokens to the next holder, and remove the locks from the in-memory table held_. They would otherwise stay
  // there even after another process has taken over and released the lock set. But keep them in held_ if the tokens do
  // not exclude other owners, because a lock has no token or a renewal has failed.
  const bool tokens_suffice =
      store_ != nullptr && store_->park(parked.requests, parked.owner_id) == LockStore::Parked::tokens_suffice;
  const MutexLock lock(mutex_);
  LockSet& lock_set = lock_sets_.find(lease_ref)->second;
  RAGFS_DCHECK(lock_set.state == State::parking && lock_set.in_table);
  lock_set.state = State::parked;
  lock_set.in_table = !tokens_suffice;
  if (tokens_suffice) remove(lock_set.requests, lock_set.owner_id);
  return {};
}

Result<std::string> LockManager::find_handoff(const LockHandoff& handoff) {
  const auto matches = [&](const LockSet& lock_set) {
    return lock_set.owner_id == handoff.owner_id && has_lock_paths(lock_set.requests, handoff.lock_paths);
  };
  auto at = lock_sets_.find(handoff.lease_ref);
  if (at != lock_sets_.end() && !matches(at->second)) return handoff_error(handoff, "does not match");
  // If the handoff's lock set ID (lease_ref) is not found, search by owner and lock paths. The ID changes whenever the
  // lock set is taken over, and old OpenViking versions send none. Prefer a lock set that waits for a new holder (is
  // parked). Any other match is either rejected below, or taken over while its holder still uses it.
  if (at == lock_sets_.end()) {
    at = std::ranges::find_if(lock_sets_,
                              [&](const auto& entry) { return entry.second.is_parked() && matches(entry.second); });
  }
  if (at == lock_sets_.end())
    at = std::ranges::find_if(lock_sets_, [&](const auto& entry) { return matches(entry.second); });
  if (at == lock_sets_.end()) return std::string();
  const LockSet& lock_set = at->second;
  RAGFS_RETURN_IF_ERROR(check_claims(handoff, lock_set.requests));
  if (lock_set.is_busy() || (!lock_set.adoptions.empty() && !lock_set.is_parked())) {
    const bool is_repeated = std::ranges::any_of(lock_sets_, [&](const auto& entry) {
      return matches(entry.second) && std::ranges::count(entry.second.adoptions, handoff.lease_ref) > 0;
    });
    if (is_repeated || handoff.lease_ref.empty() || handoff.lease_ref == at->first) {
      return handoff_error(handoff, "was already adopted");
    }
    // A second job has its own handoff for the same locks. "" makes the caller open a separate lock set for it.
    return std::string();
  }
  // Only old OpenViking versions, which send no lease_ref, may take over a lock set before hand_off() was called.
  if (!lock_set.is_parked() && !handoff.lease_ref.empty()) return handoff_error(handoff, "is not pending");
  return at->first;
}

Result<LockSetRef> LockManager::adopt(const LockHandoff& handoff, const LockCaller& caller) {
  RAGFS_RETURN_IF_ERROR(rules_.check_handoff(handoff));
  const std::string key = handoff.owner_id + handoff.lease_ref + std::ranges::min(handoff.lock_paths);
  {
    const MutexLock lock(mutex_);
    if (!adopting_.insert(key).second) {
      return rules_.has_holders() ? no_longer_owned(handoff) : handoff_error(handoff, "was already adopted");
    }
  }
  Result<LockSetRef> lock_set = rules_.has_holders() ? adopt_holder(handoff) : adopt_once(handoff);
  const MutexLock lock(mutex_);
  adopting_.erase(key);
  if (lock_set) lock_sets_.at(lock_set->lease_ref).account_id = caller.account_id;
  return lock_set;
}

// Takes over (adopts) the lock set that `handoff` describes. There are three cases:
// - No lock set of this process matches: adopt_remote() takes over the tokens of another process.
// - A lock set that was handed off (parked) matches: adopt_local() replaces it with a new lock set.
// - A lock set that is still in use matches: a second lock set with the same owner is opened. Old OpenViking versions
//   adopt without calling hand_off(), and later release both the first and the second lock set.
Result<LockSetRef> LockManager::adopt_once(const LockHandoff& handoff) {
  std::string lease_ref;
  LockSet source;
  {
    const MutexLock lock(mutex_);
    RAGFS_ASSIGN_OR_RETURN(auto found, find_handoff(handoff));
    lease_ref = std::move(found);
    if (!lease_ref.empty()) {
      LockSet& lock_set = lock_sets_[lease_ref];
      RAGFS_DCHECK(!lock_set.is_busy());
      if (lock_set.state == State::parked) lock_set.state = State::adopting;  // otherwise it stays usable
      if (lock_set.adoptions.size() == kMaxAdoptionsPerLockSet) lock_set.adoptions.erase(lock_set.adoptions.begin());
      lock_set.adoptions.push_back(handoff.lease_ref);
      source = lock_set;
    }
  }
  if (lease_ref.empty()) return adopt_remote(handoff);
  if (source.is_parked()) return adopt_local(lease_ref, source, handoff);
  RAGFS_ASSIGN_OR_RETURN(CacheRefresh refresh, obtain(source.requests, source.owner_id, 0));
  return open_lock_set(source.requests, source.owner_id, std::move(refresh), source.adoptions);
}

Result<LockSetRef> LockManager::adopt_local(const std::string& lease_ref, const LockSet& source,
                                            const LockHandoff& handoff) {
  // Take back the tokens that this process has offered. After an error, the lock set stays on offer (parked), so that
  // the caller can retry. If resume() reports `lost`, a token has expired or another process has taken it over, and the
  // lock set is dropped.
  const Result<LockStatus> resumed =
      store_ == nullptr ? LockStatus::held : store_->resume(source.requests, source.owner_id);
  {
    const MutexLock lock(mutex_);
    RAGFS_DCHECK(lock_sets_.at(lease_ref).state == State::adopting);
    if (!resumed) {
      lock_sets_[lease_ref].state = State::parked;
      return std::unexpected(resumed.error());
    }
    if (resumed == LockStatus::held) held_.add(source.requests, source.owner_id);
    drop_lock_set(lease_ref);
  }
  if (resumed == LockStatus::held) return open_adopted(source.requests, source.owner_id, source.adoptions);
  store_->stop_renewing(source.requests, source.owner_id);
  return adopt_remote(handoff);  // another process may have taken over the lock set and then offered it again
}

Result<LockSetRef> LockManager::adopt_remote(const LockHandoff& handoff) {
  if (store_ == nullptr || handoff.holder_id) return no_longer_owned(handoff);
  RAGFS_RETURN_IF_ERROR(start_renewal());
  const auto adopted = adopt_or_wait(*store_, handoff, expire_ms_, [&](const std::vector<LockRequest>& locks) {
    if (renewal_.stopping()) return true;
    const MutexLock lock(mutex_);
    // Give up if another owner in this process has the locks. Another job of the same owner is no obstacle, because
    // the two jobs share the tokens.
    return held_.conflict(locks, handoff.owner_id).has_value();
  });
  RAGFS_RETURN_IF_ERROR(adopted);
  if (!*adopted) return no_longer_owned(handoff);
  {
    const MutexLock lock(mutex_);
    held_.add(**adopted, handoff.owner_id);
  }
  return open_adopted(**adopted, handoff.owner_id, {handoff.lease_ref});
}

Result<LockSetRef> LockManager::adopt_holder(const LockHandoff& handoff) {
  LockHandoff wanted = handoff;
  LockSet source;
  {
    const MutexLock lock(mutex_);
    if (const auto at = lock_sets_.find(handoff.lease_ref); at != lock_sets_.end()) {
      LockSet& lock_set = at->second;
      if (lock_set.state != State::parked || lock_set.owner_id != handoff.owner_id ||
          !have_same_locks(lock_set.requests, handoff.covered)) {
        return fail(ErrorCode::lock_conflict, "handoff/adopt failed: handoff does not match parked lease");
      }
      lock_set.state = State::adopting;
      source = lock_set;
      wanted.is_local = true;
    }
  }
  for (LockRequest& request : wanted.covered) {
    request.lock_path = rules_.lock_path_of(request.path);
    request.has_named_owner = true;
  }
  rules_.prepare(wanted.covered);
  Result<std::optional<LockStore::Requests>> adopted = wanted.is_local ? std::optional(wanted.covered) : std::nullopt;
  if (store_ != nullptr) {
    const Result<void> started = start_renewal();
    adopted = started ? store_->adopt(wanted) : std::unexpected(started.error());
  }
  {
    const MutexLock lock(mutex_);
    if (!adopted && wanted.is_local) lock_sets_.at(handoff.lease_ref).state = State::parked;  // the caller may retry
    RAGFS_RETURN_IF_ERROR(adopted);
    if (*adopted) held_.add(**adopted, handoff.owner_id);
    if (wanted.is_local) drop_lock_set(handoff.lease_ref);
  }
  if (wanted.is_local && store_ != nullptr) {
    // If only some tokens of the old holder were lost, remove the others, which no job can adopt any more.
    if (!*adopted) (void)store_->release(source.requests, source.owner_id);
    if (*adopted) store_->stop_renewing(source.requests, source.owner_id);
  }
  if (!*adopted) return no_longer_owned(handoff);
  return open_adopted(**adopted, handoff.owner_id, /*adoptions=*/{});
}

Result<void> LockManager::abandon(std::string_view lease_ref, std::string_view owner_id) {
  if (!is_valid_lock_id(lease_ref) || !is_valid_lock_id(owner_id)) {
    return fail(ErrorCode::invalid_argument, "the handoff's lease_ref or owner_id is malformed");
  }
  LockSet ended;
  {
    const MutexLock lock(mutex_);
    const auto at = lock_sets_.find(lease_ref);
    if (at == lock_sets_.end()) return {};
    LockSet& lock_set = at->second;
    if (lock_set.owner_id != owner_id || lock_set.state == State::usable || lock_set.state == State::parking) {
      return fail(ErrorCode::invalid_argument, "handoff does not match parked lease");
    }
    if (lock_set.state != State::parked) return {};  // another thread is adopting or releasing it
    lock_set.state = State::releasing;
    ended = lock_set;
  }
  Result<void> released = store_ != nullptr ? store_->release(ended.requests, ended.owner_id) : Result<void>();
  const MutexLock lock(mutex_);
  drop_lock_set(lease_ref);
  return released;
}

}  // namespace ragfs
