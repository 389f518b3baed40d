#include "ragfs/cache/known_lock_files.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "ragfs/cache/format/listing_codec.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/manager/lock_names.h"
#include "ragfs/locks/manager/object_lock_support.h"

namespace ragfs {
namespace {

// Lock files are answered from memory only after a poll of the log. This is the timeout of that poll. Waiting longer
// would be slower than reading the lock files from the object store.
constexpr int64_t kLockSearchPollTimeoutMs = 200;

}  // namespace

bool KnownLockFiles::covers(PathView file) const {
  return store_ != nullptr && is_lock_file_name(file.name()) && mount_.trusts_log() &&
         mount_.serves(file.parent(), ObjectKind::listing);
}

// --- Reads ---

std::vector<Result<Bytes>> KnownLockFiles::read_many(FileSystem& storage, std::span<const PathView> files,
                                                     LockSource source) {
  Coordinator& log = *mount_.identity()->coordinator;
  const bool may_answer = source == LockSource::cache_or_storage &&
                          std::ranges::any_of(files, [&](PathView file) { return covers(file); }) &&
                          log.poll(Deadline::in_ms(kLockSearchPollTimeoutMs));
  const Stamp polled = log.view().now();

  std::vector<Result<Bytes>> results(files.size());
  std::vector<PathView> unknown;
  std::vector<size_t> index_of_unknown;
  for (size_t i = 0; i < files.size(); ++i) {
    if (std::optional<Result<Bytes>> known = may_answer ? answer(files[i], polled) : std::nullopt) {
      results[i] = *std::move(known);
    } else {
      unknown.push_back(files[i]);
      index_of_unknown.push_back(i);
    }
  }
  if (unknown.empty()) return results;

  std::vector<Result<Bytes>> contents = storage.read_many(Context(), unknown);
  for (size_t n = 0; n < unknown.size(); ++n) {
    on_read(unknown[n], contents[n], polled);
    results[index_of_unknown[n]] = std::move(contents[n]);
  }
  return results;
}

std::optional<Result<Bytes>> KnownLockFiles::answer(PathView file, Stamp polled) {
  if (!covers(file)) return std::nullopt;
  const CachePath target = mount_.cache_path(file);
  const Entry entry = find(file);
  if (entry.state == State::own_token && target.check_entry(ObjectKind::file, entry.stamp) == Validity::valid) {
    return Bytes::from_string(entry.token);
  }
  if (entry.state == State::absent && target.check_own(ObjectKind::file, entry.stamp) == Validity::valid) {
    return fail_at(ErrorCode::not_found, file);
  }
  if (is_of_new_directory(file)) return fail_at(ErrorCode::not_found, file);
  if (!is_missing_directory(file.parent())) return std::nullopt;
  // A cached listing shows that the directory is missing. Remember the absence in the table too, because the caller is
  // about to create its own lock file, which invalidates that listing.
  store(file, {.state = State::absent, .stamp = polled});
  return fail_at(ErrorCode::not_found, file);
}

bool KnownLockFiles::is_of_new_directory(PathView file) const {
  if (!is_new(file)) return false;
  const auto is_new_directory = [&](PathView dir) {
    const Entry entry = find(dir);
    return entry.state == State::new_directory &&
           mount_.cache_path(file).check_own(ObjectKind::file, entry.stamp) == Validity::valid;
  };
  for (PathView dir = file.parent(); !dir.is_root(); dir = dir.parent()) {
    if (is_new_directory(dir)) return true;
  }
  const Result<Path> locked = Path::parse(guess_locked_path(file.text()));  // a sidecar is beside its directory
  return locked && is_new_directory(*locked);
}

// Only a name that is absent from a listing proves that the directory is missing. A name that is listed as a file does
// not, because an object store can also have keys below the name of a file.
bool KnownLockFiles::is_missing_directory(PathView dir) const {
  const FileSystemTraits& traits = mount_.backend().traits();
  if (!traits.guarantees.listings_prove_absence || traits.is_unlistable(dir)) return false;
  for (PathView child = dir; !child.is_root(); child = child.parent()) {
    if (!mount_.serves(child.parent(), ObjectKind::listing)) return false;
    const std::optional<CacheHit> listing = reader_.try_lookup(mount_.cache_path(child.parent()), ObjectKind::listing);
    if (!listing) continue;
    const std::optional<ListingView> view = ListingView::parse(listing->envelope.payload);
    return view && !view->find(child.name()) && mount_.trusts_absence(dir, listing->envelope.info.filled_at_ns);
  }
  return false;
}

bool KnownLockFiles::may_have_been_removed(PathView file, Stamp since) const {
  const Validity validity = mount_.cache_path(file).check_entry(ObjectKind::file, since);
  return validity == Validity::changed || validity == Validity::open_intent;
}

LockFileCache::Replacement KnownLockFiles::begin_replacement(PathView file) {
  forget_token(file);
  const Stamp before = mount_.identity()->coordinator->view().now();
  const auto shows_removal = [this, file, before] {
    if (!mount_.identity()->coordinator->poll(Deadline::in_ms(kLockSearchPollTimeoutMs))) return false;
    return may_have_been_removed(file, before);
  };
  const auto remember = [this, file, before](std::string_view previous, std::string_view token) {
    on_renewed(file, previous, token, before);
  };
  return {shows_removal, remember};
}

// The renewal has found our token after the log had reached `before`, as a GET would. It overrides the GETs that have
// overlapped it, unless one of them has found the file missing.
void KnownLockFiles::on_renewed(PathView file, std::string_view previous, std::string_view token, Stamp before) {
  if (!covers(file)) return;
  const int64_t now_ns = mount_.ages().clock().now_ns();
  const MutexLock lock(mutex_);
  if (entries_.size() >= kMaxEntries) entries_.clear();
  Entry& stored = entries_[std::string(file.text())];
  if (stored.state == State::absent) return;
  stored = {State::own_token, before, now_ns, std::string(token), std::string(previous)};
}

// --- Removals ---

FlaggedResult<bool> KnownLockFiles::compare_and_remove(const Context& ctx, PathView file, std::string_view token) {
  if (has_kept_token(file, token)) return store_->remove_known_token(ctx, file, token);
  return mount_.backend().compare_and_remove(ctx, file, token);
}

// The file is tested with shows_no_change(), which ignores open intents. The usual test, check_own(), would always
// fail, because our own removal of the file has an open intent. The log need not be polled first, because appending
// that intent has brought our view up to date.
bool KnownLockFiles::has_kept_token(PathView file, std::string_view token) const {
  if (!covers(file)) return false;
  const Entry entry = find(file);
  if (entry.state != State::own_token || entry.token != token) return false;
  const CachePath target = mount_.cache_path(file);
  return target.check_subtrees(entry.stamp) == Validity::valid &&
         target.view().shows_no_change(mount_.identity()->object_id(file, ObjectKind::file), entry.stamp);
}

// --- Hints ---

bool KnownLockFiles::is_new(PathView file) const {
  if (!covers(file) || !mount_.cache_path(file).try_make_current()) return false;
  const MutexLock lock(mutex_);
  return !entries_.contains(file.text());
}

std::optional<std::optional<FileKind>> KnownLockFiles::last_known_kind(PathView path) const {
  if (store_ == nullptr || !mount_.serves(path, ObjectKind::file)) return std::nullopt;
  const Deadline deadline = Deadline::in_ms(kLockSearchPollTimeoutMs);
  const CachePath root = mount_.cache_path(PathView());
  if (!root.make_current(deadline) || !mount_.trusts_log()) return std::nullopt;
  if (path.is_root() || directories_.validity_of(path) != Validity::revalidate_before_serving)
    return FileKind::directory;
  // Accept an entry that needs a revalidation only because its path was locked. Reject one that is too old, of another
  // epoch or below the floor: a lock file inside a directory that has been removed would create that directory again.
  const auto peek = [&](PathView at, ObjectKind kind) -> std::optional<CacheHit> {
    std::optional<CacheHit> entry = reader_.peek(mount_.cache_path(at), kind, Reach::memory, deadline);
    if (!entry || mount_.ages().is_expired(entry->envelope.info.filled_at_ns)) return std::nullopt;
    if (root.check_subtrees(stamp_of(entry->envelope.info)) == Validity::unconfirmed) return std::nullopt;
    return entry;
  };
  if (peek(path, ObjectKind::file)) return FileKind::file;
  for (PathView child = path; !child.is_root(); child = child.parent()) {
    const std::optional<CacheHit> listing = peek(child.parent(), ObjectKind::listing);
    const std::optional<ListingView> view = listing ? ListingView::parse(listing->envelope.payload) : std::nullopt;
    if (!view) continue;
    const std::optional<FileInfo> listed = view->find(child.name());
    if (!listed) return std::optional<FileKind>();
    if (child == path) return listed->kind;
    break;
  }
  return std::nullopt;
}

// --- The table ---

void KnownLockFiles::on_created(PathView file, std::string_view token, Stamp commit) {
  store(file, {.state = State::own_token, .stamp = commit, .token = std::string(token)});
}

void KnownLockFiles::on_removed(PathView file, Stamp commit) { store(file, {.state = State::absent, .stamp = commit}); }

void KnownLockFiles::on_mkdir(PathView dir, Stamp commit) {
  if (store_ == nullptr || !mount_.trusts_log()) return;
  const int64_t now_ns = mount_.ages().clock().now_ns();
  const MutexLock lock(mutex_);
  if (entries_.size() >= kMaxEntries) entries_.clear();
  entries_[std::string(dir.text())] = {State::new_directory, commit, now_ns};
}

void KnownLockFiles::forget_token(PathView file) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(file.text());
  if (found != entries_.end()) found->second = Entry();
}

