// File: the mount's state of one regular file. It belongs to a node (node_table.h), and all descriptors of that node
// share it. It collects the changes of programs in a local staged file, and uploads them to the storage. file_state.h
// defines its states, and docs/internals/fuse.md explains the design.
//
// The methods use these terms:
// - To *check an outcome* is to ask the storage for the result of an earlier request of this mount.
// - To *match* a stored version is to decide whether it is still this file, or the file of another writer.
// - A *gap* is a range of bytes that the contents lack, because a write to that range has failed.
// - *Kept* data remains in the staging directory after a failed upload, so that it can be retried or recovered by hand.
//
// Thread safety: status() may be called from any thread. For the other methods, the caller must hold the lock of the
// node's path (resolver.h); a shared lock is enough for read(). The methods receive the path as an argument, because a
// rename changes it.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/fuse/appender.h"
#include "ragfs/fuse/descriptors.h"
#include "ragfs/fuse/file_state.h"
#include "ragfs/fuse/mount_monitor.h"

namespace ragfs::fuse {

// The objects that all files of a mount share.
struct FileServices {
  ExportedTree& tree;
  const StagingArea& staging;
  MountMonitor& monitor;
};

// The reason for a call of File::flush().
enum class FlushCause : uint8_t {
  close,  // close(2); the program may still have a duplicate of the descriptor, and go on writing
  sync,   // fsync(2) or truncate(2); the program asks to store the contents as they are now
  // No program has declared the contents complete, so more writes may follow. Such a flush comes from a timer, a
  // rename, the kernel's RELEASE request, or the end of the mount.
  // A close(2) also uses this cause if a failed write has left the contents incomplete, and the process is known to
  // have a duplicate of the descriptor. The cause `close` would discard the incomplete contents, although the process
  // can still repeat that write.
  implicit,
};

enum class PathLeadsTo : uint8_t { this_file, another_or_none };

class File {
 public:
  struct Status {
    FileInfo shown;  // the attributes that programs see; they include the changes that are not uploaded yet
    FileState state = FileState::clean;
    FileInfo stored;
    StoredFile::State stored_state = StoredFile::State::absent;
    // This mount has not yet learned which version its own rename, change of attributes or write has given the file.
    bool expects_change = false;
    bool may_be_mapped = false;    // a descriptor has O_RDWR, so a program may write through mmap()
    uint64_t unknown_appends = 0;  // the number of appends that may or may not have been stored
    bool is_failing = false;       // flush() is likely to return an error

    // A quick test for a FUSE lookup, which sends no request: returns true if the path still leads to this file.
    // `found` is the result of a stat of the path. If this returns false, the path may still lead to this file, and
    // File::match_lookup() must decide.
    bool matches(const Result<FileInfo>& found) const;
  };

  // `info` is the result of a stat of the stored file. It is empty for a new file, for which create() must follow.
  File(const FileServices& services, const std::optional<FileInfo>& info);

  Status status() const;
  const Descriptors& descriptors() const { return descriptors_; }
  // Whether flush() has work to do.
  bool has_pending_changes() const;
  // Whether the last upload has failed, so that the data is kept in the staging directory.
  bool has_failed() const { return contents_.is_kept(); }
  // Whether the contents lack the bytes of a failed write.
  bool has_gap() const { return gap_.has_value(); }
  // Whether a program has truncated a stored file that has data, so that the next upload would discard that data.
  bool replaces_stored_data() const { return state_ == FileState::replaced && stored_.info().size > 0; }
  bool is_in_use() const { return descriptors_.any() || descriptors_.has_reservations() || has_pending_changes(); }
  // Whether this mount has only just created the file, as a program does with its temporary file.
  bool may_be_temporary() const { return !temporary_until_.expired(); }
  // Whether this mount knows that the path now leads to another writer's file, or to no file.
  bool has_lost_path() const { return stored_.state() == StoredFile::State::superseded && !claims_path(state_); }

