#include "ragfs/locks/leases/file_lease_store.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/leases/lock_names.h"

namespace ragfs {

using StaleTokens = LockFileIo::StaleTokens;
using Update = LockFileIo::Update;

// A lock file of this store. The leases and operations of one owner share it.
struct FileLeaseStore::File {
  File(const Target& target, std::string owner_id) : path(target.path), name(target.file), owner(std::move(owner_id)) {}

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

// For a lease, a failure to create the lock file is reported with upstream's message. For the automatic lock of one
// mutation (no lock_path), the backend's error is returned, because the mutation would have failed with it too.
// Two errors are unchanged for a lease as well: `internal`, which LockFileIo uses for errors that already have
// upstream's message, and `read_only`, so that the caller can recognize a read-only backend.
Error creation_error(const Error& error, const LockRequest& request, std::string_view file) {
  // An ancestor is a file, so the lock file's directory does not exist. LockRequest::make_parents requires not_found.
  if (!request.make_parents && error.code == ErrorCode::not_a_directory) return {ErrorCode::not_found, error.message};
  if (request.lock_path.empty() || error.code == ErrorCode::internal || error.code == ErrorCode::read_only) {
    return error;
  }
  if (error.code != ErrorCode::not_a_directory) return {ErrorCode::internal, "lock I/O error: " + error.text()};
  return {ErrorCode::internal, fmt::format("lock I/O error: failed to create lock dir: {}: {}",
                                           file.substr(0, file.rfind('/')), error.text())};
}

}  // namespace

FileLeaseStore::GrantKey FileLeaseStore::key_of(const LockRequest& request, const std::string& owner) {
  return {owner, request.path, request.tree, request.lock_path};
}

Result<std::optional<LockConflict>> FileLeaseStore::probe(Requests& requests, const std::string& owner) {
  for (LockRequest& request : requests) {
    // A lease's path may have been created or removed since the caller chose the lock file, so choose it again. A tree
    // lease treats a missing path as a directory.
    if (!request.lock_path.empty() && is_shared(request.path)) {
      const auto kind = io_.kind_of(request.path, /*follow_link=*/true);
      if (!kind) return std::unexpected(kind.error());
      request.lock_path = lease_lock_path(request.path, *kind ? **kind == FileKind::directory : request.tree);
    }
    const auto targets = targets_of(request);
    if (!targets) return std::unexpected(targets.error());
    if (auto found = find_conflict(*targets, owner); !found || *found) return found;
  }
  return std::nullopt;
}

Result<std::vector<FileLeaseStore::Target>> FileLeaseStore::targets_of(const LockRequest& request) const {
  std::vector<Target> targets;
  if (is_shared(request.path)) {
    std::string file = normalized_lock_path(request.lock_path);
    if (file.empty()) {
      // An automatic lock. Only a tree lock of an existing directory uses the file inside the directory. In the other
      // cases that file would create a missing path, keep an empty directory from being removed, or be written through
      // a symbolic link, so they use the sidecar.
      const auto kind = request.tree ? io_.kind_of(request.path, /*follow_link=*/false) : std::optional<FileKind>();
      if (!kind) return std::unexpected(kind.error());
      file = *kind == FileKind::directory ? directory_lock_path(request.path) : sidecar_lock_path(request.path);
    }
    if (!Path::parse(file)) return fail(ErrorCode::invalid_path, fmt::format("{}: too long to lock", request.path));
    // The sidecar of a mount point is in the enclosing mount. If that mount is not shared, the path gets no lock file,
    // and only LeaseManager's in-memory table holds the lock.
    if (is_shared(file)) targets.push_back({request.path, std::move(file), request.tree, request.make_parents});
  }
  if (!request.tree) return targets;
  // Another process may have mounted only the inner backend.
  for (const Mount& mount : io_.mounts_below(PathView::from_normal(request.path))) {
    targets.push_back({mount.path.text(), directory_lock_path(mount.path.text()), true});
  }
  return targets;
}

Result<std::optional<LockConflict>> FileLeaseStore::find_conflict(const std::vector<Target>& targets,
                                                                  const std::string& owner) {
  for (const Target& target : targets) {
    auto found = io_.find_conflict(target.path, target.tree, owner, StaleTokens::remove);
    if (!found || *found) return found;
  }
  return std::nullopt;
}

Result<std::optional<LockConflict>> FileLeaseStore::create_files(const LockRequest& request, const std::string& owner,
                                                                 std::vector<Target>& created, References& references) {
  const auto targets = targets_of(request);
  if (!targets) return std::unexpected(targets.error());
  for (const Target& target : *targets) {
    auto file = attach(target, owner);
    if (file && *file == nullptr) {
      // The existing file may be stale, or already released.
      if (auto found = find_conflict({target}, owner); !found || *found) return found;
      file = attach(target, owner);
    }
    if (!file) return std::unexpected(creation_error(file.error(), request, target.file));
    if (*file == nullptr) return LockConflict{target.file, "", target.tree};
    created.push_back(target);
    references.push_back({*file, target.tree});
  }
  return std::nullopt;
}

Result<std::optional<LockConflict>> FileLeaseStore::acquire(const Requests& requests, const std::string& owner) {
  Result<std::optional<LockConflict>> outcome;
  const auto is_free = [&] { return outcome && !*outcome; };
  std::vector<Target> created;
  std::vector<References> acquired(requests.size());
  for (size_t i = 0; i < requests.size() && is_free(); ++i) {
    outcome = create_files(requests[i], owner, created, acquired[i]);
  }
  if (is_free()) outcome = find_conflict(created, owner);  // the second search: finds a racing process
  if (!is_free()) {
    for (const References& references : acquired) {
      for (const Reference& reference : references) detach(reference, /*parked=*/false);
    }
    return outcome;
  }
  const MutexLock lock(mutex_);
  for (size_t i = 0; i < requests.size(); ++i) grants_.emplace(key_of(requests[i], owner), std::move(acquired[i]));
  return outcome;
}

Result<FileLeaseStore::FilePtr> FileLeaseStore::attach(const Target& target, const std::string& owner,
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
  if (!file.invalid && !parked) (void)io_.remove(file.name, file.stored);
  forget(file);
  drop_guard(file);
}

void FileLeaseStore::end_grants(const Requests& requests, const std::string& owner, bool parked) {
  for (const LockRequest& request : requests) {
    References references;
    {
      const MutexLock lock(mutex_);
      if (auto grant = grants_.extract(key_of(request, owner))) references = std::move(grant.mapped());
    }
    for (const Reference& reference : references) detach(reference, parked);
  }
}

void FileLeaseStore::release(const Requests& requests, const std::string& owner) {
  end_grants(requests, owner, /*parked=*/false);
}

void FileLeaseStore::stop_renewing(const Requests& requests, const std::string& owner) {
  end_grants(requests, owner, /*parked=*/true);
}

Result<bool> FileLeaseStore::is_locked(const std::string& path, bool ignore_stale) {
  const auto found =
      io_.find_conflict(path, /*tree=*/false, /*owner=*/{}, ignore_stale ? StaleTokens::ignore : StaleTokens::count);
  if (!found) return std::unexpected(found.error());
  return found->has_value();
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
    const auto found = io_.find_conflict(file.path, next.tree, file.owner, StaleTokens::remove);
    held = found && !*found;  // a failed search cannot rule out a conflict, so the lock counts as lost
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
  std::atomic<size_t> next{0};
  const auto renew_files = [&] {
    for (size_t i = next++; i < all.size() && !stop; i = next++) {
      const Exclusive exclusive(*this, *all[i]);
      // The scope ends a wait for the backend's server. `stop` also ends the retries of LockFileIo::replace().
      const InterruptScope scope([&] { return stop || all[i]->interrupt_renewal; });
      (void)rewrite(*all[i], all[i]->stored.owner, &stop);  // after an error, the next round tries again
    }
  };
  // On remote storage each renewal waits for two round trips.
  const size_t threads = std::min(all.size() / kFilesPerRenewalThread + 1, kMaxRenewalThreads);
  ThreadPool helpers({.name = "ragfs-locks", .max_threads = threads - 1}, renew_files);
  for (size_t i = 1; i < threads; ++i) (void)helpers.wake();  // without helpers, this thread renews all files
  renew_files();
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

bool FileLeaseStore::renew(const Requests& requests, const std::string& owner) {
  return std::ranges::all_of(references_of(requests, owner), [&](const Reference& reference) {
    const Exclusive exclusive(*this, *reference.file);
    return rewrite(*reference.file, reference.file->stored.owner).value_or(false);
  });
}

Result<bool> FileLeaseStore::verify(const Requests& requests, const std::string& owner) {
  for (const Reference& reference : references_of(requests, owner)) {
    File& file = *reference.file;
    if (file.invalid) return false;
    const auto token = io_.read(file.name);
    if (!token) return std::unexpected(token.error());
    // Renews the token if less than half of its expiry time remains for the mutation.
    const bool is_fresh = *token && ((*token)->owner == owner || (*token)->owner == owner + adopter_suffix_) &&
                          Clock::system().wall_ns() - file.confirmed_ns < io_.expire_ms() * kNsPerMs / 2;
    if (is_fresh) continue;
    const Exclusive exclusive(*this, file);
    if (auto held = rewrite(file, file.stored.owner); !held || !*held) return held;
  }
  return true;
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
  bool complete = std::ranges::all_of(requests, [&](const LockRequest& request) { return is_shared(request.path); });
  for (const Reference& reference : references_of(requests, owner)) {
    File& file = *reference.file;
    const Exclusive exclusive(*this, file);
    complete = rewrite(file, owner).value_or(false) && !file.displaced && complete;
    ++file.parked_references;  // also after a failure, because the handoff proceeds and the lease is parked
  }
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
  const auto targets = targets_of(*request);
  if (!targets) return std::unexpected(targets.error());
  for (const Target& target : *targets) {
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
    const Target guard{file->path, sidecar_lock_path(file->path), true};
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
    if (--file->removals == 0) (void)store_->rewrite(*file, file->stored.owner);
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
