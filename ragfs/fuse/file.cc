#include "ragfs/fuse/file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {
namespace {

// The permission bits that a file may get. Set-user-ID and set-group-ID are left out, because a local backend rejects
// them.
constexpr uint32_t kFileModeBits = 01777;
constexpr uint32_t kOwnerAccess = S_IRUSR | S_IWUSR;
// The largest file that expect_change() downloads and hashes in order to recognize the file after a rename.
constexpr uint64_t kMaxComparedBytes = 64 << 20;

// Returns whether a FUSE write request may be only the first part of a write(2). The kernel splits a write(2) at the
// end of its first page if the data fills only a part of that page, and the rest of the page is not cached.
bool may_be_split(uint64_t offset, uint64_t size) {
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  return size < page_bytes && (offset + size) % page_bytes == 0;
}

}  // namespace

bool File::Status::matches(const Result<FileInfo>& found) const {
  if (state == FileState::replaced) return true;
  if (is_final(state) || expects_change) return false;
  if (stored_state == StoredFile::State::absent) return is_missing(found);
  return stored_state == StoredFile::State::current && found && is_same_version(stored, *found);
}

File::File(const FileServices& services, const std::optional<FileInfo>& info)
    : tree_(services.tree),
      monitor_(services.monitor),
      stored_(tree_, info),
      contents_(stored_, services.staging),
      appender_(tree_, stored_, contents_, monitor_),
      changed_at_ns_(stored_.info().mtime_ns) {
  update_status();
}

// --- State ---

File::Status File::status() const {
  const MutexLock lock(mutex_);
  return status_;
}

bool File::has_pending_changes() const {
  return needs_upload(state_) || (!is_final(state_) && (pending_.mode || pending_.mtime_ns));
}

bool File::is_in_doubt() const {
  return stored_.expects_change() || stored_.expects_upload() || appender_.is_in_doubt();
}

bool File::awaits_replacement() const {
  return contents_.size() == 0 || replacers_ > 1 || state_ == FileState::emptied;
}

void File::apply(FileEvent event) {
  state_ = next_state(state_, event);
  RAGFS_DCHECK(!gap_ || (state_ != FileState::clean && state_ != FileState::appended));
  if (event == FileEvent::truncate) ++replacers_;
  if (!claims_path(state_)) replacers_ = 0;
  if (!needs_upload(state_) && state_ != FileState::conflicted) contents_.mark_saved();
  update_status();
}

void File::update_status() {
  if (!is_in_use()) contents_.discard();
  RAGFS_DCHECK(!needs_upload(state_) || contents_.staged() != nullptr);
  RAGFS_DCHECK((state_ != FileState::edited && state_ != FileState::replaced) || contents_.is_all_staged());
  const FileInfo& stored = stored_.info();
  const bool equals_stored =
      !needs_upload(state_) && !is_final(state_) && stored_.state() == StoredFile::State::current;
  if (equals_stored) changed_at_ns_ = stored.mtime_ns;
  const MutexLock lock(mutex_);
  status_ = {.shown = {.size = contents_.size(),
                       .mode = pending_.mode.value_or(stored.mode),
                       .mtime_ns = pending_.mtime_ns.value_or(changed_at_ns_)},
             .state = state_,
             .stored = stored,
             .stored_state = stored_.state(),
             .expects_change = stored_.expects_change(),
             .may_be_mapped = descriptors_.may_be_mapped(),
             .unknown_appends = appender_.unknown_outcomes(),
             .is_failing = has_failed() || gap_ || state_ == FileState::conflicted};
}

// --- Descriptors ---

Descriptor File::add_descriptor(int flags) {
  const Descriptor descriptor = descriptors_.add(access_of(flags));
  update_status();
  return descriptor;
}