  // Opens the existing file. `flags` are those of open(2), and `thread` is the thread that has called open(2).
  // Errors: stale_handle if the storage no longer has this file's version.
  Result<Descriptor> open(PathView path, int flags, pid_t thread);
  // Opens a new file, which usually reaches the storage only with the first flush(). With O_EXCL, or with a mode that
  // forbids others to read, an empty file is stored at once. Errors: already_exists for O_EXCL.
  Result<Descriptor> create(PathView path, int flags, uint32_t mode);
  // Holds on to `content`, a result of read_for_open(), until the next open() by `thread`. That open() then succeeds
  // even if another writer has replaced the stored file in between. This is called a reservation.
  void reserve(const FileContent& content, pid_t thread);
  void suspect_pages() { descriptors_.suspect_pages(); }
  // Call this before open(). If the kernel's pages have expired, drops them, and renews the data that other descriptors
  // hold in memory. The next pages expire at `next`.
  void expire_pages(PathView path, Deadline next);
  // Removes one descriptor. It does not upload, so pending changes stay pending.
  void close(Access access);

  // Reads the file, including the changes that are not uploaded yet.
  // Errors: stale_handle if the backend no longer has the version that this File is based on. If a request of this
  // mount has replaced that version, the read can succeed after check_outcome().
  Result<Bytes> read(PathView path, uint64_t offset, uint64_t size) const { return contents_.read(path, offset, size); }
  Result<void> write(PathView path, uint64_t offset, std::string_view data);
  // Appends `data` to the contents. `offset` is the end of the file as the kernel knows it, and only serves to detect
  // that the kernel has split one write(2) into two requests. `thread` is the thread that has called write(2).
  Result<void> append(PathView path, uint64_t offset, std::string_view data, pid_t thread);
  // The kernel may split one write(2) into two requests. Returns whether the last append may be the first part of such
  // a write, and came from a thread other than `thread`.
  bool may_have_partial_append(pid_t thread) const { return partial_appender_ && *partial_appender_ != thread; }
  Result<void> resize(PathView path, uint64_t size);
  // set_mode() and set_mtime() do nothing if the backend cannot store the value. An empty `mtime_ns` means the current
  // time. Neither changes the stored file if another writer has replaced it; set_mode() then fails with stale_handle.
  Result<void> set_mode(PathView path, uint32_t mode);
  Result<void> set_mtime(PathView path, std::optional<int64_t> mtime_ns);

  // Uploads the changes, and retries transient errors until `deadline`. If the upload fails, the changes are kept in
  // the staging directory. A later flush() tries again, unless the state has become `conflicted`.
  // If a failed write has left bytes missing (a gap), flush() uploads nothing and returns the error of that write. It
  // also discards the changes if no descriptor stays open for writing, because nothing can repeat the write then.
  Result<void> flush(PathView path, FlushCause cause, Deadline deadline);
  // Handles an upload that has failed with `error`: keeps the changes in the staging directory, and logs the failure.
  void on_failed_upload(PathView path, const Error& error);
  // Discards the changes of a failed upload if the file is closed, and the user has deleted the copy of those changes
  // that was kept in the staging directory.
  void drop_if_abandoned(PathView path);

  // Call this before the stored file is removed or replaced. It copies the stored data to the staging directory if open
  // descriptors may still need to read it.
  Result<void> preserve(PathView path);
  void on_unlinked();
  // Call this before a rename or a change of attributes, which may give the stored file a new version.
  Result<void> expect_change(PathView path, std::optional<int64_t> new_mtime_ns = {});
  // If this mount has announced a change with expect_change(), or an upload has failed with an unknown outcome, asks
  // the storage for the result. Otherwise it does nothing.
  Result<void> check_outcome(PathView path);
  // Decides whether the path still leads to this file, and may send requests to the backend for that. A FUSE lookup
  // calls it if the quick test Status::matches() has returned false for `found`, the result of the lookup's stat.
  Result<PathLeadsTo> match_lookup(PathView path, const Result<FileInfo>& found);

 private:
  // Attributes that the storage does not have yet.
  struct PendingAttributes {
    std::optional<uint32_t> mode;
    std::optional<int64_t> mtime_ns;
  };

  struct Range {
    uint64_t begin = 0;
    uint64_t end = 0;
  };
  // Bytes that the contents lack, because a write has failed.
  struct Gap {
    Range range;
    Error error;
  };

