// The methods of FileLockStore that take over (adopt) tokens, and that make the LockFileCache forget a token once
// another process can adopt it. The invalidation log does not show an adoption, so the cache would otherwise keep
// reporting the token as ours.
#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/result_macros.h"
#include "ragfs/locks/manager/file_lock_store.h"
#include "ragfs/locks/manager/held_lock_file.h"
#include "ragfs/locks/manager/lock_names.h"

namespace ragfs {

// Makes the LockFileCache forget the tokens of all lock files of `owner`, not only those of the lock set that is being
// handed off. The process that takes over that lock set can also take over the owner's other lock files; see create().
// For the same reason, none of these locks may rely on another one from now on.
void FileLockStore::expect_adoption(const std::string& owner) {
  std::vector<FilePtr> owned;
  {
    const MutexLock lock(mutex_);
    for (const auto& [key, file] : files_) {
      if (file->owner == owner) owned.push_back(file);
    }
    // Also remember in offered_names_ which lock files the receiver of the lock set will be told about. Take them from
    // grants_, because the receiver is also told about the files whose locks we have lost, and files_ lacks those.
    for (auto at = first_grant_of(owner); at != grants_.end() && std::get<0>(at->first) == owner; ++at) {
      for (const Reference& reference : at->second) offered_names_[owner].insert(reference.file->name);
    }
  }
  for (const FilePtr& file : owned) {
    if (!io_.is_in_object_store(file->name)) continue;
    releases_.wait_for(file->path, /*tree=*/true);
    const Exclusive exclusive(*this, *file);
    io_.forget_token(file->name);  // only now, because a running renewal would make the cache remember its token
    detach_nested(*file);
  }
}

// A file without references is being taken over, and adopt() records that only afterwards.
bool FileLockStore::has_private_token(const File& file) const {
  if (file.has_had_gap) return false;
  const MutexLock lock(mutex_);
  return !file.is_offered() && file.stored.owner == file.holder && !offered_names_.contains(file.owner);
}

// Creates the lock file. If an earlier handoff of a lock set named this file, the process that received the handoff can
// take over even the new token, because it has the same owner. The invalidation log would not show that takeover, so
// the LockFileCache must not remember the new token as ours.
Result<void> FileLockStore::create_file(const File& file, const LockToken& token, bool make_parents) {
  const auto is_offered = [&] {
    const MutexLock lock(mutex_);
    const auto names = offered_names_.find(file.owner);
    return names != offered_names_.end() && names->second.contains(file.name);
  };
  Result<void> created = io_.create(file.name, token, make_parents);
  if (is_offered()) io_.forget_token(file.name);
  return created;
}

void FileLockStore::forget_offers_unless_granted(const std::string& owner) {
  const MutexLock lock(mutex_);
  const auto grant = first_grant_of(owner);
  if (grant == grants_.end() || std::get<0>(grant->first) != owner) offered_names_.erase(owner);
}

void FileLockStore::allow_adoption(const Requests& requests, const std::string& owner) {
  // If a write fails, park() removes the suffix later.
  (void)all_files(requests, owner, [&](File& file) {
    const Exclusive exclusive(*this, file);
    if (!file.stored.suffix().empty()) (void)rewrite(file, file.claim);
    return LockStatus::held;
  });
}

Result<std::optional<LockToken>> FileLockStore::read_adoptable(const std::string& file,
                                                               const std::string& claim) const {
  RAGFS_ASSIGN_OR_RETURN(const LockTokens tokens, io_.read(file));
  const auto token = std::ranges::find(tokens, claim, &LockToken::claim);
  if (token == tokens.end() || (token->has_holder() && is_expired(*token))) return std::nullopt;  // see confirm()
  // A token that still names the process that acquired the lock can be taken over too, because the receiver of a job
  // may call adopt() before the sender has offered the lock set with park().
  if (token->suffix().empty() || token->suffix().starts_with(kHolderMark)) return *token;
  // A second job may share a token that this process has already taken over; see LockManager::find_handoff().
  if (token->suffix() == adopter_suffix_in(file) || has_dead_holder(file, *token)) return *token;
  return std::nullopt;
}

Result<std::optional<FileLockStore::Offer>> FileLockStore::read_offer(const LockHandoff& handoff,
                                                                      const std::string& lock_path,
                                                                      LockRequest request) const {
  request.lock_path = lock_path;
  const std::string claim = lock_claim(handoff.owner_id, handoff.holder_id.value_or(""));
  // Old OpenViking versions leave `covered` empty and so claim no kind of lock. They get the kind of the token.
  if (handoff.covered.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const auto token, read_adoptable(normalized_lock_path(lock_path), claim));
    request.tree = token && token->tree;
  }
  RAGFS_ASSIGN_OR_RETURN(const auto targets, planner_.targets_of(request));
  // A lock without a file was only in the sender's memory.
  if ((targets.empty() || !is_shared(request.path)) && !handoff.is_local) return std::nullopt;
  Offer offer{.request = std::move(request)};
  for (const LockTarget& target : targets) {
    RAGFS_ASSIGN_OR_RETURN(const auto token, read_adoptable(target.file, claim));
    if (!token) return std::nullopt;
    if (target.tree && !token->tree) {
      return fail(ErrorCode::invalid_argument, fmt::format("'{}' is not a tree lock", lock_path));
    }
    if (token->has_holder() && token->tree && !target.tree) {
      return fail(ErrorCode::invalid_argument, fmt::format("'{}' is not an exact lock", lock_path));
    }
    offer.files.emplace_back(target, *token);
  }
  return offer;
}

