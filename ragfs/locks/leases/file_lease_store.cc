#include "ragfs/locks/leases/file_lease_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/leases/lock_names.h"
#include "ragfs/locks/leases/lock_steps.h"

namespace ragfs {

using StaleTokens = LockFileIo::StaleTokens;
using Update = LockFileIo::Update;

// A lock file of this store. The leases and operations of one owner share it.
struct FileLeaseStore::File {
  File(const LockTarget& target, std::string id) : path(target.path), name(target.file), owner(std::move(id)) {}

  const std::string path;  // the locked path
  const std::string name;
  const std::string owner;
  std::atomic<bool> invalid{false};            // lost or released; never reset
  std::atomic<bool> interrupt_renewal{false};  // asks renew_all() to abort its I/O on this file; see Exclusive
  // Time of the last token that is known to hold the lock. After a gap it lags behind the token in the file, until
  // rewrite() has searched for conflicts.
  std::atomic<int64_t> confirmed_ns{0};
  std::atomic<int64_t> displaced_renewal_ns{0};  // the last renewal that had no file to write, or only the guard
  bool busy = true;                              // guarded by FileLeaseStore::mutex_; its setter owns the fields below

  LockToken stored;  // as last written
  uint32_t references = 0;
  uint32_t tree_references = 0;    // the part of `references` that locks the subtree
  uint32_t parked_references = 0;  // the part of `references` that waits for adoption
  uint32_t removals = 0;           // Removal objects that include it
  bool displaced = false;          // may be missing because this store removed or renamed its directory
  bool deleted = false;            // displaced, and known to be missing
  FilePtr guard;                   // a sidecar that holds the lock while this file is displaced
};

// Serializes the I/O on one File.
//
// Acquisition cannot fail, because an interrupted thread (Ctrl-C) must still release its locks. Such a thread continues
// to wait, but sets `interrupt_renewal`, so that a background renewal that holds the File ends early.
class FileLeaseStore::Exclusive {
 public:
  // With `already_busy`, takes over the flag of a new File.
  Exclusive(FileLeaseStore& store, File& file, bool already_busy = false) : store_(store), file_(file) {
    if (already_busy) return;
    const MutexLock lock(store.mutex_);
    while (file.busy && wait_interruptibly(store.idle_, store.mutex_, Deadline::never())) {
    }
    while (file.busy) {  // only after an interrupt; bounded by the timeout of the holder's backend call
      file.interrupt_renewal = true;
      (void)store.idle_.wait_until(store.mutex_, Deadline::never());
    }
    file.interrupt_renewal = false;
    file.busy = true;
  }
  ~Exclusive() {
    const MutexLock lock(store_.mutex_);
    file_.busy = false;
    store_.idle_.notify_all();
  }
  Exclusive(const Exclusive&) = delete;
  Exclusive& operator=(const Exclusive&) = delete;

