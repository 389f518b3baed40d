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

constexpr uint32_t kFileModeBits = 01777;  // a local backend rejects set-user-ID and set-group-ID
constexpr uint32_t kOwnerAccess = S_IRUSR | S_IWUSR;
constexpr uint64_t kMaxComparedBytes = 64 << 20;  // of a file that is downloaded to recognize it after a rename

// The kernel splits a write after its first page, if it covers only a part of that page and the rest is not cached.
bool may_be_split(uint64_t offset, uint64_t size) {
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  return size < page_bytes && (offset + size) % page_bytes == 0;
}

// Whether the path can no longer take the changes, however often the upload is repeated.
bool is_conflict(ErrorCode code) {
  return code == ErrorCode::stale_handle || is_absence(code) || code == ErrorCode::already_exists ||
         code == ErrorCode::is_a_directory || code == ErrorCode::invalid_path;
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

// Whether a program that has truncated the file may write its data only after this close, which can be that of a
// duplicate or of a second such program.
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

// Ends every change of the members: frees the data that is no longer needed, and updates status().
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

// An open through /dev/stdout or a bind mount has no lookup, so it may reach a node that the path no longer leads to.
Result<void> File::check_open(PathView path, int flags) {
  if (access_of(flags) == Access::read) return {};
  if (state_ == FileState::conflicted) return fail_at(ErrorCode::stale_handle, path);
  // A reservation proves a lookup, which the kernel would not repeat again.
  const bool may_reopen_descriptor = descriptors_.any() && !descriptors_.has_reservations();
  if ((flags & O_TRUNC) == 0 || !may_reopen_descriptor || state_ == FileState::unlinked) return {};
  RAGFS_RETURN_IF_ERROR(match_path(path));
  if (has_lost_path()) return fail_at(ErrorCode::stale_handle, path);
  return {};
}

Result<Descriptor> File::open(PathView path, int flags, pid_t thread) {
  Result<void> opened = check_open(path, flags);
  if (opened) opened = (flags & O_TRUNC) != 0 ? truncate(path) : open_stored(path, flags);
  descriptors_.end_reservation(thread);
  RAGFS_RETURN_IF_ERROR(opened);
  return add_descriptor(flags);
}

Result<void> File::open_stored(PathView path, int flags) {
  // This writer has not asked to replace the file.
  if (state_ == FileState::emptied && access_of(flags) != Access::read) apply(FileEvent::saved);
  if (contents_.is_all_staged()) return {};
  RAGFS_RETURN_IF_ERROR(check_outcome(path));
  // A reader learns of an outage at once. A writer waits, because a shell would drop its output.
  const Deadline deadline = access_of(flags) == Access::read ? Deadline::at_ns(0) : tree_.retry_deadline();
  const bool only_appends = (flags & (O_ACCMODE | O_APPEND)) == (O_WRONLY | O_APPEND);
  // A reservation has just made the check, and the kernel would not repeat the open again.
  const bool skips_check = only_appends || descriptors_.has_reservations();
  const OpenCheck check = skips_check ? OpenCheck::version_known : OpenCheck::readable_to_end;
  Result<void> opened = retry_until(deadline, tree_.traits(path), [&] { return stored_.open(path, check); });
  if (only_appends && failed_with(opened, ErrorCode::stale_handle)) return {};  // it can append to any version
  return opened;
}

Result<Descriptor> File::create(PathView path, int flags, uint32_t mode) {
  if (tree_.stores_attributes(path)) pending_.mode = mode & kFileModeBits;
  const bool is_exclusive = (flags & O_EXCL) != 0;
  // A private file must have its mode before it has data.
  const bool is_private = pending_.mode && (*pending_.mode & S_IROTH) == 0;
  const Descriptor descriptor = add_descriptor(flags | O_CREAT);

  const FileEvent event = (flags & (O_EXCL | O_TRUNC)) != 0 ? FileEvent::truncate : FileEvent::append;
  Result<void> created = change(path, event, {}, [&] { return contents_.resize(path, 0); });
  // O_EXCL gives no right to overwrite a lock file that another host has taken over since.
  const FileEvent on_stored = is_exclusive ? FileEvent::saved : FileEvent::saved_empty;
  if (created && (is_exclusive || is_private)) created = create_stored(path, on_stored);
  if (created && is_private) created = store_mode(path, *pending_.mode | kOwnerAccess);
  if (created) return descriptor;

  apply(FileEvent::unlink);
  // The kernel then repeats the lookup, and opens the other host's file.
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

// Records what a user needs to recover the staged data after a kill.
Result<void> File::describe_changes(PathView path, FileState state) {
  if (state == FileState::appended) return contents_.mark_unsaved({Path(path), appender_.saved_bytes()});
  if (needs_upload(state)) return contents_.mark_unsaved({Path(path)});
  if (state != FileState::conflicted) contents_.mark_saved();
  return {};
}

// `stage` changes `range` of the contents, for which it may have to copy the stored file.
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
    // The new version may be the result of our own request, whose reply was lost.
    done = check_outcome(path);
    return done ? stage() : done;
  });
  if (!staged) {
    (void)describe_changes(path, state_);
    descriptors_.suspect_pages();  // they may have the rejected data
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

// A log loses nothing by an upload of the lines that it has accepted, so it gets no gap.
void File::open_gap(Range range, const Error& error) {
  const bool only_extends = unchanged_bytes_ > 0 && unchanged_bytes_ >= stored_.info().size;
  const bool rewrites = state_ == FileState::replaced || (state_ == FileState::edited && !only_extends);
  if (!rewrites || range.begin == range.end) return;
  if (gap_) range = {std::min(range.begin, gap_->range.begin), std::max(range.end, gap_->range.end)};
  gap_ = {range, error};
  update_status();
}

// A program recovers by repeating the write, or by cutting the file before it. A shorter write, such as the trailer of
// an archive, is not enough. A database rolls back in its own way, so any further change to a stored file counts.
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
  // Without the copy, reads fail with ESTALE. That is no reason to refuse a removal that may be meant to free space.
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
    pending_.mtime_ns = mtime_ns;  // the upload would overwrite it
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

// Here and below: if check_outcome() fails, the next lookup or upload repeats it.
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
  // They were not meant for another writer's file.
  if (stored_.state() == StoredFile::State::superseded) pending_ = {};
  // The time comes first, because the mode may deny access.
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
  // Only its cached pages depend on the data of an unused file, and they can be dropped. So this needs no request.
  if (!is_in_use()) {
    stored_.expect_change({.size = stored_.info().size});
    update_status();
    return {};
  }
  // An earlier write by another host must not pass for the result of our change.
  Result<void> checked = check_outcome(path);
  if (checked && !stored_.content_hash()) checked = match_version(path, tree_.stat(path));
  if (!checked || stored_.state() != StoredFile::State::current) return checked;

  Fingerprint result{.size = stored_.info().size};
  if (tree_.stores_attributes(path)) {
    result.mtime_ns = new_mtime_ns.value_or(stored_.info().mtime_ns);
  } else if (result.size <= kMaxComparedBytes) {
    // The storage chooses a new time, so only the data tells the result from another host's write.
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
  // A cached listing may lack the version, which is all that a chmod to the same mode changes.
  return match_version(path, found && found->version_hash == 0 ? tree_.stat_uncached(path) : found);
}

// Updates has_lost_path() for a request that may have come through a descriptor, and so without a lookup.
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
    // A chmod elsewhere is no reason to detach the bind mounts and watches of the file.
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
  if (cause == FlushCause::sync && state_ == FileState::edited) gap_.reset();  // a database decides what is complete
  if (gap_) return std::unexpected(refuse_incomplete(path, cause));
  if (state_ == FileState::conflicted) return fail_at(ErrorCode::stale_handle, path);
  const FileSystemTraits& traits = tree_.traits(path);
  if (needs_upload(state_)) {
    if (Result<void> uploaded = retry_until(deadline, traits, [&] { return upload(path); }); !uploaded) {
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
  return completed;
}

// The data is not kept, because the program has been told twice, and the staging disk is probably full. The exception
// is data that an earlier failure has kept already.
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
  (void)describe_changes(path, state_);  // a part of the appended data may have been saved
  const bool had_failed = has_failed();
  const Result<std::string> kept = contents_.staged()->keep();  // after an earlier failure, this syncs the newer data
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

// One attempt.
Result<void> File::upload(PathView path) {
  RAGFS_DCHECK(needs_upload(state_) && !gap_);
  RAGFS_RETURN_IF_ERROR(check_outcome(path));
  Result<void> sent = send_changes(path);

  // A descriptor may write to a file whose mode forbids it, but a local backend opens the file again.
  const uint32_t mode = stored_.info().mode;
  if (failed_with(sent, ErrorCode::permission_denied) && (mode & kOwnerAccess) != kOwnerAccess) {
    pending_.mode = pending_.mode.value_or(mode);
    if (store_mode(path, mode | kOwnerAccess)) sent = send_changes(path);
  }
  if (!has_lost_race(sent) || stored_.state() == StoredFile::State::superseded) return sent;

  // The other version may still have our data: after a touch elsewhere, or if a failed upload has arrived late.
  RAGFS_RETURN_IF_ERROR(appender_.check_outcome(path));
  RAGFS_RETURN_IF_ERROR(match_version(path, tree_.stat_uncached(path)));
  sent = send_changes(path);
  // It has changed again since it was identified, so that step must be repeated.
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
    apply(FileEvent::edit);  // a large new file is streamed, because S3 would rewrite it for each part
  }
  if (is_new) return send_whole(path, WriteFlag::create_new);
  RAGFS_ASSIGN_OR_RETURN(const std::string version, stored_.version(path));
  return send_whole(path, WriteFlag::create, version);
}

Result<void> File::send_appends(PathView path) {
  while (!appender_.is_done()) {
    // The condition of this part is the version that the previous one has produced.
    if (stored_.state() == StoredFile::State::unnamed) {
      RAGFS_RETURN_IF_ERROR(check_outcome(path));
    }
    RAGFS_RETURN_IF_ERROR(appender_.upload_part(path));
  }
  return {};
}

Result<void> File::send_whole(PathView path, WriteFlag flag, std::string_view expected_version) {
  const DataSource source = contents_.source(path, contents_.size());
  const Context ctx = call_context(source.size);
  const WriteOptions options = tree_.if_unchanged(path, expected_version);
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

  // Without a version, only the hash lets check_outcome() tell this upload from another writer's file.
  const bool has_version = written && !written->meta.version.empty();
  if (!has_version && !sent.content_hash) {
    RAGFS_ASSIGN_OR_RETURN(const uint64_t hash, hash_of(source));
    sent.content_hash = hash;
  }
  if (!written) {
    stored_.expect_upload(sent);
    return std::unexpected(std::move(written.error()));
  }
  stored_.on_written(path, written->meta, sent);
  return {};
}

}  // namespace ragfs::fuse