Result<LockStatus> FileLockStore::accept(Offer& offer, const std::string& owner) {
  for (const auto& [target, token] : offer.files) {
    RAGFS_ASSIGN_OR_RETURN(const auto file, attach_adopted(target, owner, token));
    if (file == nullptr) return LockStatus::lost;
    offer.adopted.push_back({file, target.tree});
  }
  return LockStatus::held;
}

void FileLockStore::offer_again(const Offer& offer) {
  for (size_t i = 0; i < offer.adopted.size(); ++i) {
    const Reference& reference = offer.adopted[i];
    const LockToken& offered = offer.files[i].second;
    {
      const Exclusive exclusive(*this, *reference.file);
      if (offered.has_holder()) {
        (void)rewrite(*reference.file, offered.owner);
      } else {
        (void)park_reference(*reference.file);
      }
    }
    (void)detach(reference, /*parked=*/true);
  }
}

Result<std::optional<FileLockStore::Requests>> FileLockStore::adopt(const LockHandoff& handoff) {
  // Read all tokens before taking over any. Otherwise, if one token cannot be taken over, each retry of this call would
  // rewrite the other tokens and so keep them from expiring.
  std::map<std::string, Offer> offers;
  const std::map<std::string, LockRequest> locks = locks_by_file(handoff);
  for (const std::string& lock_path : handoff.lock_paths) {
    const auto lock = locks.find(normalized_lock_path(lock_path));
    if (lock == locks.end()) return std::nullopt;
    RAGFS_ASSIGN_OR_RETURN(auto offer, read_offer(handoff, lock_path, lock->second));
    if (!offer) return std::nullopt;
    offers.emplace(lock_path, std::move(*offer));
  }
  // Processes that compete for this lock set take its lock files in the same order, so the first file decides who wins.
  for (auto& [lock_path, offer] : offers) {
    const Result<LockStatus> accepted = accept(offer, handoff.owner_id);
    if (accepted == LockStatus::held) continue;
    for (const auto& entry : offers) offer_again(entry.second);
    RAGFS_RETURN_IF_ERROR(accepted);
    return std::nullopt;
  }
  Requests requests;
  std::vector<References> granted;
  for (const std::string& lock_path : handoff.lock_paths) {
    auto offer = offers.extract(lock_path);
    if (!offer) continue;  // the handoff lists this lock path twice
    requests.push_back(std::move(offer.mapped().request));
    granted.push_back(std::move(offer.mapped().adopted));
  }
  begin_grant(requests);
  add_grants(requests, handoff.owner_id, std::move(granted));
  expect_adoption(handoff.owner_id);  // another process may receive the same handoff and take over the tokens
  return requests;
}

}  // namespace ragfs
