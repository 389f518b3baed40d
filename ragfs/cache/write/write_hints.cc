#include "ragfs/cache/write/write_hints.h"

#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/cache/scan/listing_version.h"

namespace ragfs {
namespace {

constexpr int64_t kHintPollTimeoutMs = 100;

// Returns the cached entry of the file, even if it needs a revalidation. It looks only in this process's memory. The
// write uses the entry only to save requests, so the entry is not worth a request to the backend or to a remote
// provider.
std::optional<CacheHit> peek_target(MountCacheState& mount, CacheReader& reader, PathView path) {
  if (!mount.serves(path, ObjectKind::file) || mount.identity()->coordinator->needs_epoch_lease()) return std::nullopt;
  return reader.peek(mount.cache_path(path), ObjectKind::file, Reach::memory, Deadline::in_ms(kHintPollTimeoutMs));
}

// True if a read has recently found no file at `path`, and the log shows no change of that path since.
bool was_read_as_missing(MountCacheState& mount, PathView path) {
  const CachePath target = mount.cache_path(path);
  const std::optional<ReadStart> check = target.confirmations->find_check(target, Confirmations::kIsAbsent);
  return check && mount.ages().is_recent(check->time_ns) && target.check_path(check->stamp) == Validity::valid;
}

// True if an ancestor of `path` was empty so recently that a listing of that time would still prove an absence. A read
// that finds no file may have relied on an old listing to rule out a directory, so the read alone does not show that.
bool is_in_new_directory(MountCacheState& mount, PathView path) {
  const uint64_t empty_listing = hash64(ListingVersion().text());
  for (PathView dir = path.parent(); !dir.is_root(); dir = dir.parent()) {
    const CachePath at = mount.cache_path(dir);
    const std::optional<ReadStart> empty = at.confirmations->find(at, ObjectKind::listing, empty_listing);
    if (empty && mount.ages().is_recent(empty->time_ns) && at.check_subtrees(empty->stamp) == Validity::valid) {
      return mount.cache_path(path).check_path(empty->stamp) == Validity::valid;
    }
  }
  return false;
}

std::optional<PathView> nearest_known_directory(KnownDirectories& directories, PathView path) {
  for (; !path.is_root(); path = path.parent()) {
    if (is_servable(directories.expectation_of(path))) return path;
  }
  return std::nullopt;
}

}  // namespace

WriteHints::WriteHints(const Context& ctx, MountCacheState& mount, CacheReader& reader, KnownDirectories& directories,
                       PathView path, const ListingUpdate::Findings& listed)
    : mount_(mount), path_(path), before_(listed.stamp.value_or(mount.cache_path(path).view().now())) {
  if (!mount.trusts_log()) return;
  target_.state = CachedTarget::State::unknown;
  if (ctx.bypass.cache) return;

  const bool is_absent = listed.absent_at_ns && mount.serves(path, ObjectKind::file) &&
                         mount.backend().traits().guarantees.listings_prove_absence &&
                         mount.trusts_absence(path, *listed.absent_at_ns);
  const std::optional<CacheHit> file = is_absent ? std::nullopt : peek_target(mount, reader, path);
  const bool was_missing = was_read_as_missing(mount, path);
  if (is_absent || was_missing) target_.state = CachedTarget::State::absent;
  if (file && !file->envelope.info.version.empty()) {
    target_ = {CachedTarget::State::file, std::string(file->envelope.info.version)};
    is_version_recent_ = file->validity == Validity::valid;
  }

  const bool is_file =
      listed.kind != FileKind::directory && (listed.kind == FileKind::file || (file && is_servable(file->validity)));
  hints_.is_absent = is_absent;
  const bool is_new = was_missing && listed.kind != FileKind::directory && is_in_new_directory(mount, path);
  hints_.is_not_directory = (is_file || is_absent || is_new) && mount.omits_directory_check();
  hints_.has_parent =
      is_file || listed.has_parent || (!path.is_root() && is_servable(directories.expectation_of(path.parent())));
  if (!hints_.has_parent && mount.omits_directory_check()) {
    known_ancestor_ = nearest_known_directory(directories, path.parent());
  }
  old_listing_ = listed.old_listing;
}

bool WriteHints::is_still_directory(PathView dir) const {
  for (; !dir.is_root(); dir = dir.parent()) {
    if (mount_.cache_path(dir).check_own(ObjectKind::file, before_) != Validity::valid) return false;
  }
  return true;
}

// Drops each hint that another mutation may have made false since `before_`, because the backend would skip a check on
// the basis of that hint. The cached file and listings from which the hints came cannot be validated for this purpose,
// because this mutation's own intent covers them. Instead, each test looks for the items that a conflicting mutation
// would have added to the log. For example, `has_parent` is dropped if an ancestor has been mutated as a file.
CreationHints WriteHints::hints() const {
  const CachePath target = mount_.cache_path(path_);
  if (target.check_subtrees(before_) != Validity::valid) return {};
  CreationHints hints = hints_;
  // Every mutation that could make the path a directory names the path's listing in the log. Drop `is_not_directory` if
  // such a mutation has committed or is running.
  if (target.check_own(ObjectKind::listing, before_) != Validity::valid) hints.is_not_directory = false;
  // Drop `is_absent` only if such a mutation has committed. The backend uses this hint for a mkdir, whose own open
  // intent names the path's listing, so a test that counted open intents would always drop it. A concurrent mkdir is
  // still detected, because the backend writes the directory's marker key only if that key does not exist.
  if (!target.view().shows_no_change(mount_.identity()->object_id(path_, ObjectKind::listing), before_)) {
    hints.is_absent = false;
  }
  hints.has_parent = hints.has_parent && is_still_directory(path_.parent());
  if (known_ancestor_ && is_still_directory(*known_ancestor_)) {
    hints.levels_to_directory = path_.depth() - known_ancestor_->depth();
  }
  return hints;
}

CachedTarget WriteHints::target(const VersionCondition& condition) const {
  if (!mount_.adds_write_conditions()) return {};
  if (target_.state != CachedTarget::State::file || !condition.is_set()) return target_;
  const CachePath target = mount_.cache_path(path_);
  const bool is_current = is_version_recent_ && target.check_subtrees(before_) == Validity::valid &&
                          target.view().shows_no_change(mount_.identity()->object_id(path_, ObjectKind::file), before_);
  return is_current ? target_ : CachedTarget{CachedTarget::State::unknown};
}

void WriteHints::check_old_listing() const {
  if (old_listing_) mount_.check_later(*old_listing_, ObjectKind::listing);
}

}  // namespace ragfs