KnownLockFiles::Entry KnownLockFiles::find(PathView file) const {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(file.text());
  return found != entries_.end() && mount_.ages().is_recent(found->second.time_ns) ? found->second : Entry();
}

void KnownLockFiles::on_read(PathView file, const Result<Bytes>& content, Stamp before) {
  // On MinIO, a renewal creates a removed file again. OpenViking's own module may have taken the lock in between, and
  // may delete the file without the log, so such a token is no longer known.
  const Entry known = find(file);
  const bool may_be_recreated = known.state == State::own_token && may_have_been_removed(file, known.stamp);
  if (content && !may_be_recreated) {
    // If the file still holds our token, give the entry a newer stamp. The mark with which a lock set revalidates its
    // directory invalidates the older stamp.
    const MutexLock lock(mutex_);
    const auto found = entries_.find(file.text());
    if (found != entries_.end() && found->second.state == State::own_token) {
      Entry& own = found->second;
      if (own.token == content->view()) own.stamp = before;
      if (own.token == content->view() || (!content->empty() && own.previous_token == content->view())) return;
    }
  }
  const bool is_absent = !content && content.error().code == ErrorCode::not_found;
  store(file, {.state = is_absent ? State::absent : State::must_be_read, .stamp = before});
}

void KnownLockFiles::store(PathView file, Entry entry) {
  if (!covers(file)) return;
  entry.time_ns = mount_.ages().clock().now_ns();
  const MutexLock lock(mutex_);
  if (entries_.size() >= kMaxEntries) entries_.clear();
  Entry& stored = entries_[std::string(file.text())];
  // A slow GET must not replace the result of a later creation or removal.
  if (stored.stamp.epoch == entry.stamp.epoch && stored.stamp.position > entry.stamp.position) return;
  stored = std::move(entry);
}

}  // namespace ragfs
