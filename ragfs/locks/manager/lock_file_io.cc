#include "ragfs/locks/manager/lock_file_io.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>

#include "ragfs/base/log.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/priority_scope.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/base/time_text.h"
#include "ragfs/clock.h"
#include "ragfs/fs/preparation.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/locks/manager/local_lock_storage.h"
#include "ragfs/locks/manager/lock_directories.h"

namespace ragfs {
namespace {

// The time within which the GET and the PUT of a late renewal must end; see LockFileIo::replace().
constexpr int64_t kQuickRenewalMs = 1'000;
constexpr int64_t kMarkerTurnTimeoutMs = 1'000;
constexpr size_t kMaxHolders = 1'024;  // of one lock file

bool responds_soon(FileSystem& backend, PathView file) {
  constexpr int64_t kTimeoutMs = 5'000;
  Context ctx;
  ctx.deadline = Deadline::in_ms(kTimeoutMs);
  const auto content = backend.read(ctx, file, 0, 0);
  return content || content.error().code != ErrorCode::timeout;
}

// Returns whether a compare-and-swap took effect. A missing file and a concurrent compare-and-swap are not errors.
Result<bool> took_effect(const Result<bool>& swapped) {
  if (swapped) return *swapped;
  if (swapped.error().code == ErrorCode::would_block || is_absence(swapped.error().code)) return false;
  return lock_io_error(swapped.error());
}

// See unreleased_lock.h.
Error unreleased_lock_error(std::string_view file, std::string_view expiry, const Error& cause, bool is_object) {
  const bool is_denied = cause.code == ErrorCode::permission_denied;
  const std::string_view right = is_object ? "allow s3:DeleteObject for it" : "allow this user to delete it";
  return {.code = is_denied ? ErrorCode::permission_denied : ErrorCode::internal,
          .message = fmt::format("the lock file {} could not be removed, and can block other writers until {}; {}",
                                 file, expiry, is_denied ? right : cause.message),
          .sys_errno = ENOLCK,
          .client_safe = is_denied};
}

std::string text_with(LockTokens others, const LockToken& token) {
  others.push_back(token);
  return lock_tokens_text(std::move(others));
}

}  // namespace

std::unexpected<Error> lock_io_error(const Error& error) {
  // The caller can correct missing permissions or a read-only file system, so these errors keep their code.
  if (error.code == ErrorCode::permission_denied || error.sys_errno == EROFS) {
    return fail(error.code, "cannot access the files of a path lock: " + error.message, error.sys_errno);
  }
  return std::unexpected(Error{.code = ErrorCode::internal,
                               .message = "lock I/O error: " + preparation_error(error).text(),
                               .sys_errno = error.sys_errno == ENOENT ? ENOENT : 0,
                               .flags = error.flags});
}

void pause_before_retry(int attempt) {
  if (attempt > 0) sleep_until(Deadline::in_ms(attempt));
}

FileSystem& LockFileIo::Location::writer() const {
  if (!backend->traits().has_implicit_directories()) return *backend;
  return mount.counted != nullptr ? mount.counted->inner() : *mount.file_system;
}

FlaggedResult<bool> LockFileIo::Location::compare_and_write(
    const Context& ctx, std::string_view expected, std::string_view next,
    std::optional<LockFileCache::Replacement>* replacement) const {
  const std::shared_ptr<LockFileCache> known = cache();
  const auto begun = known != nullptr ? std::optional(known->begin_replacement(within())) : std::nullopt;
  FlaggedResult<bool> swapped = backend->compare_and_write(ctx, within(), expected, next);
  if (swapped.has_value() && begun && replacement != nullptr) replacement->emplace(*begun).cache = known;
  if (swapped.has_value() || swapped.error().code != ErrorCode::not_supported) return swapped;
  // The object store has no conditional writes. Write through the cache layer instead, which keeps other writers of the
  // file out by using its intent in the invalidation log as a lock (IntentLock).
  return writer().compare_and_write(ctx, within(), expected, next);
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

std::vector<Result<Bytes>> LockFileIo::Location::read_many(std::span<const PathView> files, LockSource source) const {
  const std::shared_ptr<LockFileCache> known = cache();
  return known != nullptr ? known->read_many(*backend, files, source) : backend->read_many(Context(), files);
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

bool LockFileIo::trusts_log(std::string_view path) const {
  const auto location = locate(path);
  const auto cache = location ? location->cache() : nullptr;
  return cache != nullptr && cache->trusts_log();
}

void LockFileIo::forget_token(const std::string& file) const {
  const auto location = locate(file);
  if (const auto cache = location ? location->cache() : nullptr) cache->forget_token(location->within());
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

Result<void> LockFileIo::check_right_to_release(const Context& ctx, PathView path, bool tree) const {
  const auto location = locate(path.text());
  if (!location || location->object_locks() == nullptr) return {};
  const PathView within = location->within();
  return location->object_locks()->check_right_to_remove({.deadline = ctx.deadline, .cancellation = ctx.cancellation},
                                                         tree || within.is_root() ? within : within.parent());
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
    if (!file.compare_and_write(Context(), text, lock_token_text(claim)).value_or(false)) return false;
    if (!remove(file.path.text(), claim)) return false;
  }
  ++stale_removed_;
  return true;
}

void LockFileIo::remove_if_abandoned(const std::string& file) {
  const auto location = locate(file);
  const LockTokens tokens = read(file).value_or(LockTokens());
  if (!location || tokens.size() != 1 || !abandoned_.contains_exactly(file, tokens.front())) return;
  (void)remove_stale(*location, lock_token_text(tokens.front()), tokens.front().tree);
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

LockTokens LockFileIo::without_stale(const std::string& file, LockTokens tokens) {
  const int64_t oldest_ns = oldest_valid_ns();
  std::erase_if(tokens, [&](const LockToken& token) { return token.time_ns < oldest_ns || is_abandoned(file, token); });
  return tokens;
}

Result<LockTokens> LockFileIo::read(const std::string& file, LockSource source) const {
  const auto location = locate(file);
  if (!location) return LockTokens();
  const PathView path = location->within();
  // On S3, use read_many(), because read() needs a second request to tell a missing file from a directory.
  const Result<Bytes> content = location->backend->traits().has_prefix_directories()
                                    ? location->read_many({&path, 1}, source).front()
                                    : location->backend->read(Context(), path, 0, 0);
  if (!content && !is_absence(content.error().code)) return lock_io_error(content.error());
  return parse_lock_tokens(content ? content->view() : "").value_or(LockTokens());
}

Result<void> LockFileIo::make_markers(const std::string& file) const {
  const auto location = locate(file);
  if (!location || is_reserved_path(location->within().parent())) return {};  // create() reports the error
  // Threads that need the same new directory take turns, so that the later ones find it in the cache instead of racing
  // to create it. A thread that gets no turn in time only sends more requests.
  Result<PathLockTable::Held> turn;
  if (location->object_locks() != nullptr) {
    const PathLockRequest directory{location->path.view().parent(), PathLockKind::exact};
    turn = marker_turns_.acquire({&directory, 1}, Deadline::in_ms(kMarkerTurnTimeoutMs));
  }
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

// The write passes through the mount's cache, which orders it with the removal of the file by its last holder. That
// holder's DELETE could otherwise remove the new token too, on an object store that ignores the condition.
Result<LockFileIo::Update> LockFileIo::join(const std::string& file, const LockToken& token) {
  const auto location = locate(file);
  if (!location) return Update::missing;
  const Result<Bytes> content = location->backend->read(Context(), location->within(), 0, 0);
  if (!content)
    return is_absence(content.error().code) ? Result<Update>(Update::missing) : lock_io_error(content.error());
  // OpenViking's own module truncates a lock file before it rewrites the token.
  if (content->empty()) return Update::missing;
  LockTokens others = parse_lock_tokens(content->view()).value_or(LockTokens());
  if (others.empty() || others.front().owner_id() != token.owner_id()) return Update::foreign;
  // A job that was resumed after a restart replaces the holder of its earlier run.
  std::erase_if(others, [&](const LockToken& other) {
    return other.claim() == token.claim() || holder_of(file, other) == HolderState::exited;
  });
  others = without_stale(file, std::move(others));
  if (others.size() >= kMaxHolders) return lock_io_error({ErrorCode::would_block, file + " has too many holders"});
  const std::string next = text_with(std::move(others), token);
  const Result<bool> joined =
      took_effect(location->writer().compare_and_write(Context(), location->within(), content->view(), next));
  if (joined) return *joined ? Update::done : Update::missing;
  abandon_token(file, token);  // the write may have been applied
  return std::unexpected(joined.error());
}

Result<LockFileIo::Mismatch> LockFileIo::resolve_mismatch(const Context& ctx, const Location& file, LockToken& stored,
                                                          Expected& expected, std::string_view next_owner, bool exact) {
  const auto content = file.backend->read(ctx, file.within(), 0, 0);
  if (!content && is_absence(content.error().code)) return Mismatch::missing;
  if (!content) return lock_io_error(content.error());
  // OpenViking's own module truncates a lock file before it rewrites the token.
  if (content->empty()) return Mismatch::transient;
  // The file still has our token. The swap then failed only because a concurrent compare-and-swap had locked the file.
  if (content->view() == expected.text) return Mismatch::transient;
  // One of our earlier updates may have been applied although it reported an error. The token in the file then has
  // another time, and after a takeover it may already have the owner `next_owner`. Retry with that token.
  // The swap also fails if the file has other holders.
  LockTokens tokens = parse_lock_tokens(content->view()).value_or(LockTokens());
  const auto own = std::ranges::find_if(tokens, [&](const LockToken& token) {
    return token.owner == stored.owner || token.owner == next_owner ||
           (token.has_holder() && token.claim() == stored.claim());
  });
  if (own == tokens.end() || exact) return Mismatch::foreign;
  stored = *own;
  tokens.erase(own);
  expected = {content->str(), without_stale(file.path.text(), std::move(tokens))};
  return Mismatch::transient;
}

// In an object store, a compare-and-swap is a GET and then a PUT with If-Match. Some stores, such as MinIO, accept that
// PUT although the file is missing. If our token expires between the two requests, another process can remove it, take
// the lock, write and release. Our PUT then restores the file, and no later search can reveal that holder. We rule that
// out only if both requests were quick and the log shows no removal.
Result<LockFileIo::Update> LockFileIo::replace(const std::string& file, LockToken& stored, const LockToken& next,
                                               TokenUse use, const Cancellation* stop) {
  const PriorityScope priority;
  const auto location = locate(file);
  if (!location) return Update::missing;
  const ObjectLockSupport* const objects = location->object_locks();
  Context ctx;
  ctx.cancellation = stop;
  const auto in_doubt = [&] { return objects->may_recreate_on_replace(ctx) ? Update::recreated : Update::done; };
  Expected expected{lock_token_text(stored)};
  for (int attempt = 0; attempt < kMaxLockFileAttempts && !ctx.should_stop(); ++attempt) {
    pause_before_retry(attempt);
    const LockToken old = stored;
    const int64_t left_ns = old.time_ns - Clock::system().wall_ns() + expire_ms_ * kNsPerMs;
    const Deadline expiry = objects != nullptr ? Deadline::in_ns(left_ns) : Deadline::never();
    const Deadline quick = Deadline::in_ms(kQuickRenewalMs);
    // The first attempt ends with the token. During an outage, the read in resolve_mismatch() then waits for the store,
    // so that the next attempt is quick and the lock survives.
    Context limited = ctx;
    if (attempt == 0) limited.deadline = expiry;
    std::optional<LockFileCache::Replacement> replacement;
    FlaggedResult<bool> reply = false;
    if (!limited.deadline.expired()) {
      reply = location->compare_and_write(limited, expected.text, text_with(expected.others, next), &replacement);
    }
    // On some object stores, a delayed PUT could create the lock file again after we have released it, so check the
    // file in the background for a while.
    if (flags_of(reply).may_apply_late) watch(file);
    if (!reply.has_value() && limited.deadline.expired()) reply = false;
    RAGFS_ASSIGN_OR_RETURN(const bool swapped, took_effect(reply));
    if (swapped) {
      stored = next;
      // A process that has seen the old token expire may still delete the file, without the log and the new token.
      const bool is_trusted = use == TokenUse::only_ours && !expiry.expired() && expected.others.empty();
      if (is_trusted && replacement) replacement->remember(expected.text, lock_token_text(next));
      if (!expiry.expired()) return Update::done;
      return quick.expired() || (replacement && replacement->shows_removal()) ? in_doubt() : Update::done;
    }
    RAGFS_ASSIGN_OR_RETURN(const Mismatch mismatch, resolve_mismatch(ctx, *location, stored, expected, next.owner,
                                                                     /*exact=*/use == TokenUse::offered));
    if (mismatch == Mismatch::missing) return Update::missing;
    if (mismatch == Mismatch::foreign) return Update::foreign;
    // An earlier PUT that got no reply has been applied, perhaps after the expiry.
    if (stored.time_ns != old.time_ns && expiry.expired() && in_doubt() == Update::recreated) return Update::recreated;
  }
  return lock_io_error({ErrorCode::would_block, file});
}

Result<LockFileIo::Update> LockFileIo::renew_if_half_expired(const std::string& file, LockToken& stored) {
  if (!usable_until(stored.time_ns, expire_ms_ / 2).expired()) return Update::done;
  const LockToken renewed{stored.owner, Clock::system().wall_ns(), stored.tree};
  return replace(file, stored, renewed, TokenUse::shared, /*stop=*/nullptr);
}

Result<LockFileIo::Update> LockFileIo::remove_token(const std::string& file, LockToken& stored) {
  const auto location = locate(file);
  if (!location) return Update::missing;
  Context ctx;
  Expected expected{lock_token_text(stored)};
  for (int attempt = 0; attempt < kMaxLockFileAttempts && !ctx.should_stop(); ++attempt) {
    pause_before_retry(attempt);
    if (location->backend->traits().has_implicit_directories()) {
      const int64_t written_ns = stored.time_ns;
      RAGFS_ASSIGN_OR_RETURN(const Update renewal, renew_if_half_expired(file, stored));
      if (renewal == Update::missing || renewal == Update::foreign) return renewal;
      if (stored.time_ns != written_ns) expected = {lock_token_text(stored)};
      ctx.deadline = usable_until(stored.time_ns, expire_ms_);
    }
    const Result<bool> reply = expected.others.empty()
                                   ? location->writer().compare_and_remove(ctx, location->within(), expected.text)
                                   : location->compare_and_write(ctx, expected.text, lock_tokens_text(expected.others));
    RAGFS_ASSIGN_OR_RETURN(const bool removed, took_effect(reply));
    if (removed) return Update::done;
    RAGFS_ASSIGN_OR_RETURN(const Mismatch mismatch,
                           resolve_mismatch(ctx, *location, stored, expected, stored.owner, /*exact=*/false));
    if (mismatch == Mismatch::missing) return Update::missing;
    if (mismatch == Mismatch::foreign) return Update::foreign;
  }
  return lock_io_error({ErrorCode::would_block, file});
}

Result<LockFileIo::Update> LockFileIo::remove(const std::string& file, LockToken stored) {
  const PriorityScope priority;
  Result<Update> removed = remove_token(file, stored);
  // The root directory of a local mount is gone, as after the removal of a whole storage, so no file stays at this
  // path.
  if (!removed && removed.error().sys_errno == ENOENT) return Update::missing;
  const auto location = removed ? std::nullopt : locate(file);
  if (removed) retire(file, stored);
  if (!location) return removed;
  const std::string expiry = format_rfc3339(stored.time_ns + expire_ms_ * kNsPerMs, TimeFraction::never);
  // Also warn, because only a release has a caller that reports the error. On a local disk, other processes need not
  // wait for the expiry once this one has exited.
  if (has_high_latency(file)) {
    warn_on_stderr("ragfs", fmt::format("action=lock_not_removed path={} expires={} error={} "
                                        "hint=\"the lock file can block other writers until it expires\"",
                                        log_value(file), expiry, log_value(removed.error().text())));
  }
  // If our DELETE may still arrive and the object store may ignore its condition, let the token expire instead of
  // treating it as stale now. This process could otherwise lock the path again, and the late DELETE would remove the
  // new file.
  const bool must_expire = removed.error().flags.may_apply_late &&
                           location->backend->traits().has_implicit_directories() &&
                           !location->enforces_removal_condition();
  if (!must_expire) abandon_token(file, stored);
  return std::unexpected(unreleased_lock_error(file, expiry, removed.error(), location->object_locks() != nullptr));
}

}  // namespace ragfs
