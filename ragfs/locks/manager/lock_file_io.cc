#include "ragfs/locks/manager/lock_file_io.h"

#include <algorithm>
#include <map>
#include <set>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/preparation.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/manager/local_lock_storage.h"
#include "ragfs/locks/manager/lock_directories.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/lock_steps.h"

namespace ragfs {
namespace {

// OpenViking's own module leaves a lock file empty for a moment before it writes the token. A file that stays empty for
// longer than this was left by a crash, and is stale.
constexpr int64_t kEmptyFileExpiryMs = 2'000;
// If a lock file has no valid token, or the token's time is in the future, the file's modification time gives its age.
// If the modification time is more than this far in the future, no running holder can have written the file. Such a
// file counts as stale, because it would otherwise never expire.
constexpr int64_t kMaxClockSkewMs = 3'600'000;
// The maximum number of pages in one recursive listing. The directories that it does not reach are listed one by one.
constexpr size_t kMaxListingPages = 1'000;
// The maximum number of lock files that one call reads from a backend with high latency. It equals the default of
// S3Config::max_parallel, because a larger batch would take several round trips.
constexpr size_t kLockFilesPerBatch = 16;

std::unexpected<Error> lock_io_error(const Error& error) {
  // The caller can correct missing permissions or a read-only file system, so these errors keep their code.
  if (error.code == ErrorCode::permission_denied || error.sys_errno == EROFS) {
    return fail(error.code, "cannot access the files of a path lock: " + error.message, error.sys_errno);
  }
  return std::unexpected(Error{.code = ErrorCode::internal,
                               .message = "lock I/O error: " + preparation_error(error).text(),
                               .flags = error.flags});
}

bool responds_soon(FileSystem& backend, PathView file) {
  constexpr int64_t kTimeoutMs = 5'000;
  Context ctx;
  ctx.deadline = Deadline::in_ms(kTimeoutMs);
  const auto content = backend.read(ctx, file, 0, 0);
  return content || content.error().code != ErrorCode::timeout;
}

// Returns when the lock file with the content `text` was last renewed: 0 if it is stale at any age, and nullopt if it
// no longer exists. `token` is the result of parsing `text`.
Result<std::optional<int64_t>> last_renewal_ns(FileSystem& backend, PathView file, std::string_view text,
                                               const Result<LockToken>& token, int64_t now_ns) {
  if (token && token->time_ns <= now_ns) return token->time_ns;
  if (!token && text.starts_with("OVE1")) return 0;  // an encrypted lock file is left over from an old OpenViking
  // Without a plausible time in the token, use the file's modification time, which each renewal also updates.
  const auto info = backend.stat(Context(), file);
  if (!info && is_absence(info.error().code)) return std::nullopt;
  if (!info) return lock_io_error(info.error());
  if (info->mtime_ns > now_ns + kMaxClockSkewMs * kNsPerMs) return 0;
  return info->mtime_ns;
}

// Lists the directories of one subtree for a search for lock files.
class LockSearchLister {
 public:
  LockSearchLister(FileSystem& backend, PathView top) : backend_(backend) {
    if (!backend.traits().costs.lists_subtrees) return;
    auto all = backend.read_dirs_below(ctx_, top, {.max_requests = kMaxListingPages});
    if (!all) return;  // ignore the error, because list() can still read each directory separately
    for (DirectoryListing& listing : *all) prefetched_.emplace(std::move(listing.path), std::move(listing.entries));
  }

  // A missing directory has no entries.
  Result<std::vector<FileInfo>> list(const Path& dir) {
    if (auto prefetched = prefetched_.extract(dir)) return std::move(prefetched.mapped());
    const ReadDirOptions options{.names_only = true};  // on a local disk, saves one system call per entry
    Result<std::vector<FileInfo>> entries = backend_.read_internal_dir(ctx_, dir, options);
    if (entries) return entries;
    const ErrorCode code = entries.error().code;
    if (is_absence(code)) return std::vector<FileInfo>();
    // An unreadable directory fails the search, because it may contain another user's lock. The exception is
    // lost+found, which belongs to fsck.
    if (code == ErrorCode::permission_denied && dir.view().name() == "lost+found") return std::vector<FileInfo>();
    return lock_io_error(entries.error());
  }

