#include "ragfs/cache/read/content_checker.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/blocks/block_reader.h"
#include "ragfs/locks/manager/object_lock_support.h"

namespace ragfs {
namespace {

constexpr int64_t kLockedCheckNs = 2 * kNsPerSec;
// A pseudo-version that replaces a recorded absence. It confirms no entry.
constexpr uint64_t kHasAppeared = 0;

void record_stat(const CachePath& target, uint64_t pseudo_version, const ReadStart& start) {
  if (start.stamp.epoch == 0) return;
  target.confirmations->add(target, ObjectKind::subtree, pseudo_version, start);
  target.confirmations->add_check(target, pseudo_version, start);
}

void record_read(const CachePath& target, const FileContent& content, const ReadStart& start) {
  const bool has_version = !content.meta.version.empty() && content.is_cacheable();
  target.confirmations->add_check(target, has_version ? hash64(content.meta.version) : kHasAppeared, start);
}

bool describes_entry(const FileMeta& meta, const EnvelopeInfo& entry) {
  // A database without the triggers of RAGFS keeps a row's version if another program writes the row.
  return meta.version == entry.version && meta.size == entry.size &&
         meta.mtime_ns / kNsPerSec == entry.mtime_ns / kNsPerSec;
}

}  // namespace

bool ContentChecker::lasts(const CachePath& target, const ReadStart& check, Sender sender) const {
  const ClientRequest* const request = sender == Sender::this_process ? mount_.request() : nullptr;
  const int64_t max_age_ns = std::max(mount_.content_age_ns(), request == nullptr ? 0 : request->max_check_age_ns());
  const int64_t age_ns = mount_.ages().clock().age_ns(check.time_ns);
  // A negative age results from another host's clock, so the true age is unknown.
  if (age_ns < 0 || age_ns >= std::max(max_age_ns, kLockedCheckNs)) return false;
  // Look for the lock set before and after the log is compared, so that the comparison sees the mark of that lock set.
  const auto is_young = [&] { return age_ns < max_age_ns || mount_.is_locked_by_caller(target.path); };
  return is_young() && target.backend->coordinator->is_current() && target.check_path(check.stamp) == Validity::valid &&
         is_young();
}

bool ContentChecker::is_checked(const CachePath& target, const CacheHit& entry) const {
  // Decode the stored header, because the lookup may have given `entry` the stamp and the age of a scan.
  const std::optional<DecodedEnvelope> stored = decode_envelope(entry.object.view(), false);
  if (stored && lasts(target, {stamp_of(stored->info), stored->info.filled_at_ns}, Sender::any_process)) return true;
  const std::optional<ReadStart> check = target.confirmations->find_check(target, hash64(entry.envelope.info.version));
  return check && lasts(target, *check);
}

bool ContentChecker::is_checked_absent(const CachePath& target) const {
  const std::optional<ReadStart> check = target.confirmations->find_check(target, Confirmations::kIsAbsent);
  return check && lasts(target, *check);
}

bool ContentChecker::is_checked_missing(const CachePath& target) const {
  const std::optional<ReadStart> check =
      target.confirmations->find(target, ObjectKind::subtree, Confirmations::kIsAbsent);
  return check && lasts(target, *check) && is_checked_absent(target);
}

void ContentChecker::add_missing(const CachePath& target, const ReadStart& start) {
  record_stat(target, Confirmations::kIsAbsent, start);
}

Result<FileInfo> ContentChecker::stat(const Context& ctx, const CachePath& target) {
  const ReadStart start = fills_.begin_fill(target, ctx.deadline);
  Result<FileInfo> info = stat_backend(ctx, target);
  if (!info && info.error().code == ErrorCode::permission_denied) info = stat_by_listing(ctx, target.path);
  if (info) {
    record_stat(target, kHasAppeared, start);
  } else if (info.error().code == ErrorCode::not_found && !flags_of(info).aliased) {
    mount_.counters().add(CacheCounter::content_check);
    add_missing(target, start);
  }
  return info;
}

// The stat() of an object store looks for a directory only after the file has turned out to be missing. kind_of() sends
// both requests at once, but does not return the attributes.
Result<FileInfo> ContentChecker::stat_backend(const Context& ctx, const CachePath& target) {
  if (const ObjectLockSupport* const objects = mount_.object_store()) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileKind> kind, objects->kind_of(ctx, target.path));
    if (!kind) return fail_at(ErrorCode::not_found, target.path);
  }
  // The outdated listing may be only in a remote provider.
  return replies_.stat(ctx, target, Reach::provider);
}

// An access policy may allow the listing of a directory, but no request for a name in it. A stat without a cached
// listing would list the directory and succeed, so the check must not fail either.
Result<FileInfo> ContentChecker::stat_by_listing(const Context& ctx, PathView path) {
  Context uncached = ctx;
  uncached.bypass.cache = true;
  const Result<SharedListing> listing = replies_.read_dir(uncached, mount_.cache_path(path.parent()));
  if (!listing && !is_absence(listing.error().code)) return std::unexpected(listing.error());
  if (listing) {
    const auto entry = std::ranges::find(**listing, path.name(), &FileInfo::name);
    if (entry != (*listing)->end()) return *entry;
  }
  return fail_at(ErrorCode::not_found, path);
}

