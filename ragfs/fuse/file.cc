#include "ragfs/fuse/file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "ragfs/base/backoff.h"
#include "ragfs/base/drop_value.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/fuse/errors.h"

namespace ragfs::fuse {
namespace {

constexpr uint32_t kFileModeBits = 01777;  // a local backend rejects set-user-ID and set-group-ID
constexpr uint32_t kOwnerAccess = S_IRUSR | S_IWUSR;
constexpr uint64_t kMaxAppendBytes = 64 << 20;  // of one call, which needs its data in memory

// Appends to whatever the storage has. Other hosts may create, extend or remove the file meanwhile.
Result<void> append_or_create(Tree& tree, const Context& ctx, PathView path, std::string_view data) {
  for (Backoff backoff(/*first_ms=*/2, /*max_ms=*/500);;) {
    Result<WriteResult> written = tree.fs().write(ctx, path, data, 0, WriteFlag::append);
    if (failed_with(written, ErrorCode::not_found))
      written = tree.fs().write(ctx, path, data, 0, WriteFlag::create_new);
    const bool lost_race =
        failed_with(written, ErrorCode::already_exists) || failed_with(written, ErrorCode::would_block);
    if (!lost_race || ctx.deadline.expired()) return drop_value(written);
    OneShotEvent().wait_until(Deadline::in_ns(backoff.next_ns()));
  }
}

// The kernel splits a write after its first page, if it covers only a part of that page and the rest is not cached.
bool may_be_split(uint64_t offset, uint64_t size) {
  const auto page_bytes = static_cast<uint64_t>(::getpagesize());
  return size < page_bytes && (offset + size) % page_bytes == 0;
}

}  // namespace

bool File::Status::matches(const Result<FileInfo>& found) const {
  if (overrides_storage) return true;
  if (is_outdated) return false;
  return stored ? found && is_same_version(*stored, *found) : is_missing(found);
}

File::File(const FileServices& services, const FileInfo& info)
    : tree_(services.tree),
      monitor_(services.monitor),
      stored_(tree_,
              {.size = info.size, .mode = info.mode, .mtime_ns = info.mtime_ns, .version_hash = info.version_hash}),
      contents_(stored_, services.staging),
      mode_(info.mode),
      mtime_ns_(info.mtime_ns) {
  update_status();
}

File::Status File::status() const {
  const MutexLock lock(mutex_);
  return status_;
}

void File::update_status() {
  const MutexLock lock(mutex_);
  status_ = {.shown = {.size = contents_.size(), .mode = mode_, .mtime_ns = mtime_ns_},
             .stored = is_stored_ ? std::optional(stored_.info()) : std::nullopt,
             .overrides_storage = change_ == Change::replace && !has_failed_,
             .is_outdated = is_outdated_ || has_failed_,
             .may_be_mapped = may_be_mapped_};
}

// --- Descriptors ---

Change File::add_descriptor(Change descriptor, int flags) {
  ++descriptors_;
  if (descriptor != Change::none) ++writers_;
  if ((flags & O_ACCMODE) == O_RDWR && !std::exchange(may_be_mapped_, true)) update_status();
  return descriptor;
}

Result<Change> File::open(PathView path, int flags, pid_t thread) {
  std::erase(reserved_for_, thread);
  if ((flags & O_TRUNC) != 0) {
    if (Result<void> emptied = resize(path, 0, Change::replace); !emptied) return std::unexpected(emptied.error());
    return add_descriptor(Change::replace, flags);
  }
  if (const Result<void> opened = contents_.is_all_staged() ? Result<void>() : stored_.open(path); !opened) {
    const bool only_appends = (flags & (O_ACCMODE | O_APPEND)) == (O_WRONLY | O_APPEND);
    if (!only_appends || opened.error().code != ErrorCode::stale_handle) return std::unexpected(opened.error());
    is_outdated_ = true;
    update_status();
  }
  return add_descriptor((flags & O_ACCMODE) == O_RDONLY ? Change::none : Change::edit, flags);
}

Result<Change> File::create(PathView path, int flags, uint32_t mode) {
  is_stored_ = false;
  is_mode_pending_ = tree_.stores_attributes(path);
  mode_ = is_mode_pending_ ? mode & kFileModeBits : kDefaultFileMode;
  const bool is_exclusive = (flags & O_EXCL) != 0;
  const bool truncates = (flags & O_TRUNC) != 0;
  Result<void> created = resize(path, 0, truncates ? Change::replace : Change::append);
  // A private file must have its mode before it has data.
  const bool is_private = (mode_ & S_IROTH) == 0;
  if (created && (is_exclusive || is_private)) {
    created = upload_whole(path, WriteFlag::create_new);
    // The kernel then repeats the lookup, and opens the other host's file.
    if (!is_exclusive && failed_with(created, ErrorCode::already_exists)) return refuse(ESTALE);
    change_ = Change::none;
    mtime_ns_ = stored_.info().mtime_ns;
  }
  if (!created) return std::unexpected(std::move(created.error()));
  const Change descriptor = add_descriptor(is_exclusive || truncates ? Change::replace : Change::edit, flags);
  if (is_private) created = store_mode(path, mode_ | kOwnerAccess);
  if (!created) return std::unexpected(std::move(created.error()));
  update_status();
  return descriptor;
}

void File::reserve(const FileContent& content, pid_t thread) {
  stored_.accept(content);
  if (std::ranges::count(reserved_for_, thread) == 0) reserved_for_.push_back(thread);
}

void File::close(PathView path, Change descriptor) {
  if (descriptor != Change::none && --writers_ == 0) {
    if (const Result<void> flushed = flush_remaining(path); !flushed) monitor_.on_failed_request(flushed.error());
  }
  if (--descriptors_ > 0) return;
  if (std::exchange(change_, Change::none) != Change::none) is_outdated_ = true;
  appended_bytes_ = 0;
  may_be_mapped_ = is_outcome_unknown_ = false;
  if (reserved_for_.empty()) contents_.discard();
  update_status();
}

// --- Changes ---

void File::on_changed(Change change) {
  change_ = std::max(change_, change);
  mtime_ns_ = Clock::system().wall_ns();
  pending_mtime_ns_.reset();
  has_failed_ = false;
  update_status();
}

Result<void> File::write(PathView path, uint64_t offset, std::string_view data, Change change, pid_t thread) {
  const bool appends = change == Change::append;
  partial_appender_ = appends && may_be_split(offset, data.size()) ? std::optional(thread) : std::nullopt;
  if ((appends ? contents_.size() : offset) + data.size() > tree_.max_file_bytes(path)) return refuse(EFBIG);
  Result<void> written = appends ? contents_.append(path, data) : contents_.write(path, offset, data);
  if (!written) {
    is_outdated_ = true;  // the kernel may have cached the data
    update_status();
    return written;
  }
  if (appends) appended_bytes_ += data.size();
  on_changed(change);
  return {};
}

Result<void> File::resize(PathView path, uint64_t size, Change change) {
  if (size > tree_.max_file_bytes(path)) return refuse(EFBIG);
  Result<void> resized = contents_.resize(path, size);
  if (resized) on_changed(change);
  return resized;
}

// --- Attributes ---

Result<void> File::set_mode(PathView path, uint32_t mode) {
  if (!tree_.stores_attributes(path)) return {};
  if (is_stored_ && !is_unlinked_) {
    if (Result<void> stored = store_mode(path, mode & kFileModeBits); !stored) return stored;
  }
  is_mode_pending_ = !is_stored_;
  mode_ = mode & kFileModeBits;
  update_status();
  return {};
}

Result<void> File::store_mode(PathView path, uint32_t mode) {
  const bool follows = can_follow(path);
  Result<void> changed = tree_.fs().chmod(call_context(), path, mode);
  if (changed && follows) follow(path);
  return changed;
}

Result<void> File::set_mtime(PathView path, std::optional<int64_t> mtime_ns) {
  const bool stores_times = tree_.stores_attributes(path);
  if (mtime_ns && !stores_times) return {};
  const int64_t time_ns = mtime_ns.value_or(Clock::system().wall_ns());
  bool follows = false;
  if (change_ != Change::none || is_unlinked_) {
    pending_mtime_ns_ = mtime_ns;  // the upload would overwrite it
  } else {
    follows = can_follow(path);
    Result<void> changed = stores_times ? tree_.fs().set_mtime(call_context(), path, time_ns)
                                        : tree_.fs().touch(call_context(contents_.size()), path);
    if (!changed) return changed;
  }
  mtime_ns_ = time_ns;
  if (follows) follow(path, time_ns);
  if (!is_open()) is_outdated_ = true;  // in S3, the version may stay the same, but the time is not ours
  update_status();
  return {};
}

Result<void> File::store_pending_attributes(PathView path) {
  // The time comes first, because the mode may deny access.
  Result<void> stored;
  if (pending_mtime_ns_) stored = set_mtime(path, std::exchange(pending_mtime_ns_, std::nullopt));
  if (!stored || !std::exchange(is_mode_pending_, false) || mode_ == stored_.info().mode) return stored;
  return store_mode(path, mode_);
}

void File::follow(PathView path, std::optional<int64_t> new_mtime_ns) {
  if (!stored_.follow(path, new_mtime_ns.value_or(stored_.info().mtime_ns))) is_outdated_ = true;
  if (change_ == Change::none && !is_outdated_) mtime_ns_ = stored_.info().mtime_ns;
  update_status();
}

// Without the copy, reads fail with ESTALE. That is no reason to refuse the removal, which may be meant to free space.
void File::preserve(PathView path) {
  if (!is_open() || stored_.is_pinned() || contents_.is_all_staged()) return;
  if (const auto copied = contents_.resize(path, contents_.size()); !copied) monitor_.on_failed_request(copied.error());
}

// --- Uploads ---

Result<void> File::flush_remaining(PathView path) { return has_failed_ ? Result<void>() : flush(path); }

Result<void> File::flush(PathView path) {
  partial_appender_.reset();
  if (is_unlinked_) return {};
  if (change_ == Change::none) return store_pending_attributes(path);
  Result<void> uploaded = upload(path);
  // A descriptor may write to a file whose mode forbids it, but a local backend opens the file again.
  const bool is_protected = is_stored_ && (mode_ & kOwnerAccess) != kOwnerAccess;
  if (failed_with(uploaded, ErrorCode::permission_denied) && is_protected && store_mode(path, mode_ | kOwnerAccess)) {
    is_mode_pending_ = true;
    uploaded = upload(path);
  }
  has_failed_ = !uploaded;
  is_outcome_unknown_ = !uploaded && (is_outcome_unknown_ || errno_of(uploaded.error()) == EIO);
  if (uploaded) {
    monitor_.on_upload();
    contents_.staged()->mark_saved();
    change_ = Change::none;
    if (!is_outdated_) mtime_ns_ = stored_.info().mtime_ns;
    if (!is_outdated_ && !is_mode_pending_) mode_ = stored_.info().mode;
  } else {
    keep_unsaved(path, uploaded.error());
  }
  update_status();
  if (!uploaded) return uploaded;
  Result<void> completed = store_pending_attributes(path);
  if (!completed) is_outdated_ = true;
  update_status();
  return completed;
}

void File::keep_unsaved(PathView path, const Error& error) {
  const std::string remedy =
      change_ == Change::append
          ? fmt::format("append the last {} bytes of the kept file{}, then remove it", appended_bytes_,
                        is_outcome_unknown_ ? ", except those that the path already has" : "")
          : "copy the kept file to the path, then remove it";
  monitor_.on_failed_upload(path, error, contents_.staged()->keep(), remedy);
}

Result<void> File::upload(PathView path) {
  if (change_ == Change::replace) return upload_whole(path, WriteFlag::create);
  // If another host was first to create the file, a part of the contents may have been appended already.
  if (!is_stored_ && (change_ == Change::edit || appended_bytes_ == contents_.size())) {
    Result<void> created = upload_whole(path, WriteFlag::create_new);
    if (!failed_with(created, ErrorCode::already_exists)) return created;
    is_outdated_ = true;
    is_mode_pending_ = false;
    if (change_ == Change::edit) return fail(ErrorCode::stale_handle, "another process has created the file");
  }
  return change_ == Change::edit ? upload_whole(path, WriteFlag::create, stored_.version()) : upload_appended(path);
}

Result<void> File::upload_whole(PathView path, WriteFlag flag, std::string_view expected_version) {
  const DataSource source{contents_.size(), [&](uint64_t offset, uint64_t size) { return read(path, offset, size); }};
  Context ctx = call_context(source.size);
  ctx.expected_version = expected_version;
  Result<WriteResult> written;
  std::optional<uint64_t> content_hash;
  if (source.size > kMaxPinnedBytes) {
    written = tree_.fs().write_from(ctx, path, source, flag);
  } else {
    const Result<Bytes> data = read(path, 0, source.size);
    if (!data) return std::unexpected(data.error());
    content_hash = hash64(data->view());
    written = tree_.fs().write(ctx, path, data->empty() ? "" : data->view(), 0, flag);  // also fills the cache
  }
  if (!written) return std::unexpected(std::move(written.error()));
  is_stored_ = true;
  appended_bytes_ = 0;
  is_outdated_ =
      !stored_.on_written(path, written->meta, content_hash) || written->meta.size != source.size || is_outdated_;
  return {};
}

Result<void> File::upload_appended(PathView path) {
  while (appended_bytes_ > 0) {
    const Result<Bytes> part = read(path, contents_.size() - appended_bytes_, kMaxAppendBytes);
    if (!part) return std::unexpected(part.error());
    if (Result<void> appended = append_part(path, part->view()); !appended) return appended;
    appended_bytes_ -= part->size();
  }
  return {};
}

// The first attempt names the stored version. If it succeeds, the kernel's pages are still right, and the node stays.
Result<void> File::append_part(PathView path, std::string_view data) {
  const Context ctx = call_context(contents_.size());
  if (is_outdated_) return append_to_any_version(ctx, path, data);
  Context conditional = ctx;
  conditional.expected_version = stored_.version();
  Result<WriteResult> written = tree_.fs().write(conditional, path, data, 0, WriteFlag::append);
  if (is_missing(written) || failed_with(written, ErrorCode::stale_handle) ||
      failed_with(written, ErrorCode::would_block)) {
    is_outdated_ = true;
    return append_to_any_version(ctx, path, data);
  }
  if (!written) return std::unexpected(std::move(written.error()));
  // The encryption layer asks for the version afterwards, so it may belong to a later write.
  if (tree_.traits(path).reads_whole) written->meta.version.clear();
  std::optional<uint64_t> content_hash;
  if (contents_.size() <= kMaxPinnedBytes) {
    if (const Result<Bytes> all = read(path, 0, kMaxPinnedBytes)) content_hash = hash64(all->view());
  }
  is_outdated_ =
      written->meta.size != stored_.info().size + data.size() || !stored_.on_written(path, written->meta, content_hash);
  return {};
}

// After an unknown outcome, only a write with the same condition is safe: at most one of the two can succeed.
Result<void> File::append_to_any_version(const Context& ctx, PathView path, std::string_view data) {
  if (!is_outcome_unknown_) return append_or_create(tree_, ctx, path, data);
  return fail(
      ErrorCode::io,
      fmt::format("{}: a failed append may have been applied, so it is not repeated; reopen the file", path.text()));
}

}  // namespace ragfs::fuse