 private:
  FileLeaseStore& store_;
  File& file_;
};

namespace {

constexpr size_t kFilesPerRenewalThread = 8;
constexpr int kBatchRaceAttempts = 3;  // these take longer than the rollback of another process

// Returns the lock files inside the ancestors of the optimistic targets. They are read during the creation, which costs
// no round trip. The search alone could miss a Removal, by reading its guard too early and the inner file too late.
std::vector<std::string> files_to_read_early(const LockFileIo& io, const std::vector<LockTarget>& targets) {
  std::set<std::string> files;
  for (const LockTarget& target : targets) {
    for (std::string_view dir = target.path; target.must_exist && dir != "/";) {
      dir = parent_of_locked(dir);
      if (io.is_shared(dir)) files.insert(directory_lock_path(dir));
    }
  }
  return {files.begin(), files.end()};
}

}  // namespace

FileLeaseStore::GrantKey FileLeaseStore::key_of(const LockRequest& request, const std::string& owner) {
  return {owner, request.path, request.tree, request.lock_path};
}

void FileLeaseStore::reset_hints(Requests& requests) const {
  const MutexLock lock(mutex_);
  for (LockRequest& request : requests) {
    const std::string prefix = std::string(parent_of_locked(request.path)) + "/";
    const auto at = files_.lower_bound({prefix, ""});
    const File* const file = at != files_.end() && at->first.first.starts_with(prefix) ? at->second.get() : nullptr;
    request.hints = {.has_parent = file != nullptr && !file->busy && !file->displaced && file->parked_references == 0};
  }
}

LockOutcome FileLeaseStore::probe(Requests& requests, const std::string& owner) {
  reset_hints(requests);
  return planner_.probe(requests, owner);
}

bool FileLeaseStore::skip_probe(Requests& requests) {
  reset_hints(requests);
  return planner_.guess(requests);
}

LockOutcome FileLeaseStore::create_and_confirm(const std::vector<LockTarget>& targets, const std::string& owner,
                                               size_t threads, References& references) {
  if (auto made = planner_.make_directories(targets, threads); !made) return std::unexpected(std::move(made.error()));
  const auto create = [&](size_t i) -> LockOutcome {
    if (references[i].file != nullptr) return std::nullopt;
    const auto file = attach(targets[i], owner);
    if (!file) return std::unexpected(LockPlanner::creation_error(file.error(), targets[i]));
    if (*file == nullptr) return LockConflict{targets[i].file, "", targets[i].tree};
    references[i] = {*file, targets[i].tree};
    return std::nullopt;
  };
  const std::vector<std::string> early = files_to_read_early(io_, targets);
  const size_t steps = early.size() + targets.size();
  LockOutcome outcome = run_until_conflict(steps, threads + std::min(early.size(), threads), [&](size_t i) {
    if (i >= early.size()) return create(i - early.size());
    const auto token = io_.read(early[i]);
    if (!token) return LockOutcome(std::unexpected(token.error()));
    if (!*token || !(*token)->tree || (*token)->owner_id() == owner) return LockOutcome();
    return LockOutcome(LockConflict{early[i], "", true});
  });
  if (!early.empty() && outcome && *outcome && (*outcome)->tree) return outcome;  // found by an early read
  // Two processes that create one batch in parallel may each get a part of it. So that not both fail, the one with the
  // first file keeps trying while the other rolls back.
  const bool has_priority = threads > 1 && !targets.empty() && references.front().file != nullptr;
  for (int left = has_priority ? kBatchRaceAttempts : 1; left > 0 && outcome && *outcome; --left) {
    outcome = io_.find_at_or_above(targets, owner, StaleTokens::remove);  // a file may be stale, or already released
    if (is_free(outcome) || (outcome && left > 1)) outcome = run_until_conflict(targets.size(), threads, create);
  }
  return is_free(outcome) ? planner_.confirm(targets, owner, threads) : outcome;
}

LockOutcome FileLeaseStore::acquire(const Requests& requests, const std::string& owner) {
  std::vector<LockTarget> targets;
  std::vector<size_t> request_of;  // for each target
  for (size_t i = 0; i < requests.size(); ++i) {
    const auto needed = planner_.targets_of(requests[i]);
    if (!needed) return std::unexpected(needed.error());
    targets.insert(targets.end(), needed->begin(), needed->end());
    request_of.resize(targets.size(), i);
  }
  const size_t threads = planner_.threads_for(requests);
  const bool has_guesses = !requests.empty() && requests.front().hints.is_optimistic && requests.front().is_lease();
  References references(targets.size());
  const LockOutcome outcome = run_until_conflict(has_guesses ? 2 : 1, threads, [&](size_t step) {
    if (has_guesses && step == 0) return planner_.check_guesses(requests);  // first, to hide a wrong guess's errors
    return create_and_confirm(targets, owner, threads, references);
  });
  if (!is_free(outcome)) {
    std::erase_if(references, [](const Reference& reference) { return reference.file == nullptr; });
    run_lock_steps(references.size(), threads, [&](size_t i) { detach(references[i], /*parked=*/false); });
    return outcome;
  }
  std::vector<References> granted(requests.size());
  for (size_t i = 0; i < references.size(); ++i) granted[request_of[i]].push_back(std::move(references[i]));
  const MutexLock lock(mutex_);
  for (size_t i = 0; i < requests.size(); ++i) grants_.emplace(key_of(requests[i], owner), std::move(granted[i]));
  return outcome;
}

Result<FileLeaseStore::FilePtr> FileLeaseStore::attach(const LockTarget& target, const std::string& owner,
                                                       const LockToken* adopted) {
  FilePtr file;
  bool is_new = false;
  {
    const MutexLock lock(mutex_);
    FilePtr& entry = files_[{target.file, owner}];
    is_new = entry == nullptr;
    if (is_new) entry = std::make_shared<File>(target, owner);
    file = entry;
  }
  const Exclusive exclusive(*this, *file, is_new);
  if (file->invalid) return attach(target, owner, adopted);  // another thread has just erased it from files_
  // Counted before the I/O, because rewrite() derives the token's kind from it. A failure undoes this below.
  file->tree_references += target.tree ? 1 : 0;
  Result<bool> held = true;
  if (adopted != nullptr) {
    // Adoption: a compare-and-swap from the parked token to one with this store's suffix.
    if (is_new) {
      file->stored = *adopted;
      file->confirmed_ns = adopted->time_ns;
    }
    held = rewrite(*file, owner + adopter_suffix_);
  } else if (is_new) {
    file->stored = {owner, Clock::system().wall_ns(), target.tree};
    file->confirmed_ns = file->stored.time_ns;
    const auto created = io_.create(file->name, file->stored, target.make_parents);
    held = created.has_value();
    if (!created && created.error().code != ErrorCode::already_exists) held = std::unexpected(created.error());
  } else {
    // The owner already has this file. The write confirms that the lock is still held, and upgrades an exact token to a
    // tree token if `target` needs one.
    held = rewrite(*file, file->stored.owner);
  }
  if (held && *held) {
    ++file->references;
    return file;
  }
  file->tree_references -= target.tree ? 1 : 0;
  if (is_new) forget(*file);
  if (!held) return std::unexpected(std::move(held.error()));
  return FilePtr();
}

void FileLeaseStore::forget(File& file) {
  if (file.invalid.exchange(true)) return;
  const MutexLock lock(mutex_);
  files_.erase({file.name, file.owner});
}

void FileLeaseStore::drop_guard(File& file) {
  if (const FilePtr guard = std::exchange(file.guard, nullptr)) detach({guard, true}, /*parked=*/false);
}

void FileLeaseStore::detach(const Reference& reference, bool parked) {
  File& file = *reference.file;
  const Exclusive exclusive(*this, file);
  file.tree_references -= reference.tree ? 1 : 0;
  if (parked && file.parked_references > 0) --file.parked_references;
  if (--file.references > 0) {
    // Downgrade the token to an exact lock. After an error it excludes more than necessary until the next renewal.
    if (file.stored.tree && file.tree_references == 0) (void)rewrite(file, file.stored.owner);
    return;
  }
  if (!file.invalid && !file.deleted && !parked) (void)io_.remove(file.name, file.stored);
  forget(file);
  drop_guard(file);
}

void FileLeaseStore::end_grants(const Requests& requests, const std::string& owner, bool parked) {
  run_lock_steps(requests.size(), planner_.threads_for(requests), [&](size_t i) {
    References references;
    {
      const MutexLock lock(mutex_);
      if (auto grant = grants_.extract(key_of(requests[i], owner))) references = std::move(grant.mapped());
    }
    for (const Reference& reference : references) detach(reference, parked);
  });
}

void FileLeaseStore::release(const Requests& requests, const std::string& owner) {
  end_grants(requests, owner, /*parked=*/false);
}

void FileLeaseStore::stop_renewing(const Requests& requests, const std::string& owner) {
  end_grants(requests, owner, /*parked=*/true);
}

Result<bool> FileLeaseStore::is_locked(const std::string& path, bool ignore_stale) {
  const LockTarget target{.path = path};
  const auto found = io_.find_at_or_above({&target, 1}, {}, ignore_stale ? StaleTokens::ignore : StaleTokens::count);
  return found ? Result<bool>(found->has_value()) : std::unexpected(found.error());
}

// --- renewal ---

Result<bool> FileLeaseStore::restore(File& file, const LockToken& token) {
  const auto dir = io_.kind_of(PathView::from_normal(file.name).parent().text(), /*follow_link=*/true);
  if (!dir) return std::unexpected(dir.error());
  if (*dir != FileKind::directory) return true;
  const auto created = io_.create(file.name, token, /*make_parents=*/false);
  if (created) {
    file.stored = token;
    file.displaced = false;
    return true;
  }
  if (created.error().code == ErrorCode::already_exists) return false;
  if (created.error().code == ErrorCode::not_found) return true;
  return fail(ErrorCode::internal, "lock I/O error: " + created.error().text());
}

Result<bool> FileLeaseStore::rewrite(File& file, const std::string& token_owner, const std::atomic<bool>* stop) {
  const int64_t start_ns = Clock::system().wall_ns();
  // While the file is displaced, its guard holds the lock. Renew the guard first; if it is lost, so is the lock.
  if (file.guard != nullptr && !file.invalid) {
    const Exclusive exclusive(*this, *file.guard);
    const auto guarded = rewrite(*file.guard, file.guard->stored.owner, stop);
    if (!guarded) return guarded;
    if (!*guarded) forget(file);
  }
  if (file.invalid) return false;
  if (file.removals > 0) {  // a write could recreate the file; ~Removal() rewrites it
    file.displaced_renewal_ns = start_ns;
    return true;
  }
  file.deleted = false;  // restore() may create it
  const LockToken next{token_owner, Clock::system().wall_ns(), file.tree_references > 0};
  // replace() updates `file.stored` on success. It normally also overwrites an unexpected token of the same owner,
  // which a write that reported an error may have left. `is_parked` disables that: upstream adopts a token without
  // changing its owner, so any change to a parked token counts as an adoption, and the lock is lost.
  const bool is_parked = file.parked_references > 0 && file.parked_references == file.references;
  const auto updated = io_.replace(file.name, file.stored, next, is_parked, stop);
  if (!updated) return std::unexpected(updated.error());
  Result<bool> held = *updated == Update::done;
  if (*updated == Update::missing && file.displaced) {
    file.displaced_renewal_ns = start_ns;
    file.confirmed_ns = 0;
    held = restore(file, next);
    if (!held || (*held && file.displaced)) return held;  // an error, or the directory is still missing
  }
  RAGFS_PAUSE_POINT("lock_files.renewed");
  // A gap is a time in which the token was stale or missing, so that it did not exclude other processes.
  const bool had_gap = Clock::system().wall_ns() - file.confirmed_ns > io_.expire_ms() * kNsPerMs;
  // Another process may have taken a conflicting lock during the gap, so search again. Neither of these rules it out:
  // - Our token was unchanged. Upstream can take a conflicting lock without removing a stale token.
  // - A guard held the lock. Upstream does not read the sidecars of ancestors, so it can lock a path below ours.
  if (*held && had_gap) {
    const LockTarget target{file.path, file.name, next.tree};
    held = is_free(planner_.confirm({&target, 1}, file.owner, /*threads=*/1));  // an error also loses the lock
    if (!*held) (void)io_.remove(file.name, file.stored);
  }
  if (*held) {
    file.confirmed_ns = next.time_ns;
  } else {
    forget(file);
  }
  file.displaced = false;
  drop_guard(file);
  return held;
}

void FileLeaseStore::renew_all(const std::atomic<bool>& stop) {
  std::vector<FilePtr> all;
  {
    const MutexLock lock(mutex_);
    for (const auto& entry : files_) all.push_back(entry.second);
  }
  // On remote storage each renewal waits for two round trips.
  run_lock_steps(all.size(), std::min(all.size() / kFilesPerRenewalThread + 1, kMaxLockThreads), [&](size_t i) {
    if (stop) return;
    const Exclusive exclusive(*this, *all[i]);
    // The scope ends a wait for the backend's server. `stop` also ends the retries of LockFileIo::replace().
    const InterruptScope scope([&] { return stop || all[i]->interrupt_renewal; });
    (void)rewrite(*all[i], all[i]->stored.owner, &stop);  // after an error, the next round tries again
  });
}

FileLeaseStore::References FileLeaseStore::references_of(const Requests& requests, const std::string& owner) const {
  References all;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    // Equal grants of one owner share their files, so the oldest represents all of them. If it has lost its files, a
    // later grant has new ones, but the lock counts as lost until the oldest grant is released.
    const GrantKey key = key_of(request, owner);
    const auto grant = grants_.lower_bound(key);
    if (grant == grants_.end() || grant->first != key) continue;
    all.insert(all.end(), grant->second.begin(), grant->second.end());
  }
  return all;
}