Result<ContentChecker::Checked> ContentChecker::read(const Context& ctx, const CachePath& target,
                                                     const ReadRange& range, std::optional<CacheHit> entry) {
  if (entry && entry->has_content()) return read_small(ctx, target, range, *std::move(entry));
  if (entry && FileBlocks::applies_to(mount_, entry->meta())) return read_large(ctx, target, range, *std::move(entry));
  return read_unknown(ctx, target, range);
}

// In an object store, a missing file costs a second request, which looks for a directory of that name. Directories stay
// within `revalidate_ms`, so a listing or an earlier read saves that request.
Result<ContentChecker::Checked> ContentChecker::read_unknown(const Context& ctx, const CachePath& target,
                                                             const ReadRange& range) {
  Confirmations& confirmations = *target.confirmations;
  const ReadStart start = fills_.begin_fill(target, ctx.deadline);
  const bool has_stamp = start.stamp.epoch != 0;
  const std::optional<ReadStart> absent = confirmations.find(target, ObjectKind::subtree, Confirmations::kIsAbsent);
  ReadRange request = range;
  request.is_not_directory = has_stamp && ((absent && target.check_path(absent->stamp) == Validity::valid) ||
                                           ancestors_.try_not_found(target));

  Result<FileContent> content = ranges_.load(ctx, target, request);
  if (content) {
    // This also replaces a recorded absence, which would count again if the new entry were evicted.
    record_read(target, *content, start);
    return Checked{*std::move(content)};
  }
  if (content.error().code == ErrorCode::not_found && has_stamp && !flags_of(content).aliased) {
    if (!request.is_not_directory) confirmations.add(target, ObjectKind::subtree, Confirmations::kIsAbsent, start);
    confirmations.add_check(target, Confirmations::kIsAbsent, start);
  }
  return std::unexpected(std::move(content.error()));
}

Result<ContentChecker::Checked> ContentChecker::read_small(const Context& ctx, const CachePath& target,
                                                           const ReadRange& range, CacheHit entry) {
  RAGFS_ASSIGN_OR_RETURN(FileContent content, load_if_changed(ctx, target, range, entry));
  if (!content.is_unchanged) return Checked{std::move(content)};
  Bytes data = std::move(entry).payload().slice(range.offset, range.size == 0 ? SIZE_MAX : range.size);
  return Checked{{.data = std::move(data), .meta = std::move(content.meta)}, /*is_cached=*/true};
}

// Reads the blocks first. If one of them is missing, its request names the version, and is therefore the check.
Result<ContentChecker::Checked> ContentChecker::read_large(const Context& ctx, const CachePath& target,
                                                           const ReadRange& range, CacheHit entry) {
  const ReadStart start = fills_.begin_fill(target, ctx.deadline);
  ReadRange wanted = range;
  wanted.following_bytes = 0;
  Result<BlockRead> blocks = blocks_.read(ctx, target, wanted, {.meta = entry.meta()});
  if (!blocks && blocks.error().code == ErrorCode::stale_handle) return read_unknown(ctx, target, range);
  RAGFS_RETURN_IF_ERROR(blocks);
  if (blocks->is_confirmed) {
    confirm(ctx, target, entry, start);
    return Checked{std::move(blocks->content)};
  }
  RAGFS_ASSIGN_OR_RETURN(FileContent content, load_if_changed(ctx, target, range, std::move(entry)));
  return Checked{content.is_unchanged ? std::move(blocks->content) : std::move(content)};
}

Result<FileContent> ContentChecker::load_if_changed(const Context& ctx, const CachePath& target, const ReadRange& range,
                                                    CacheHit entry) {
  EnvelopeInfo& cached = entry.envelope.info;
  const auto has_content_of = [&](std::string_view version) {
    return mount_.backend().proves_content(version, entry.envelope.payload);
  };
  ReadRange request = range;
  if (!is_racy(cached) || has_content_of(cached.version)) request.cached_version = cached.version;
  // A removed file counts as missing without a search for a directory of its name. That absence is not cached.
  request.is_not_directory = true;
  const ReadStart start = fills_.begin_fill(target, ctx.deadline);
  Result<FileContent> content = ranges_.load(ctx, target, request);

  if (content && content->is_unchanged) {
    if (describes_entry(content->meta, cached)) {
      confirm(ctx, target, entry, start);
      return content;
    }
    // The file has a new version. If that is a hash of the cached content, the same bytes were uploaded again.
    if (mount_.backend().traits().guarantees.has_content_versions() && has_content_of(content->meta.version)) {
      cached.version = content->meta.version;
      cached.mtime_ns = content->meta.mtime_ns;
      fills_.store_again(ctx, mount_, target, entry, start);
      record_read(target, *content, start);
      return content;
    }
    content = ranges_.load(ctx, target, range);
  }
  replies_.check_entry(ctx, target, entry, start.stamp, content);
  if (content) record_read(target, *content, start);
  return content;
}

// A valid entry is not stored again, because each read would then also cost a put.
void ContentChecker::confirm(const Context& ctx, const CachePath& target, const CacheHit& entry,
                             const ReadStart& start) {
  const uint64_t version_hash = hash64(entry.envelope.info.version);
  if (entry.validity == Validity::valid) return target.confirmations->add_check(target, version_hash, start);
  fills_.renew(ctx, mount_, target, entry, version_hash, start, ObjectKind::file);
}

}  // namespace ragfs