Result<void> File::check_open(PathView path, int flags) {
  if (access_of(flags) == Access::read) return {};
  if (state_ == FileState::conflicted) return fail_at(ErrorCode::stale_handle, path);
  // An open with O_TRUNC of a file that is already open may come through /dev/stdout, without a lookup of the path. It
  // must therefore check that the path still leads to this file. Skip that check if the file has a reservation
  // (descriptors.h), which shows that a lookup has just happened. The kernel is then repeating an open that failed with
  // ESTALE. It does so only once, so the program would see a second ESTALE.
  const bool may_reopen_descriptor = descriptors_.any() && !descriptors_.has_reservations();
  if ((flags & O_TRUNC) == 0 || !may_reopen_descriptor || state_ == FileState::unlinked) return {};
  RAGFS_RETURN_IF_ERROR(match_path(path));
  if (has_lost_path()) return fail_at(ErrorCode::stale_handle, path);
  return {};
}

void File::expire_pages(PathView path, Deadline next) {
  const bool has_expired = pages_expiry_.expired() && !descriptors_.has_writers();
  if (has_expired || pages_expiry_.is_never()) pages_expiry_ = next;
  if (!has_expired) return;
  suspect_pages();
  if (!stored_.is_pinned() || state_ != FileState::clean || stored_.state() != StoredFile::State::current) return;
  // If this read fails or finds another version, the old data stays, because the open descriptors still need it.
  const Result<FileContent> content = read_for_open(tree_, path, stored_.info().size, OpenCheck::version_known);
  if (content) stored_.accept(*content);
}

Result<Descriptor> File::open(PathView path, int flags, pid_t thread) {
  Result<void> opened = check_open(path, flags);
  if (opened) opened = (flags & O_TRUNC) != 0 ? truncate(path) : open_stored(path, flags);
  descriptors_.end_reservation(thread);
  RAGFS_RETURN_IF_ERROR(opened);
  return add_descriptor(flags);
}

Result<void> File::open_stored(PathView path, int flags) {
  // In the state `emptied`, a write without O_APPEND would overwrite the stored file unconditionally. Only a program
  // that has opened the file with O_TRUNC may do that. This open is for writing without O_TRUNC, so make the file
  // `clean`.
  if (state_ == FileState::emptied && access_of(flags) != Access::read) apply(FileEvent::saved);
  // Staged data that has been uploaded may be outdated by now, like any other copy.
  if (contents_.is_all_staged() && (state_ != FileState::clean || !tree_.checks_content(path))) return {};
  RAGFS_RETURN_IF_ERROR(check_outcome(path));
  // In an outage, an open for reading is not retried. An open for writing is retried, because a shell would lose the
  // output of the command if the open of a redirection failed.
  const Deadline deadline = access_of(flags) == Access::read ? Deadline::at_ns(0) : tree_.retry_deadline();
  const bool only_appends = (flags & (O_ACCMODE | O_APPEND)) == (O_WRONLY | O_APPEND);
  // An open normally checks that the file's version can still be read to its end, and fails with ESTALE otherwise. A
  // descriptor that only appends needs no such check. Also skip it if the file has a reservation (descriptors.h), which
  // shows that a lookup has just made the check. The kernel is then repeating an open that failed with ESTALE. It does
  // so only once, so the program would see a second ESTALE.
  const bool skips_check = only_appends || descriptors_.has_reservations();
  const OpenCheck check = skips_check ? OpenCheck::version_known : OpenCheck::readable_to_end;
  Result<void> opened = retry_until(deadline, tree_.traits(path), [&] { return stored_.open(path, check); });
  if (only_appends && failed_with(opened, ErrorCode::stale_handle)) return {};  // appends work on any version
  return opened;
}