Result<bool> FileLeaseStore::all_files(const Requests& requests, const std::string& owner,
                                       const std::function<Result<bool>(File&)>& test) {
  const References references = references_of(requests, owner);
  const auto lost = run_until_conflict(references.size(), planner_.threads_for(requests), [&](size_t i) -> LockOutcome {
    const Result<bool> held = test(*references[i].file);
    if (!held) return std::unexpected(held.error());
    return *held ? std::nullopt : std::optional(LockConflict());
  });
  return lost ? Result<bool>(!*lost) : std::unexpected(lost.error());
}

bool FileLeaseStore::renew(const Requests& requests, const std::string& owner) {
  const auto renew_file = [&](File& file) {
    const Exclusive exclusive(*this, file);
    return rewrite(file, file.stored.owner);
  };
  return all_files(requests, owner, renew_file).value_or(false);
}

Result<bool> FileLeaseStore::verify(const Requests& requests, const std::string& owner) {
  return all_files(requests, owner, [&](File& file) -> Result<bool> {
    if (file.invalid) return false;
    const auto token = io_.read(file.name);
    if (!token) return std::unexpected(token.error());
    // Renews the token if less than half of its expiry time remains for the mutation.
    const bool is_fresh = *token && ((*token)->owner == owner || (*token)->owner == owner + adopter_suffix_) &&
                          Clock::system().wall_ns() - file.confirmed_ns < io_.expire_ms() * kNsPerMs / 2;
    if (is_fresh) return true;
    const Exclusive exclusive(*this, file);
    return rewrite(file, file.stored.owner);
  });
}

