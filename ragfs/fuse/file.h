// File: the state of a regular file's node, which all of its descriptors share. It decides what to upload, and when.
//
// Thread safety: status() may be called from any thread. The other methods need the lock of the node's path
// (resolver.h), which may be shared for read(). They receive that path, because a rename changes it.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/fuse/file_contents.h"
#include "ragfs/fuse/mount_monitor.h"

namespace ragfs::fuse {

// What all files of a mount use.
struct FileServices {
  Tree& tree;
  const StagingArea& staging;
  MountMonitor& monitor;
};

// The difference between a file and its stored version. Of several changes, the later enumerator counts.
enum class Change : uint8_t {
  none,
  append,   // add to whatever is stored, or create the file
  edit,     // replace the stored version, but no other
  replace,  // replace whatever is stored
};

class File {
 public:
  struct Status {
    FileInfo shown;                  // includes the changes
    std::optional<FileInfo> stored;  // empty until a new file is uploaded
    bool overrides_storage = false;  // its upload will replace whatever the storage has
    bool is_outdated = false;        // its data may differ from `stored` in other ways than by pending changes
    bool may_be_mapped = false;      // for writing, so the kernel may have changes that it has not sent

    // Whether a lookup may return this file if a stat of its path has `found` that result.
    bool matches(const Result<FileInfo>& found) const;
  };

  // `info` is the result of a stat, or empty before create().
  File(const FileServices& services, const FileInfo& info);

  Status status() const;
  bool is_open() const { return descriptors_ > 0; }

  // A descriptor is described by the Change that its writes make, which is `none` for a reader.

  // `flags` are those of open(2), and `thread` has called it. Errors: stale_handle if the version is gone.
  Result<Change> open(PathView path, int flags, pid_t thread);
  // Opens a new file. Usually, the storage gets it with the first flush(). Errors: already_exists for O_EXCL.
  Result<Change> create(PathView path, int flags, uint32_t mode);
  // Ensures that the next open() by `thread` has the data. `content` is a result of read_for_open().
  void reserve(const FileContent& content, pid_t thread);
  // The last writer calls flush_remaining().
  void close(PathView path, Change descriptor);

  Result<Bytes> read(PathView path, uint64_t offset, uint64_t size) const { return contents_.read(path, offset, size); }
  // An append goes to the end, whatever the `offset`. `thread` has called write(2).
  Result<void> write(PathView path, uint64_t offset, std::string_view data, Change change, pid_t thread);
  // Whether the last append may be only the first part of a write(2) that another thread than `thread` is making.
  bool may_have_partial_append(pid_t thread) const { return partial_appender_ && *partial_appender_ != thread; }
  Result<void> resize(PathView path, uint64_t size, Change change);
  // These two do nothing if the backend cannot store the value. An empty time means now.
  Result<void> set_mode(PathView path, uint32_t mode);
  Result<void> set_mtime(PathView path, std::optional<int64_t> mtime_ns);

  // Uploads the changes. After an error they are kept on disk, and the next call tries again, unless that
  // could append the same data twice.
  Result<void> flush(PathView path);
  // Like flush(), but does not repeat an upload whose failure has been reported. The application may have reacted to
  // it with another write, which the repetition would undo.
  Result<void> flush_remaining(PathView path);

  // Call this before the stored file is removed or replaced. It copies the data that open descriptors may need.
  void preserve(PathView path);
  void on_unlinked() { is_unlinked_ = true; }
  // A rename or a change of attributes gives the stored file a new version. If can_follow() was true before, follow()
  // makes the open descriptors use that version.
  bool can_follow(PathView path) { return is_open() && is_stored_ && stored_.can_follow(path); }
  void follow(PathView path, std::optional<int64_t> new_mtime_ns = {});

 private:
  void on_changed(Change change);
  void update_status();
  Change add_descriptor(Change descriptor, int flags);
  Result<void> upload(PathView path);
  Result<void> upload_whole(PathView path, WriteFlag flag, std::string_view expected_version = {});
  Result<void> upload_appended(PathView path);
  Result<void> append_part(PathView path, std::string_view data);
  Result<void> append_to_any_version(const Context& ctx, PathView path, std::string_view data);
  void keep_unsaved(PathView path, const Error& error);
  Result<void> store_mode(PathView path, uint32_t mode);
  Result<void> store_pending_attributes(PathView path);

  Tree& tree_;
  MountMonitor& monitor_;
  StoredFile stored_;
  FileContents contents_;
  uint32_t mode_;
  int64_t mtime_ns_;

  uint32_t descriptors_ = 0;
  uint32_t writers_ = 0;
  std::vector<pid_t> reserved_for_;
  bool is_stored_ = true;
  bool is_unlinked_ = false;
  bool is_outdated_ = false;
  bool may_be_mapped_ = false;

  Change change_ = Change::none;
  uint64_t appended_bytes_ = 0;  // at the end of the contents, and not yet uploaded
  std::optional<pid_t> partial_appender_;
  bool is_mode_pending_ = false;
  std::optional<int64_t> pending_mtime_ns_;
  bool has_failed_ = false;          // an upload has failed, and nothing has changed since
  bool is_outcome_unknown_ = false;  // the storage may have applied a failed upload, or may still do so

  mutable Mutex mutex_;
  Status status_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs::fuse