Result<Descriptor> File::create(PathView path, int flags, uint32_t mode) {
  if (tree_.stores_attributes(path)) pending_.mode = mode & kFileModeBits;
  temporary_until_ = Deadline::in_ms(kTemporaryMs);
  const bool is_exclusive = (flags & O_EXCL) != 0;
  // If the permission bits forbid other users to read the file, store it empty and set those bits before any data is
  // uploaded, so that the data is never exposed.
  const bool is_private = pending_.mode && (*pending_.mode & S_IROTH) == 0;
  const Descriptor descriptor = add_descriptor(flags | O_CREAT);

  const FileEvent event = (flags & (O_EXCL | O_TRUNC)) != 0 ? FileEvent::truncate : FileEvent::append;
  Result<void> created = change(path, event, {}, [&] { return contents_.resize(path, 0); });
  // A file that was created with O_EXCL gets the state `clean`, in which later uploads are conditional on the stored
  // version. The program may use the file as a lock, and an unconditional upload could overwrite it after another host
  // has taken that lock over.
  const FileEvent on_stored = is_exclusive ? FileEvent::saved : FileEvent::saved_empty;
  if (created && (is_exclusive || is_private)) created = create_stored(path, on_stored);
  if (created && is_private) created = store_mode(path, *pending_.mode | kOwnerAccess);
  if (created) return descriptor;

  apply(FileEvent::unlink);
  // Another host has created the file first. ESTALE makes the kernel repeat the lookup and open that host's file.
  if (!is_exclusive && failed_with(created, ErrorCode::already_exists)) return refuse(ESTALE);
  return std::unexpected(std::move(created.error()));
}

Result<void> File::create_stored(PathView path, FileEvent on_success) {
  Result<void> created =
      retry_until(tree_.retry_deadline(), tree_.traits(path), [&] { return send_whole(path, WriteFlag::create_new); });
  if (failed_with(created, ErrorCode::already_exists) && stored_.expects_upload()) {
    return fail(ErrorCode::io, fmt::format("{} exists, but a failed request may have created it", path.text()));
  }
  if (created) apply(on_success);
  return created;
}

void File::reserve(const FileContent& content, pid_t thread) {
  stored_.accept(content);
  descriptors_.reserve(thread);
}

void File::close(Access access) {
  descriptors_.remove(access);
  replacers_ = std::min(replacers_, descriptors_.writer_count());
  update_status();
}

// --- Changes ---

Result<void> File::describe_changes(PathView path, FileState state) {
  if (state == FileState::appended) return contents_.mark_unsaved({Path(path), appender_.saved_bytes()});
  if (needs_upload(state)) return contents_.mark_unsaved({Path(path)});
  if (state != FileState::conflicted) contents_.mark_saved();
  return {};
}

Result<void> File::change(PathView path, FileEvent event, Range range, const std::function<Result<void>()>& stage) {
  if (!needs_upload(state_)) {
    appender_.reset();
    unchanged_bytes_ = contents_.size();
  }
  Result<void> staged = retry_until(tree_.retry_deadline(), tree_.traits(path), [&]() -> Result<void> {
    if (range.end > tree_.max_file_bytes(path)) return refuse(EFBIG);
    Result<void> done = describe_changes(path, next_state(state_, event));
    if (done) done = stage();
    if (!failed_with(done, ErrorCode::stale_handle)) return done;
    // The stored version has changed. One of our own requests, whose reply was lost, may have changed it. In that case,
    // check_outcome() adopts the new version, and a second attempt can succeed.
    done = check_outcome(path);
    return done ? stage() : done;
  });
  if (!staged) {
    (void)describe_changes(path, state_);
    descriptors_.suspect_pages();  // the kernel's cached pages may contain the data of the failed write
    open_gap(range, staged.error());
    return staged;
  }
  unchanged_bytes_ = std::min(unchanged_bytes_, range.begin);
  fill_gap(range);
  changed_at_ns_ = Clock::system().wall_ns();
  pending_.mtime_ns.reset();
  apply(event);
  return {};
}

void File::open_gap(Range range, const Error& error) {
  const bool only_extends = unchanged_bytes_ > 0 && unchanged_bytes_ >= stored_.info().size;
  const bool rewrites = state_ == FileState::replaced || (state_ == FileState::edited && !only_extends);
  if (!rewrites || range.begin == range.end) return;
  if (gap_) range = {std::min(range.begin, gap_->range.begin), std::max(range.end, gap_->range.end)};
  gap_ = {range, error};
  update_status();
}