int64_t FileLeaseStore::renewed_at_ns(const Requests& requests, const std::string& owner) const {
  int64_t oldest_ns = INT64_MAX;
  const MutexLock lock(mutex_);
  for (const LockRequest& request : requests) {
    const GrantKey key = key_of(request, owner);
    const auto grant = grants_.lower_bound(key);  // the oldest, as in references_of()
    if (grant == grants_.end() || grant->first != key) return 0;
    for (const Reference& reference : grant->second) {
      if (reference.file->invalid) return 0;
      const int64_t confirmed_ns = reference.file->confirmed_ns;  // first, because rewrite() clears it last
      oldest_ns = std::min(oldest_ns, std::max(confirmed_ns, reference.file->displaced_renewal_ns.load()));
    }
  }
  return oldest_ns;
}

// --- handoff ---

bool FileLeaseStore::park(const Requests& requests, const std::string& owner) {
  // `complete`: every lock has a renewed lock file, so the files alone exclude other owners (LeaseStore::park()).
  std::atomic<bool> complete = std::ranges::all_of(requests, [&](const auto& lock) { return is_shared(lock.path); });
  (void)all_files(requests, owner, [&](File& file) {
    const Exclusive exclusive(*this, file);
    if (!rewrite(file, owner).value_or(false) || file.displaced) complete = false;
    ++file.parked_references;  // also after a failure, because the handoff proceeds and the lease is parked
    return true;
  });
  return complete;
}

