// File: a regular file's node, which all of its descriptors share. It is the state machine of file_state.h.
//
// Two verbs relate it to the storage. To *check an outcome* is to ask what has become of our own request. To *match* is
// to decide whether a stored version is this file or another writer's.
//
// Thread safety: status() may be called from any thread. The other methods need the lock of the node's path
// (resolver.h), which may be shared for read(). They receive that path, because a rename changes it.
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

// What all files of a mount use.
struct FileServices {
  ExportedTree& tree;
  const StagingArea& staging;
  MountMonitor& monitor;
};

enum class FlushCause : uint8_t {
  close,     // possibly that of a copy, after which the program goes on writing
  sync,      // a program asks for the contents as they are
  implicit,  // more may follow: a timer, a rename, RELEASE, the end of the mount, or the close of a known copy
};

enum class PathLeadsTo : uint8_t { this_file, another_or_none };

class File {
 public:
  struct Status {
    FileInfo shown;  // includes the changes
    FileState state = FileState::clean;
    FileInfo stored;
    StoredFile::State stored_state = StoredFile::State::absent;
    bool expects_change = false;   // see StoredFile
    bool may_be_mapped = false;    // see Descriptors
    uint64_t unknown_appends = 0;  // see Appender
    bool is_failing = false;       // flush() is likely to return an error

    // Whether a lookup may return this file if a stat of its path has `found` that result. If not, it may still do so
    // after match_lookup().
    bool matches(const Result<FileInfo>& found) const;
  };

  // `info` is the result of a stat, or empty before create().
  File(const FileServices& services, const std::optional<FileInfo>& info);

  Status status() const;
  const Descriptors& descriptors() const { return descriptors_; }
  // Whether flush() has work to do.
  bool has_pending_changes() const;
  // Whether the last upload has failed, so that the data is kept in the staging directory.
  bool has_failed() const { return contents_.is_kept(); }
  // Whether the contents lack the bytes of a failed write.
  bool has_gap() const { return gap_.has_value(); }
  // Whether the next upload would discard stored data that a program has truncated.
  bool replaces_stored_data() const { return state_ == FileState::replaced && stored_.info().size > 0; }
  bool is_in_use() const { return descriptors_.any() || descriptors_.has_reservations() || has_pending_changes(); }
  // Whether the path is known to lead to another writer's file, or to none.
  bool has_lost_path() const { return stored_.state() == StoredFile::State::superseded && !claims_path(state_); }

  // `flags` are those of open(2), and `thread` has called it. Errors: stale_handle if the version is gone.
  Result<Descriptor> open(PathView path, int flags, pid_t thread);
  // Opens a new file. Usually, the storage gets it with the first flush(). Errors: already_exists for O_EXCL.
  Result<Descriptor> create(PathView path, int flags, uint32_t mode);
  // Ensures that the next open() by `thread` has the data. `content` is a result of read_for_open().
  void reserve(const FileContent& content, pid_t thread);
  void suspect_pages() { descriptors_.suspect_pages(); }
  // Does not upload. Pending changes stay.
  void close(Access access);

  // Errors: stale_handle if the stored version is gone; check_outcome() may cure that.
  Result<Bytes> read(PathView path, uint64_t offset, uint64_t size) const { return contents_.read(path, offset, size); }
  Result<void> write(PathView path, uint64_t offset, std::string_view data);
  // `offset` is where the kernel expects the end. `thread` has called write(2).
  Result<void> append(PathView path, uint64_t offset, std::string_view data, pid_t thread);
  // Whether the last append may be only the first part of a write(2) that another thread than `thread` is making.
  bool may_have_partial_append(pid_t thread) const { return partial_appender_ && *partial_appender_ != thread; }
  Result<void> resize(PathView path, uint64_t size);
  // These two do nothing if the backend cannot store the value. An empty time means now.
  // They never change the file of another writer; set_mode() then fails with stale_handle.
  Result<void> set_mode(PathView path, uint32_t mode);
  Result<void> set_mtime(PathView path, std::optional<int64_t> mtime_ns);

  // Uploads the changes, and retries transient errors until `deadline`. After an error, the changes are kept on disk.
  // They also stay pending, unless the state is `conflicted`.
  // Contents that lack a failed write are not uploaded: this returns the error of that write, and gives up the changes
  // when the last writer closes the file.
  Result<void> flush(PathView path, FlushCause cause, Deadline deadline);
  // Keeps and reports the changes, as after an upload that has failed with `error`.
  void on_failed_upload(PathView path, const Error& error);
  // Gives up the changes of a closed file whose kept data the user has removed.
  void drop_if_abandoned(PathView path);

  // Call this before the stored file is removed or replaced. It copies the data that open descriptors may need.
  Result<void> preserve(PathView path);
  void on_unlinked();
  // Call this before a rename or a change of attributes, which may give the stored file a new version.
  Result<void> expect_change(PathView path, std::optional<int64_t> new_mtime_ns = {});
  // Asks the storage what has become of expected changes and failed uploads, if there are any.
  Result<void> check_outcome(PathView path);
  // For a lookup that has `found` a result that does not match.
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
  void update_status();
  bool is_in_doubt() const;
  bool awaits_replacement() const;
  Descriptor add_descriptor(int flags);
  Result<void> check_open(PathView path, int flags);
  Result<void> open_stored(PathView path, int flags);
  Result<void> create_stored(PathView path, FileEvent on_success);
  Result<void> truncate(PathView path);
  Result<void> change(PathView path, FileEvent event, Range range, const std::function<Result<void>()>& stage);
  void open_gap(Range range, const Error& error);
  void fill_gap(Range range);
  Error refuse_incomplete(PathView path, FlushCause cause);
  Result<void> describe_changes(PathView path, FileState state);
  Result<void> match_path(PathView path);
  Result<void> match_version(PathView path, const Result<FileInfo>& found);
  Result<void> upload(PathView path);
  Result<void> send_changes(PathView path);
  Result<void> send_appends(PathView path);
  Result<void> send_whole(PathView path, WriteFlag flag, std::string_view expected_version = {});
  Result<void> store_mode(PathView path, uint32_t mode);
  Result<void> store_mtime(PathView path, int64_t mtime_ns);
  Result<void> store_pending_attributes(PathView path);

  ExportedTree& tree_;
  MountMonitor& monitor_;
  FileState state_ = FileState::clean;
  uint32_t replacers_ = 0;        // open descriptors that have truncated the file since it began to claim its path
  uint64_t unchanged_bytes_ = 0;  // at the start of the contents, since the last upload
  std::optional<Gap> gap_;
  StoredFile stored_;
  FileContents contents_;
  Appender appender_;
  Descriptors descriptors_;
  PendingAttributes pending_;
  int64_t changed_at_ns_;  // the time that is shown while the stored one does not apply
  std::optional<pid_t> partial_appender_;

  mutable Mutex mutex_;
  Status status_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