void File::fill_gap(Range range) {
  if (!gap_ || is_final(state_)) return;
  Range& missing = gap_->range;
  const bool is_cut_off = range.begin == range.end && range.end <= missing.begin;
  const bool edits_stored = state_ == FileState::edited && stored_.info().size > 0;
  if (range.begin <= missing.begin) missing.begin = std::max(missing.begin, range.end);
  if (is_cut_off || edits_stored || missing.begin >= missing.end) gap_.reset();
}

Result<void> File::write(PathView path, uint64_t offset, std::string_view data) {
  partial_appender_.reset();
  return change(path, FileEvent::edit, {offset, offset + data.size()},
                [&] { return contents_.write(path, offset, data); });
}

Result<void> File::append(PathView path, uint64_t offset, std::string_view data, pid_t thread) {
  partial_appender_ = may_be_split(offset, data.size()) ? std::optional(thread) : std::nullopt;
  const Range range{contents_.size(), contents_.size() + data.size()};
  return change(path, FileEvent::append, range, [&] { return contents_.append(path, data); });
}

Result<void> File::resize(PathView path, uint64_t size) {
  const Range range{std::min(size, contents_.size()), size};
  return change(path, FileEvent::edit, range, [&] { return contents_.resize(path, size); });
}

Result<void> File::truncate(PathView path) {
  return change(path, FileEvent::truncate, {}, [&] { return contents_.resize(path, 0); });
}

Result<void> File::preserve(PathView path) {
  if (!descriptors_.any() || stored_.is_pinned() || contents_.is_all_staged()) return {};
  Result<void> copied = check_outcome(path);
  if (copied) copied = contents_.resize(path, contents_.size());
  if (copied || errno_of(copied.error()) == EIO) return copied;
  // Copying the file's data to the staging directory has failed. Let the file be removed anyway, because the user may
  // be removing it to free space. Reads through the open descriptors will then fail with ESTALE.
  monitor_.on_failed_request(copied.error());
  return {};
}

void File::on_unlinked() { apply(FileEvent::unlink); }

// --- Attributes ---

Result<void> File::set_mode(PathView path, uint32_t mode) {
  if (!tree_.stores_attributes(path)) return {};
  if (is_final(state_) || stored_.state() == StoredFile::State::absent) {
    pending_.mode = mode & kFileModeBits;
  } else {
    RAGFS_RETURN_IF_ERROR(match_path(path));
    if (has_lost_path()) return fail_at(ErrorCode::stale_handle, path);
    RAGFS_RETURN_IF_ERROR(store_mode(path, mode & kFileModeBits));
    pending_.mode.reset();
  }
  update_status();
  return {};
}

Result<void> File::set_mtime(PathView path, std::optional<int64_t> mtime_ns) {
  if (mtime_ns && !tree_.stores_attributes(path)) return {};
  const int64_t time_ns = mtime_ns.value_or(Clock::system().wall_ns());
  if (needs_upload(state_) || is_final(state_)) {
    pending_.mtime_ns = mtime_ns;  // stored after the upload, because the upload sets a new time
  } else {
    Result<void> stored = match_path(path);
    if (stored && !has_lost_path()) stored = store_mtime(path, time_ns);
    if (!stored) return stored;
    pending_.mtime_ns.reset();
  }
  changed_at_ns_ = time_ns;
  update_status();
  return {};
}

Result<void> File::store_mode(PathView path, uint32_t mode) {
  RAGFS_RETURN_IF_ERROR(expect_change(path));
  Result<void> stored = tree_.fs().chmod(call_context(), path, mode);
  if (stored) (void)check_outcome(path);
  return stored;
}

Result<void> File::store_mtime(PathView path, int64_t mtime_ns) {
  RAGFS_RETURN_IF_ERROR(expect_change(path, mtime_ns));
  Result<void> stored = tree_.stores_attributes(path) ? tree_.fs().set_mtime(call_context(), path, mtime_ns)
                                                      : tree_.fs().touch(call_context(contents_.size()), path);
  if (stored) (void)check_outcome(path);
  return stored;
}