Result<bool> FileLeaseStore::resume(const Requests& requests, const std::string& owner) {
  References references = references_of(requests, owner);
  // Use the same order as adopt(), so that the first file determines the winner of a race with another adopter.
  std::ranges::sort(references, {}, [](const Reference& reference) { return reference.file->name; });
  for (const Reference& reference : references) {
    const Exclusive exclusive(*this, *reference.file);
    if (auto held = rewrite(*reference.file, owner + adopter_suffix_); !held || !*held) return held;
  }
  for (const Reference& reference : references) {
    const Exclusive exclusive(*this, *reference.file);
    if (reference.file->parked_references > 0) --reference.file->parked_references;
  }
  return true;
}

Result<std::optional<LockRequest>> FileLeaseStore::adopt_one(const LockHandoff& handoff, const std::string& lock_path,
                                                             References& references) {
  const std::string name = normalized_lock_path(lock_path);
  auto request = locked_by(name, handoff.covered);
  if (!request) return std::nullopt;
  const auto primary = io_.read(name);
  if (!primary) return std::unexpected(primary.error());
  if (!*primary) return std::nullopt;
  // A handoff must not claim more than the token provides. Without `covered`, it claims no kind (see locked_by()).
  if (request->tree && !(*primary)->tree && !handoff.covered.empty()) {
    return fail(ErrorCode::invalid_argument, fmt::format("'{}' is not a tree lock", lock_path));
  }
  request->tree = request->tree && (*primary)->tree;
  request->lock_path = lock_path;
  const auto targets = planner_.targets_of(*request);
  if (!targets) return std::unexpected(targets.error());
  for (const LockTarget& target : *targets) {
    const auto token = target.file == name ? primary : io_.read(target.file);
    if (!token) return std::unexpected(token.error());
    if (!*token) return std::nullopt;
    const std::string& holder = (*token)->owner;
    if (holder != handoff.owner_id && !has_exited_adopter(holder, handoff.owner_id)) return std::nullopt;
    const auto file = attach(target, handoff.owner_id, &**token);
    if (!file) return std::unexpected(file.error());
    if (*file == nullptr) return std::nullopt;
    references.push_back({*file, target.tree});
  }
  return request;
}