  void apply(FileEvent event);
  // Call this after every change of this object's members. It frees the data that is no longer needed, and updates the
  // copy of the state that status() returns.
  void update_status();
  // Whether the result of one of our own requests is still unknown, so that check_outcome() has work to do.
  bool is_in_doubt() const;
  // Whether a program that has truncated the file may still write the new data after the close(2) that is being
  // handled. That is assumed if the file is still empty, because a shell closes a duplicate of the descriptor before it
  // writes. It is also assumed if two open descriptors have truncated the file, because only one is closing, and if the
  // file is already in the state `emptied`.
  bool awaits_replacement() const;
  Descriptor add_descriptor(int flags);
  // Returns stale_handle for an open for writing in two cases: the file's changes can never be uploaded (the state
  // `conflicted`), or the open has O_TRUNC and the path no longer leads to this file. The second case can arise because
  // the kernel sends no lookup before an open through /dev/stdout or a bind mount.
  Result<void> check_open(PathView path, int flags);
  Result<void> open_stored(PathView path, int flags);
  Result<void> create_stored(PathView path, FileEvent on_success);
  Result<void> truncate(PathView path);
  // Makes one change to `range` of the contents by calling `stage`, and then moves the file to the state that follows
  // `event`. `stage` may first have to copy the stored file to the staging directory, so transient errors of the
  // storage are retried.
  Result<void> change(PathView path, FileEvent event, Range range, const std::function<Result<void>()>& stage);
  // Records a gap after a write to `range` has failed. A gap is a range of missing bytes, and prevents the upload. Only
  // a file in the state `replaced` or `edited` gets a gap, and an `edited` file gets none if its changes only extend
  // the stored data. A file that only grows may be a log, and uploading the lines that were accepted destroys no stored
  // data.
  void open_gap(Range range, const Error& error);
  // Shrinks or removes the gap, the range that a failed write has left missing, after a successful change of `range`. A
  // program removes the gap by repeating the failed write, or by truncating the file before the gap. A shorter write,
  // such as the trailer of an archive, is not enough. If a non-empty stored file is being edited in place, any further
  // change removes the gap, because a database rolls back in its own way and need not repeat the write.
  void fill_gap(Range range);
  // Handles a flush() of a file that lacks the bytes of a failed write, and returns the error of that write. If no
  // other descriptor is open for writing, it discards the changes. Unlike after a failed upload, it keeps no copy in
  // the staging directory, because the program has received the error, and because the staging disk is probably full.
  // If an earlier upload of the file has failed, however, the copy that was kept at that time is not removed.
  Error refuse_incomplete(PathView path, FlushCause cause);
  // Writes the note beside the staged file (staging.h) that tells the user how to recover the data if the mount is
  // killed. Removes the note if a file in `state` has no changes to recover.
  Result<void> describe_changes(PathView path, FileState state);
  // Asks the storage whether the path still leads to this file, which updates has_lost_path(). Normally the kernel's
  // lookup of the path has just tested that. But a call through an open descriptor, such as fchmod(2), needs no lookup,
  // so another writer may have replaced the file without this mount noticing.
  Result<void> match_path(PathView path);
  Result<void> match_version(PathView path, const Result<FileInfo>& found);
  // Makes one attempt to upload the changes. flush() does the retries.
  Result<void> upload(PathView path);
  Result<void> send_changes(PathView path);
  Result<void> send_appends(PathView path);
  Result<void> send_whole(PathView path, WriteFlag flag, const WriteOptions& options = {});
  // store_mode() and store_mtime() change the stored file, and then call check_outcome() to learn its new version. They
  // ignore a failure of check_outcome(), because the next lookup or upload calls it again.
  Result<void> store_mode(PathView path, uint32_t mode);
  Result<void> store_mtime(PathView path, int64_t mtime_ns);
  Result<void> store_pending_attributes(PathView path);

  static constexpr int64_t kTemporaryMs = 60'000;

  ExportedTree& tree_;
  MountMonitor& monitor_;
  FileState state_ = FileState::clean;
  // The number of descriptors that were opened with O_TRUNC and may still be open. It is reset to 0 when the file is
  // neither `replaced` nor `emptied`, that is, when no program is replacing it any longer.
  uint32_t replacers_ = 0;
  // The number of bytes at the start of the contents that have not changed since the last upload.
  uint64_t unchanged_bytes_ = 0;
  std::optional<Gap> gap_;
  StoredFile stored_;
  FileContents contents_;
  Appender appender_;
  Descriptors descriptors_;
  Deadline pages_expiry_;
  Deadline temporary_until_ = Deadline::at_ns(0);
  PendingAttributes pending_;
  // The modification time that programs see. It differs from the stored time while the contents differ from the
  // storage.
  int64_t changed_at_ns_;
  std::optional<pid_t> partial_appender_;

  mutable Mutex mutex_;
  Status status_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