Result<void> File::store_pending_attributes(PathView path) {
  // If another writer has replaced the file, drop the pending attributes, so that we do not change that writer's file.
  if (stored_.state() == StoredFile::State::superseded) pending_ = {};
  // Store the modification time before the permission bits, because the new bits may deny the access that setting the
  // time needs.
  if (pending_.mtime_ns) {
    RAGFS_RETURN_IF_ERROR(store_mtime(path, *pending_.mtime_ns));
    pending_.mtime_ns.reset();
  }
  if (pending_.mode && (is_in_doubt() || *pending_.mode != stored_.info().mode)) {
    RAGFS_RETURN_IF_ERROR(store_mode(path, *pending_.mode));
  }
  pending_.mode.reset();
  return {};
}

// --- Versions ---

Result<void> File::expect_change(PathView path, std::optional<int64_t> new_mtime_ns) {
  if (is_final(state_) || stored_.state() == StoredFile::State::superseded) return {};
  // The coming rename or change of attributes may give the file a new version, which we must later recognize as ours.
  // If the file is not in use, expect only the same size, which needs no request to the backend now. Another writer's
  // version of that size would then count as ours. That is harmless, because only the kernel's cached pages have the
  // old data, and the next open drops them.
  if (!is_in_use()) {
    stored_.expect_change({.size = stored_.info().size});
    update_status();
    return {};
  }
  // Ask for the stored version before we change the file, so that an earlier write by another host is not mistaken for
  // the result of our change.
  Result<void> checked = check_outcome(path);
  if (checked && !stored_.content_hash()) checked = match_version(path, tree_.stat(path));
  if (!checked || stored_.state() != StoredFile::State::current) return checked;

  Fingerprint result{.size = stored_.info().size};
  if (tree_.stores_attributes(path)) {
    result.mtime_ns = new_mtime_ns.value_or(stored_.info().mtime_ns);
  } else if (result.size <= kMaxComparedBytes) {
    // This backend chooses the file's new modification time itself, so we cannot predict that time. Only a hash of the
    // data can then distinguish the result of our change from another host's write.
    RAGFS_RETURN_IF_ERROR(stored_.learn_content_hash(path));
  }
  result.content_hash = stored_.content_hash();
  stored_.expect_change(result);
  update_status();
  return {};
}

Result<void> File::check_outcome(PathView path) {
  if (is_final(state_) || !is_in_doubt()) return {};
  const bool follows_failure = stored_.expects_upload() || appender_.is_in_doubt();
  RAGFS_RETURN_IF_ERROR(appender_.check_outcome(path));
  if (follows_failure) return match_version(path, tree_.stat_uncached(path));
  const Result<FileInfo> found = tree_.stat(path);
  // If the stat has no version, which can happen if a cached listing has answered it, ask the backend. We need the
  // version to see the result of our own change: a chmod to the file's present mode may create a new version, although
  // the size, time and mode stay the same.
  return match_version(path, found && found->version_hash == 0 ? tree_.stat_uncached(path) : found);
}

Result<void> File::match_path(PathView path) {
  if (!descriptors_.any() || claims_path(state_)) return {};
  const Result<FileInfo> found = tree_.stat(path);
  if (status().matches(found)) return {};
  RAGFS_RETURN_IF_ERROR(match_lookup(path, found));
  return {};
}

Result<PathLeadsTo> File::match_lookup(PathView path, const Result<FileInfo>& found) {
  if (is_final(state_)) return PathLeadsTo::another_or_none;
  const FileInfo& known = stored_.info();
  Result<void> checked;
  if (is_in_doubt()) {
    checked = check_outcome(path);
  } else if (found && found->mode != known.mode && stored_.state() == StoredFile::State::current) {
    // The permission bits differ, so another host may only have run chmod. If the file is otherwise unchanged, keep its
    // FUSE node (the kernel's inode), because a new node would detach the file's bind mounts and inotify watches.
    Fingerprint unchanged{.size = known.size, .mtime_ns = known.mtime_ns};
    if (is_in_use()) unchanged.content_hash = stored_.content_hash();
    stored_.expect_change(unchanged);
    checked = match_version(path, found);
  } else if (is_in_use()) {
    checked = match_version(path, found);
  } else {
    return PathLeadsTo::another_or_none;
  }
  RAGFS_RETURN_IF_ERROR(checked);
  return stored_.state() == StoredFile::State::superseded ? PathLeadsTo::another_or_none : PathLeadsTo::this_file;
}