Result<std::optional<FileLeaseStore::Requests>> FileLeaseStore::adopt(const LockHandoff& handoff) {
  // Competing adopters process the files in the same order, so the first file determines the winner.
  std::map<std::string, std::pair<LockRequest, References>> adopted;
  for (const std::string& lock_path : handoff.lock_paths) adopted[lock_path];
  for (auto& [lock_path, grant] : adopted) {
    auto request = adopt_one(handoff, lock_path, grant.second);
    if (request && *request) {
      grant.first = std::move(**request);
      continue;
    }
    // Roll back: return the files that were already adopted to the parked state.
    for (const auto& earlier : adopted) {
      for (const Reference& reference : earlier.second.second) {
        {
          const Exclusive exclusive(*this, *reference.file);
          (void)rewrite(*reference.file, handoff.owner_id);
          // Counts this reference as parked, because detach() decrements the count, which other leases may share.
          ++reference.file->parked_references;
        }
        detach(reference, /*parked=*/true);
      }
    }
    if (!request) return std::unexpected(std::move(request.error()));
    return std::nullopt;
  }
  Requests requests;
  const MutexLock lock(mutex_);
  for (const std::string& lock_path : handoff.lock_paths) {
    auto grant = adopted.extract(lock_path);
    if (!grant) continue;  // named twice
    grants_.emplace(key_of(grant.mapped().first, handoff.owner_id), std::move(grant.mapped().second));
    requests.push_back(std::move(grant.mapped().first));
  }
  return requests;
}