 private:
  FileSystem& backend_;
  const Context ctx_{};
  std::map<Path, std::vector<FileInfo>> prefetched_;
};

// Returns whether a compare-and-swap took effect. A missing file and a concurrent compare-and-swap are not errors.
Result<bool> took_effect(const Result<bool>& swapped) {
  if (swapped) return *swapped;
  if (swapped.error().code == ErrorCode::would_block || is_absence(swapped.error().code)) return false;
  return lock_io_error(swapped.error());
}

}  // namespace

void pause_before_retry(int attempt) {
  if (attempt > 0) sleep_until(Deadline::in_ms(attempt));
}

FileSystem& LockFileIo::Location::writer() const {
  if (!backend->traits().has_implicit_directories()) return *backend;
  return mount.counted != nullptr ? mount.counted->inner() : *mount.file_system;
}

FlaggedResult<bool> LockFileIo::Location::compare_and_write(const Context& ctx, std::string_view expected,
                                                            const LockToken& next) const {
  const std::string text = lock_token_text(next);
  const std::shared_ptr<LockFileCache> known = cache();
  FlaggedResult<bool> swapped = known != nullptr ? known->replace_token(*backend, ctx, within(), expected, text)
                                                 : backend->compare_and_write(ctx, within(), expected, text);
  if (swapped.has_value() || swapped.error().code != ErrorCode::not_supported) return swapped;
  // The object store has no conditional writes. Write through the cache layer instead, which keeps other writers of the
  // file out by using its intent in the invalidation log as a lock (IntentLock).
  return writer().compare_and_write(ctx, within(), expected, text);
}

std::shared_ptr<KernelLocks> LockFileIo::Location::kernel_locks() const {
  auto* const local = dynamic_cast<LocalLockStorage*>(backend.get());
  return local != nullptr ? local->kernel_locks() : nullptr;
}

const ObjectLockSupport* LockFileIo::Location::object_locks() const {
  const auto* const storage = dynamic_cast<const BackendFileSystem*>(backend.get());
  return storage != nullptr ? storage->backend().services().object_locks : nullptr;
}

std::shared_ptr<LockFileCache> LockFileIo::Location::cache() const {
  const auto* const storage = dynamic_cast<const CachedLockStorage*>(backend.get());
  return storage != nullptr ? storage->cache() : nullptr;
}

std::vector<Result<Bytes>> LockFileIo::Location::read_many(std::span<const PathView> files) const {
  const std::shared_ptr<LockFileCache> known = cache();
  return known != nullptr ? known->read_many(*backend, files) : backend->read_many(Context(), files);
}

bool LockFileIo::Location::enforces_removal_condition() const {
  return kernel_locks() != nullptr || (object_locks() != nullptr && object_locks()->enforces_removal_condition());
}

std::optional<LockFileIo::Location> LockFileIo::locate(std::string_view text) const {
  auto path = Path::parse(text);
  if (!path) return std::nullopt;
  auto mount = table_->mount_of(*path);
  auto backend = backends_->mount_of(*path);
  if (!mount || !backend || mount->path != backend->path) return std::nullopt;
  return Location{std::move(*path), std::move(*mount), std::move(backend->file_system)};
}

Result<std::optional<FileKind>> LockFileIo::kind_of(std::string_view path, bool follow_link) const {
  const auto location = locate(path);
  if (!location) return std::nullopt;
  const Context ctx;
  if (const ObjectLockSupport* const objects = location->object_locks()) {
    // The answer always comes from the backend. The cached attributes only select the cheaper request: stat() if the
    // path was a file, and otherwise kind_of().
    const std::optional<FileInfo> cached = location->writer().try_stat(ctx, location->within());
    if (!cached || cached->is_dir()) {
      const auto kind = objects->kind_of(ctx, location->within());
      return kind ? kind : lock_io_error(kind.error());
    }
  }
  const auto info = location->backend->stat(ctx, location->within());
  // Find out whether the path is a symbolic link, although backends have no lstat(). It can be one only if stat()
  // reports an alias, or fails as for a link that loops or leaves the mount. It is one if its parent resolves, but the
  // path itself does not resolve to the same name in that parent. A dangling link counts as missing.
  if (!follow_link && location->backend->traits().may_have_aliases() &&
      (info ? info->flags.aliased : !is_absence(info.error().code))) {
    const auto parent = location->backend->resolve(ctx, location->within().parent());
    const auto target = location->backend->resolve(ctx, location->within());
    if (parent && (!target || Path::join(*parent, location->within().name()).value_or(Path()) != *target)) {
      return FileKind::other;
    }
  }
  if (info) return info->kind;
  if (is_absence(info.error().code)) return std::nullopt;
  return lock_io_error(info.error());
}

bool LockFileIo::is_cached(std::string_view file) const {
  const auto location = locate(file);
  const auto cache = location ? location->cache() : nullptr;
  return cache != nullptr && cache->covers(location->within());
}

bool LockFileIo::is_new(std::string_view file) const {
  const auto location = locate(file);
  const auto cache = location ? location->cache() : nullptr;
  return cache != nullptr && cache->is_new(location->within());
}

std::optional<std::optional<FileKind>> LockFileIo::last_known_kind(std::string_view path) const {
  const auto location = locate(path);
  const auto cache = location ? location->cache() : nullptr;
  return cache != nullptr ? cache->last_known_kind(location->within()) : std::nullopt;
}

void LockFileIo::forget_token(const std::string& file) const {
  const auto location = locate(file);
  if (const auto cache = location ? location->cache() : nullptr) cache->forget_token(location->within());
}

bool LockFileIo::announce(const std::string& file, const LockToken& stored) {
  const auto location = locate(file);
  if (!location || location->object_locks() == nullptr) return true;
  const std::string text = lock_token_text(stored);
  const FlaggedResult<bool> written = location->writer().compare_and_write(Context(), location->within(), text, text);
  if (flags_of(written).may_apply_late) watch(file);
  return written.value_or(false);
}

Result<std::vector<std::string>> LockFileIo::list(std::string_view dir) const {
  std::vector<std::string> names;
  const auto location = locate(dir);
  if (!location) return names;
  auto entries = location->backend->read_internal_dir(Context(), location->within());
  if (!entries) return lock_io_error(entries.error());
  for (FileInfo& entry : *entries) names.push_back(std::move(entry.name));
  return names;
}

bool LockFileIo::has_high_latency(std::string_view path) const {
  const auto location = locate(path);
  return location && location->backend->traits().costs.at_least(CallCost::high_latency);
}

bool LockFileIo::is_key_prefix(std::string_view path) const {
  const auto location = locate(path);
  return location && location->backend->traits().has_prefix_directories() && !location->within().is_root();
}

bool LockFileIo::is_in_object_store(std::string_view path) const {
  const auto location = locate(path);
  return location && location->object_locks() != nullptr;
}

bool LockFileIo::is_known_directory(std::string_view path) const {
  const auto location = locate(path);
  if (!location || !location->backend->traits().has_prefix_directories()) return false;
  if (location->within().is_root()) return true;
  const std::optional<FileInfo> info = location->writer().try_stat(Context(), location->within());
  return info && info->is_dir();
}

bool LockFileIo::is_directory(std::string_view path) const {
  const auto location = locate(path);
  if (!location) return false;
  const Result<FileInfo> info = location->writer().stat(Context(), location->within());
  return info && info->is_dir();
}

Path LockFileIo::mount_of(std::string_view path) const {
  const auto location = locate(path);
  return location ? location->mount.path : Path();
}

std::shared_ptr<KernelLocks> LockFileIo::kernel_locks(std::string_view path) const {
  const auto location = locate(path);
  return location ? location->kernel_locks() : nullptr;
}

HolderState LockFileIo::holder_of(std::string_view file, const LockToken& token) const {
  for (const std::string_view mark : {kHolderMark, kAdopterMark}) {
    if (!token.suffix().starts_with(mark)) continue;
    const auto locks = kernel_locks(file);
    return locks != nullptr ? locks->state_of(token.suffix().substr(mark.size())) : HolderState::unknown;
  }
  return state_of_adopter(token.suffix());
}

bool LockFileIo::is_link(std::string_view path) const {
  const auto location = locate(path);
  return location && location->backend->traits().may_have_aliases() &&
         kind_of(path, /*follow_link=*/false).value_or(std::nullopt) == FileKind::other;
}

bool LockFileIo::remove_stale(const Location& file, std::string_view text, bool tree) {
  RAGFS_PAUSE_POINT("lock_files.stale");
  if (file.enforces_removal_condition()) {
    // The backend enforces the removal's condition, so delete the stale lock file directly. Writing a temporary token
    // first, as the `else` branch does, would make concurrent searches report a conflict, and a full local disk may
    // have no room for it.
    Result<bool> removed = false;
    for (int attempt = 0; attempt < kMaxLockFileAttempts; ++attempt) {
      pause_before_retry(attempt);
      removed = file.writer().compare_and_remove(Context(), file.within(), text);
      if (removed || removed.error().code != ErrorCode::would_block) break;
    }
    if (!removed.value_or(false)) {
      // Our removal did not succeed, but another process may have removed the stale lock file first.
      const Result<Bytes> content = file.backend->read(Context(), file.within(), 0, 0);
      return !content && is_absence(content.error().code);
    }
  } else {
    const LockToken claim{random_uuid(), Clock::system().wall_ns(), tree};
    if (!file.compare_and_write(Context(), text, claim).value_or(false) || !remove(file.path.text(), claim)) {
      return false;
    }
  }
  ++stale_removed_;
  return true;
}

void LockFileIo::remove_if_abandoned(const std::string& file) {
  const auto location = locate(file);
  const std::optional<LockToken> token = read(file).value_or(std::nullopt);
  if (!location || !token || !abandoned_.contains_exactly(file, *token)) return;
  (void)remove_stale(*location, lock_token_text(*token), token->tree);
}

void LockFileIo::watch(const std::string& file) {
  const auto location = locate(file);
  if (location && location->object_locks() != nullptr && location->enforces_removal_condition()) abandoned_.watch(file);
}

void LockFileIo::abandon_token(const std::string& file, const LockToken& token) {
  abandoned_.add_owner(file, token.owner);
  retire(file, token);
  watch(file);
}

void LockFileIo::retire(const std::string& file, const LockToken& token) {
  if (has_high_latency(file)) abandoned_.add(file, token);
}

bool LockFileIo::is_abandoned(const std::string& file, const LockToken& token) {
  if (token.suffix().starts_with(kHolderMark) && holder_of(file, token) == HolderState::exited) return true;
  return abandoned_.contains(file, token);
}

LockConflict LockFileIo::conflict_with(const std::string& file, const LockToken& token) const {
  return {.lock_path = file,
          .owner = std::string(token.owner_id()),
          .tree = token.tree,
          .renewed_ns = token.time_ns,
          .is_running = holder_of(file, token) == HolderState::running,
          .has_kernel_locks = kernel_locks(file) != nullptr};
}

bool LockFileIo::dismiss_stale(const Location& file, std::string_view text, bool tree, StaleTokens stale) {
  if (stale == StaleTokens::remove) return remove_stale(file, text, tree);
  return stale == StaleTokens::ignore;
}

LockOutcome LockFileIo::check(const Location& file, const Result<Bytes>& content, bool trees_only,
                              std::string_view owner, StaleTokens stale) {
  if (!content) {
    if (is_absence(content.error().code) || content.error().code == ErrorCode::is_a_directory) return std::nullopt;
    return lock_io_error(content.error());
  }
  const std::string_view text = content->view();
  const Result<LockToken> token = parse_lock_token(text);
  if (token) {
    // A token is stale before it expires if this process has given it up, or if it names the process that acquired the
    // lock and that process has exited. Handle such a token before comparing the owners, because the leftover file
    // would also keep its own owner from creating the lock file again.
    const bool abandoned = stale != StaleTokens::count && is_abandoned(file.path.text(), *token);
    if (abandoned && dismiss_stale(file, text, token->tree, stale)) return std::nullopt;
    if (token->owner_id() == owner) return std::nullopt;
    if (trees_only && !token->tree) return std::nullopt;
  }
  return conflict_unless_expired(file, text, token, stale);
}

LockOutcome LockFileIo::conflict_unless_expired(const Location& file, std::string_view text,
                                                const Result<LockToken>& token, StaleTokens stale) {
  // Without a token, the kind of the lock is unknown, so assume a tree lock.
  LockConflict conflict = token ? conflict_with(file.path.text(), *token) : LockConflict{file.path.text(), "", true};
  if (stale == StaleTokens::count) return conflict;

  const int64_t now_ns = Clock::system().wall_ns();
  RAGFS_ASSIGN_OR_RETURN(const auto renewed_ns, last_renewal_ns(*file.backend, file.within(), text, token, now_ns));
  if (!renewed_ns) return std::nullopt;
  const int64_t lifetime_ms = text.empty() ? kEmptyFileExpiryMs : expire_ms_;
  if (*renewed_ns < now_ns - lifetime_ms * kNsPerMs) {
    if (dismiss_stale(file, text, conflict.tree, stale)) return std::nullopt;
    return conflict;
  }
  // An empty file is a lock whose token is about to be written. Any other content without a token is damaged.
  if (!token && !text.empty()) return std::unexpected(token.error());
  return conflict;
}

LockOutcome LockFileIo::check_all(std::span<const Candidate> candidates, std::string_view owner, StaleTokens stale) {
  if (candidates.size() <= kLockFilesPerBatch || !has_high_latency(candidates.front().file)) {
    return check_batch(candidates, owner, stale);
  }
  const size_t batches = (candidates.size() + kLockFilesPerBatch - 1) / kLockFilesPerBatch;
  return run_until_conflict(batches, kMaxLockThreads, [&](size_t i) {
    const std::span<const Candidate> rest = candidates.subspan(i * kLockFilesPerBatch);
    return check_batch(rest.first(std::min(rest.size(), kLockFilesPerBatch)), owner, stale);
  });
}

LockOutcome LockFileIo::check_batch(std::span<const Candidate> candidates, std::string_view owner, StaleTokens stale) {
  std::vector<std::pair<Location, const Candidate*>> files;
  files.reserve(candidates.size());
  for (const Candidate& candidate : candidates) {
    if (auto location = locate(candidate.file)) files.emplace_back(*std::move(location), &candidate);
  }
  for (size_t next = 0; next < files.size();) {
    const std::shared_ptr<FileSystem> backend = files[next].first.backend;
    std::vector<PathView> paths;
    for (size_t i = next; i < files.size() && files[i].first.backend == backend; ++i) {
      paths.push_back(files[i].first.within());
    }
    for (const Result<Bytes>& content : files[next].first.read_many(paths)) {
      const auto& [file, candidate] = files[next++];
      LockOutcome found = check(file, content, candidate->trees_only, owner, stale);
      // Ignore an error from reading the lock file inside the locked path if that path is a symbolic link. A link that
      // loops or leaves the mount has no lock file inside it, and users must still be able to lock and remove it.
      const std::string_view dir = parent_of_locked(candidate->file);
      if (!found && !candidate->trees_only && candidate->file == directory_lock_path(dir) && is_link(dir)) continue;
      if (!is_free(found)) return found;
      if (candidate->must_exist && !content) return LockConflict{candidate->file, "", false};
    }
  }
  return std::nullopt;
}

Result<std::vector<LockFileIo::Candidate>> LockFileIo::lock_files_below(const std::string& dir) const {
  std::vector<Candidate> found;
  const auto top = locate(dir);
  if (!top) return found;
  LockSearchLister lister(*top->backend, top->within());
  for (std::vector<Path> pending{Path(top->within())}; !pending.empty();) {
    const Path current = std::move(pending.back());
    pending.pop_back();
    RAGFS_ASSIGN_OR_RETURN(const std::vector<FileInfo> entries, lister.list(current));
    for (const FileInfo& entry : entries) {
      if (!entry.is_dir() && !is_lock_file_name(entry.name)) continue;
      auto child = Path::join(current, entry.name);
      if (!child) continue;  // too long to be locked
      if (entry.is_dir()) {
        pending.push_back(*std::move(child));
      } else {
        found.push_back({top->mount.path.text() + child->text(), false});
      }
    }
  }
  return found;
}

LockOutcome LockFileIo::find_at_or_above(std::span<const LockTarget> targets, std::string_view owner,
                                         StaleTokens stale) {
  std::vector<Candidate> candidates;
  // For each path, the index in `candidates` of its first possible lock file.
  std::map<std::string_view, size_t> first_candidates;
  std::set<std::string_view> skipped;
  for (const LockTarget& target : targets) {
    for (std::string_view at = target.path; first_candidates.emplace(at, candidates.size()).second;
         at = parent_of_locked(at)) {
      // A directory can have a lock file inside it, and another beside it (the sidecar). The holder of the directory's
      // lock creates the sidecar before removing the directory. So read the inner file first: if that is already gone,
      // the sidecar exists, and the lock is not missed.
      candidates.push_back({directory_lock_path(at), /*trees_only=*/true});
      if (at != "/") candidates.push_back({sidecar_lock_path(at), /*trees_only=*/true});
    }
    for (Candidate& own : std::span(candidates).subspan(first_candidates[target.path], target.path == "/" ? 1 : 2)) {
      own.trees_only = false;
    }
    if (target.is_created || target.is_presumed_absent) skipped.insert(target.file);
  }
  std::erase_if(candidates, [&](const Candidate& candidate) { return skipped.contains(candidate.file); });
  // Drop the possible lock files in mounts that no other process can reach. They are never read, but would take up
  // places in the batches.
  if (candidates.size() > kLockFilesPerBatch) {
    std::erase_if(candidates, [&](const Candidate& candidate) { return !is_shared(candidate.file); });
  }
  if (LockOutcome found = check_all(candidates, owner, stale); !is_free(found)) return found;
  // On a full disk, kernel locks replace lock files (kernel_locks.h). Look for them last, because the holder of a
  // directory's lock may take one just before it removes the directory with the lock file inside. In this order, we see
  // at least one of the two.
  for (const LockTarget& target : targets) {
    const auto location = locate(target.path);
    const auto locks = location ? location->kernel_locks() : nullptr;
    if (locks != nullptr && locks->has_substitute_at_or_above(location->within(), expire_ms_)) {
      return LockConflict{.lock_path = target.path, .is_running = true};
    }
  }
  return std::nullopt;
}

LockOutcome LockFileIo::check_created(std::span<const LockTarget> targets, std::string_view owner) {
  std::vector<Candidate> created;
  for (const LockTarget& target : targets) {
    if (target.is_created) created.push_back({.file = target.file, .must_exist = true});
  }
  return check_all(created, owner, StaleTokens::count);
}

LockOutcome LockFileIo::find_below(const std::string& dir, std::string_view owner, StaleTokens stale) {
  const auto location = locate(dir);
  const auto locks = location ? location->kernel_locks() : nullptr;
  if (locks != nullptr && locks->has_substitute_below(location->within(), expire_ms_)) {
    return LockConflict{.lock_path = dir, .is_running = true};
  }
  auto below = lock_files_below(dir);
  // Ignore a failed listing of a symbolic link. A link that loops or leaves the mount has no lock files below it.
  if (!below && is_link(dir)) return std::nullopt;
  RAGFS_RETURN_IF_ERROR(below);
  std::erase_if(*below, [own = directory_lock_path(dir)](const Candidate& candidate) { return candidate.file == own; });
  return check_all(*below, owner, stale);
}

bool LockFileIo::remove_if_stale(const std::string& file) {
  const Candidate candidate{file};
  return is_free(check_batch({&candidate, 1}, {}, StaleTokens::remove));
}

Result<std::optional<LockToken>> LockFileIo::read(const std::string& file) const {
  const auto location = locate(file);
  if (!location) return std::nullopt;
  const PathView path = location->within();
  // On S3, use read_many(), because read() needs a second request to tell a missing file from a directory.
  const Result<Bytes> content = location->backend->traits().has_prefix_directories()
                                    ? location->read_many({&path, 1}).front()
                                    : location->backend->read(Context(), path, 0, 0);
  if (!content && !is_absence(content.error().code)) return lock_io_error(content.error());
  auto token = parse_lock_token(content ? content->view() : "");
  if (!token) return std::nullopt;
  return *std::move(token);
}

Result<void> LockFileIo::make_markers(const std::string& file) const {
  const auto location = locate(file);
  if (!location || is_reserved_path(location->within().parent())) return {};  // create() reports the error
  return make_marker_parents(location->writer(), Context(), location->within());
}

Result<void> LockFileIo::create(const std::string& file, const LockToken& token, bool make_parents) {
  const auto location = locate(file);
  if (!location) return fail(ErrorCode::mount_point_not_found, file);
  if (is_reserved_path(location->within().parent())) return fail_reserved(location->path.view().parent());
  const Context ctx;
  // An object store accepts a write below a missing directory, so the caller must have created the parents with
  // make_markers(). Other backends reject the write, and the loop below then creates the parents.
  bool may_arrive_late = false;
  for (int attempt = 1;; ++attempt) {
    const auto written =
        location->writer().write(ctx, location->within(), lock_token_text(token), 0, WriteFlag::create_new);
    may_arrive_late |= flags_of(written).may_apply_late;
    if (may_arrive_late) watch(file);
    if (written) return {};
    const ErrorCode code = written.error().code;
    if (code == ErrorCode::timeout || code == ErrorCode::network) {
      // The write may have been applied, so try to remove the token if the backend responds. Then call abandon_token(),
      // so that this process treats the token as stale should it still appear. If remove() fails, it makes that call
      // itself, unless a late DELETE makes that unsafe.
      const bool responds = code == ErrorCode::network || responds_soon(*location->backend, location->within());
      if (!responds || remove(file, token)) abandon_token(file, token);
      return std::unexpected(preparation_error(written.error()));
    }
    if (!is_absence(written.error().code) || !make_parents || attempt == kMaxLockFileAttempts) {
      // The last request failed, but an earlier, delayed request may still create the file with this token.
      if (may_arrive_late) retire(file, token);
      return std::unexpected(preparation_error(written.error()));
    }
    // Create the directories through the mount table, so that the cache sees them. Another process may remove them
    // again before the next write, which is why this is a loop.
    Context uncached = ctx;
    uncached.bypass.cache = true;  // the cache may not have noticed an outside removal
    auto created = table_->ensure_parent_dirs(uncached, location->path, kDefaultDirMode);
    if (!created && created.error().code != ErrorCode::not_found) return created;
  }
}

Result<LockFileIo::Mismatch> LockFileIo::resolve_mismatch(const Context& ctx, const Location& file, LockToken& stored,
                                                          std::string_view next_owner, bool exact) {
  const auto content = file.backend->read(ctx, file.within(), 0, 0);
  if (!content && is_absence(content.error().code)) return Mismatch::missing;
  if (!content) return lock_io_error(content.error());
  // OpenViking's own module truncates a lock file before it rewrites the token.
  if (content->empty()) return Mismatch::transient;
  // The file still has our token. The swap then failed only because a concurrent compare-and-swap had locked the file.
  if (content->view() == lock_token_text(stored)) return Mismatch::transient;
  // One of our earlier updates may have been applied although it reported an error. The token in the file then has
  // another time, and after a takeover it may already have the owner `next_owner`. Retry with that token.
  const auto token = parse_lock_token(content->view());
  const bool same_owner = token && (token->owner == stored.owner || token->owner == next_owner);
  if (!same_owner || exact) return Mismatch::foreign;
  stored = *token;
  return Mismatch::transient;
}

Result<LockFileIo::Update> LockFileIo::replace(const std::string& file, LockToken& stored, const LockToken& next,
                                               bool exact, const Cancellation* stop) {
  const auto location = locate(file);
  if (!location) return Update::missing;
  Context ctx;
  ctx.cancellation = stop;
  for (int attempt = 0; attempt < kMaxLockFileAttempts && !ctx.should_stop(); ++attempt) {
    pause_before_retry(attempt);
    const FlaggedResult<bool> reply = location->compare_and_write(ctx, lock_token_text(stored), next);
    // On some object stores, a delayed PUT could create the lock file again after we have released it, so check the
    // file in the background for a while.
    if (flags_of(reply).may_apply_late) watch(file);
    RAGFS_ASSIGN_OR_RETURN(const bool swapped, took_effect(reply));
    if (swapped) {
      stored = next;
      return Update::done;
    }
    RAGFS_ASSIGN_OR_RETURN(const Mismatch mismatch, resolve_mismatch(ctx, *location, stored, next.owner, exact));
    if (mismatch == Mismatch::missing) return Update::missing;
    if (mismatch == Mismatch::foreign) return Update::foreign;
  }
  return lock_io_error({ErrorCode::would_block, file});
}

Result<LockFileIo::Update> LockFileIo::renew_if_half_expired(const std::string& file, LockToken& stored) {
  if (!usable_until(stored.time_ns, expire_ms_ / 2).expired()) return Update::done;
  const LockToken renewed{stored.owner, Clock::system().wall_ns(), stored.tree};
  return replace(file, stored, renewed, /*exact=*/false, /*stop=*/nullptr);
}

Result<LockFileIo::Update> LockFileIo::remove_token(const std::string& file, LockToken& stored) {
  const auto location = locate(file);
  if (!location) return Update::missing;
  Context ctx;
  for (int attempt = 0; attempt < kMaxLockFileAttempts && !ctx.should_stop(); ++attempt) {
    pause_before_retry(attempt);
    if (location->backend->traits().has_implicit_directories()) {
      RAGFS_ASSIGN_OR_RETURN(const Update renewal, renew_if_half_expired(file, stored));
      if (renewal != Update::done) return renewal;
      ctx.deadline = usable_until(stored.time_ns, expire_ms_);
    }
    const Result<bool> reply = location->writer().compare_and_remove(ctx, location->within(), lock_token_text(stored));
    RAGFS_ASSIGN_OR_RETURN(const bool removed, took_effect(reply));
    if (removed) return Update::done;
    RAGFS_ASSIGN_OR_RETURN(const Mismatch mismatch,
                           resolve_mismatch(ctx, *location, stored, stored.owner, /*exact=*/false));
    if (mismatch == Mismatch::missing) return Update::missing;
    if (mismatch == Mismatch::foreign) return Update::foreign;
  }
  return lock_io_error({ErrorCode::would_block, file});
}

Result<LockFileIo::Update> LockFileIo::remove(const std::string& file, LockToken stored) {
  Result<Update> removed = remove_token(file, stored);
  const auto location = removed ? std::nullopt : locate(file);
  if (removed) retire(file, stored);
  if (!location) return removed;
  // If our DELETE may still arrive and the object store may ignore its condition, let the token expire instead of
  // treating it as stale now. This process could otherwise lock the path again, and the late DELETE would remove the
  // new file.
  const bool must_expire = removed.error().flags.may_apply_late &&
                           location->backend->traits().has_implicit_directories() &&
                           !location->enforces_removal_condition();
  if (!must_expire) abandon_token(file, stored);
  return removed;
}

}  // namespace ragfs