Result<void> File::match_version(PathView path, const Result<FileInfo>& found) {
  if (!found && !is_missing(found)) return std::unexpected(found.error());
  RAGFS_ASSIGN_OR_RETURN(const StoredFile::Match match,
                         stored_.match_version(path, found ? std::optional(*found) : std::nullopt));
  if (match == StoredFile::Match::probable) descriptors_.suspect_pages();
  update_status();
  return {};
}

// --- Uploads ---

Result<void> File::flush(PathView path, FlushCause cause, Deadline deadline) {
  partial_appender_.reset();
  if (state_ == FileState::unlinked) return {};
  // A failed write may leave a gap (missing bytes) in the contents, which normally prevents the upload. An fsync of a
  // file that is edited in place removes the gap, because a database uses fsync to declare its contents complete.
  if (cause == FlushCause::sync && state_ == FileState::edited) gap_.reset();
  if (gap_) return std::unexpected(refuse_incomplete(path, cause));
  if (state_ == FileState::conflicted) return fail_at(ErrorCode::stale_handle, path);
  const FileSystemTraits& traits = tree_.traits(path);
  Result<void> uploaded;
  if (needs_upload(state_)) {
    uploaded = retry_until(deadline, traits, [&] { return upload(path); });
    const bool is_stored = only_left_its_lock(uploaded) && (state_ != FileState::appended || appender_.is_done());
    if (!uploaded && !is_stored) {
      on_failed_upload(path, uploaded.error());
      return uploaded;
    }
    monitor_.on_upload(path, has_failed());
    appender_.reset();
  }
  apply(cause == FlushCause::close && awaits_replacement() ? FileEvent::saved_empty : FileEvent::saved);

  Result<void> completed = retry_until(deadline, traits, [&] { return store_pending_attributes(path); });
  if (!completed && !is_transient(traits, completed.error())) pending_ = {};
  update_status();
  return uploaded ? completed : uploaded;
}

Error File::refuse_incomplete(PathView path, FlushCause cause) {
  const uint32_t closing_writers = cause == FlushCause::close ? 1 : 0;
  if (!is_final(state_) && descriptors_.writer_count() <= closing_writers) {
    monitor_.on_incomplete(path, gap_->error);
    if (!has_failed()) contents_.mark_saved();
    apply(FileEvent::conflict);
  }
  return gap_->error;
}

void File::on_failed_upload(PathView path, const Error& error) {
  if (!needs_upload(state_)) return;
  // Update the note that tells the user how to restore the staged data, because a part of an append may have been
  // uploaded.
  (void)describe_changes(path, state_);
  const bool had_failed = has_failed();
  // keep() preserves the staged file for a retry or a manual recovery. Call it even if an earlier failure has already
  // done so, because it also syncs the data that was written since.
  const Result<std::string> kept = contents_.staged()->keep();
  // WriteBack also retries errors that are not transient, because an operator can free space or grant access.
  const bool will_retry = !is_conflict(error.code);
  if (had_failed && will_retry) {
    monitor_.on_failed_retry(path, error);
    if (!kept && descriptors_.any()) monitor_.on_lost_write(path, kept.error());
  } else {
    monitor_.on_failed_upload(path, error, kept, contents_.remedy(), will_retry);
  }
  apply(will_retry ? FileEvent::failed : FileEvent::conflict);
}

void File::drop_if_abandoned(PathView path) {
  if (!has_failed() || descriptors_.any() || contents_.staged()->exists()) return;
  monitor_.on_abandoned(path);
  apply(FileEvent::conflict);
}