// --- removal of directories that contain lock files ---

Result<FileLeaseStore::Removal> FileLeaseStore::begin_removal(PathView dir) {
  Removal removal;
  removal.store_ = this;
  removal.dir_ = dir.text();
  const std::string prefix = dir.is_root() ? "/" : removal.dir_ + "/";
  std::vector<FilePtr> inside;
  {
    const MutexLock lock(mutex_);
    for (auto at = files_.lower_bound({prefix, ""}); at != files_.end() && at->first.first.starts_with(prefix); ++at) {
      inside.push_back(at->second);
    }
  }
  for (const FilePtr& file : inside) {
    const Exclusive exclusive(*this, *file);
    if (file->invalid) continue;
    ++file->removals;
    file->displaced = true;
    removal.files_.push_back(file);
    if (file->path != removal.dir_ || dir.is_root() || file->guard != nullptr) continue;
    // This is the lock of the directory itself. Its guard is always a tree lock, which covers both kinds of lock.
    const LockTarget guard{file->path, sidecar_lock_path(file->path), true};
    // A process that competed for the lock may keep a file there until its second conflict search.
    for (int attempt = 0; is_shared(guard.file) && file->guard == nullptr; ++attempt) {
      if (attempt == kMaxLockFileAttempts) {
        return fail(ErrorCode::lock_conflict, fmt::format("lock file '{}' belongs to another process", guard.file));
      }
      pause_before_retry(attempt);
      auto attached = attach(guard, file->owner);
      if (!attached) return std::unexpected(std::move(attached.error()));
      file->guard = std::move(*attached);
    }
  }
  return removal;
}

FileLeaseStore::Removal::~Removal() {
  for (const FilePtr& file : files_) {
    const Exclusive exclusive(*store_, *file);
    if (--file->removals == 0 && !file->deleted) (void)store_->rewrite(*file, file->stored.owner);
  }
}

void FileLeaseStore::Removal::removed() {
  for (const FilePtr& file : files_) {
    const Exclusive exclusive(*store_, *file);
    if (file->guard == nullptr || file->path != dir_ || !store_->io_.is_object_prefix(dir_)) continue;
    file->deleted = true;
    file->displaced_renewal_ns = file->guard->confirmed_ns.load();
    file->confirmed_ns = 0;
  }
}

bool FileLeaseStore::Removal::remove_lock_files() {
  if (store_ == nullptr) return false;
  const auto names = store_->io_.list(dir_);
  if (!names || !std::ranges::all_of(*names, is_lock_file_name)) return false;
  RAGFS_PAUSE_POINT("lock_files.listed");
  std::vector<FilePtr> own;
  for (const std::string& name : *names) {
    const std::string file = fmt::format("{}/{}", dir_, name);
    const auto at = std::ranges::find(files_, file, [](const FilePtr& held) { return held->name; });
    if (at != files_.end()) {
      own.push_back(*at);
    } else if (!store_->io_.remove_if_stale(file)) {
      return false;
    }
  }
  return std::ranges::all_of(own, [&](const FilePtr& file) {
    const Exclusive exclusive(*store_, *file);
    return store_->io_.remove(file->name, file->stored).has_value();
  });
}

void FileLeaseStore::Removal::renamed_to(PathView target) {
  if (target.text() == dir_) return;
  for (const FilePtr& file : files_) {
    const Exclusive exclusive(*store_, *file);
    (void)store_->io_.remove(std::string(target.text()) + file->name.substr(dir_.size()), file->stored);
  }
}

}  // namespace ragfs