Result<void> File::upload(PathView path) {
  RAGFS_DCHECK(needs_upload(state_) && !gap_);
  RAGFS_RETURN_IF_ERROR(check_outcome(path));
  Result<void> sent = send_changes(path);

  // POSIX lets an open descriptor write even if the file's mode forbids it, but a local backend opens the file again
  // and is denied. So grant the owner access for this upload; store_pending_attributes() restores the mode afterwards.
  const uint32_t mode = stored_.info().mode;
  if (failed_with(sent, ErrorCode::permission_denied) && (mode & kOwnerAccess) != kOwnerAccess) {
    pending_.mode = pending_.mode.value_or(mode);
    if (store_mode(path, mode | kOwnerAccess)) sent = send_changes(path);
  }
  if (!has_lost_race(sent) || stored_.state() == StoredFile::State::superseded) return sent;

  // The upload has found an unexpected version. That version may still have our data, if another host has only touched
  // the file, or if one of our failed uploads was applied late. So find out whether that version is still our file, and
  // send the changes again.
  RAGFS_RETURN_IF_ERROR(appender_.check_outcome(path));
  RAGFS_RETURN_IF_ERROR(match_version(path, tree_.stat_uncached(path)));
  sent = send_changes(path);
  // The stored file has changed again since match_version() examined it. Return a transient error, so that flush()
  // repeats the upload.
  if (has_lost_race(sent) && stored_.state() == StoredFile::State::current && state_ == FileState::appended) {
    return fail_at(ErrorCode::would_block, path);
  }
  return sent;
}

Result<void> File::send_changes(PathView path) {
  if (state_ == FileState::replaced) return send_whole(path, WriteFlag::create);
  const bool is_new = stored_.state() == StoredFile::State::absent;
  if (state_ == FileState::appended) {
    if (!is_new || contents_.size() <= kMaxAppendBytes) return send_appends(path);
    // Upload a large new file in one streamed write instead of several appends, because S3 would rewrite the whole
    // object for each append.
    apply(FileEvent::edit);
  }
  if (is_new) return send_whole(path, WriteFlag::create_new);
  RAGFS_ASSIGN_OR_RETURN(const std::string version, stored_.version(path));
  // An edit of an empty file builds on no content. It is how most programs fill a file that they have created, so it
  // must also work on a store that gives no versions.
  if (version.empty() && stored_.info().size == 0) return send_whole(path, WriteFlag::create);
  return send_whole(path, WriteFlag::create, tree_.if_unchanged(path, version));
}

Result<void> File::send_appends(PathView path) {
  while (!appender_.is_done()) {
    // The append is uploaded in parts. Each part is conditional on the version that the previous part has produced, so
    // learn that version if necessary.
    if (stored_.state() == StoredFile::State::unnamed) {
      RAGFS_RETURN_IF_ERROR(check_outcome(path));
    }
    RAGFS_RETURN_IF_ERROR(appender_.upload_part(path));
  }
  return {};
}

Result<void> File::send_whole(PathView path, WriteFlag flag, const WriteOptions& options) {
  const DataSource source = contents_.source(path, contents_.size());
  const Context ctx = call_context(source.size);
  Result<WriteResult> written;
  Fingerprint sent{.size = source.size};
  if (source.size > kMaxPinnedBytes) {
    written = tree_.fs().write_from(ctx, path, source, flag, options);
  } else {
    RAGFS_ASSIGN_OR_RETURN(const Bytes data, read(path, 0, source.size));
    sent.content_hash = hash64(data.view());
    written = tree_.fs().write(ctx, path, data.empty() ? "" : data.view(), 0, flag, options);  // also fills the cache
  }
  if (!written && !may_be_applied(written.error())) return std::unexpected(written.error());

  // If the write has failed or has returned no version, compute the hash of the data. Only that hash lets
  // check_outcome() tell the result of this upload from another writer's file.
  const bool has_version = written && !written->meta.version.empty();
  if (!has_version && !sent.content_hash) {
    RAGFS_ASSIGN_OR_RETURN(const uint64_t hash, hash_of(source));
    sent.content_hash = hash;
  }
  if (written || only_left_its_lock(written)) {
    stored_.on_written(path, written ? written->meta : FileMeta(), sent);
  } else {
    stored_.expect_upload(sent);
  }
  return written ? Result<void>() : std::unexpected(std::move(written.error()));
}

}  // namespace ragfs::fuse
