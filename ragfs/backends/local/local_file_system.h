// LocalFileSystem (localfs): a backend that stores files in a directory of the host. It is the default backend.
//
// It adds these guarantees to those of the host's file system:
// - A whole-file write fills a temporary file and renames it. Readers see the old or the new contents, and a full
//   disk leaves the old contents intact.
// - read_file() returns a consistent snapshot of the contents and the metadata.
// - No path resolves outside the root directory, even through symlinks.
// - A compare-and-swap is atomic with respect to all mutations of other localfs processes (entry_lock.h).
// - Only a small regular file counts as a path-lock file. A link with such a name is never followed.
// - A failed lookup (EIO, EMFILE, ...) is never reported as not_found.
//
// A whole-file write preserves the file's metadata and hard links. If a rename cannot preserve them, the file is
// rewritten in place. localfs readers still see the old or the new contents, but a crash can tear the file
// (docs/operations/durability.md). Appends and writes at an offset happen in place and are not atomic for readers.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/local_config.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/rewrite_lock.h"
#include "ragfs/backends/local/syncer.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/file_system.h"

namespace ragfs {

class LocalFileSystem final : public FileSystem {
 public:
  // `files` makes the system calls. `clock` must be the clock that the kernel uses for file times. Both must outlive
  // the file system.
  // Errors: config; plugin if the root is missing or not a directory.
  static Result<std::unique_ptr<LocalFileSystem>> open(const LocalConfig& config,
                                                       PosixFiles& files = PosixFiles::system(),
                                                       const Clock& clock = Clock::system_coarse());

  const FileSystemTraits& traits() const override { return traits_; }
  // The canonical host path that the root directory had when it was opened.
  const std::string& root_dir() const { return paths_.root_dir(); }
  // Calls use the directory that root().follow() found last. traits().identity stays that of the first one.
  LocalRoot& root() const { return paths_.root(); }
  // Returns whether an interrupted rename(from, to) has created `to`, so that repeating it finishes the move.
  bool is_unfinished_move(const Context& ctx, PathView from, PathView to) const;
  // Returns false if the file locks that compare-and-swap needs are known to be unavailable.
  bool supports_file_locks() const;

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;

  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  // Follows the root first, because path locks use the backend directly and begin with this call.
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  // Errors: also permission_denied for set-user-ID or set-group-ID on a file, and as check_directory_mode().
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;

  // Not atomic if rename(2) fails with EXDEV; see StepwiseMove.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  // Follows ripgrep: skips hidden, ignored, binary and unreadable files, and decodes UTF-16 that has a byte order mark.
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  // Searches need only names and kinds, which most file systems return without a stat call per entry.
  enum class ListDetail : uint8_t { all, kinds };
  FlaggedResult<std::vector<FileInfo>> list(const Context& ctx, PathView path, ListDetail detail);
  struct OpenFile {
    OwnedFd fd;
    struct stat status = {};
    bool via_symlink = false;
  };

  LocalFileSystem(const LocalConfig& config, PosixFiles& files, const Clock& clock, LocalPaths paths,
                  FileSystemTraits traits);

  // A TrackedCall holds the Context of a call and collects the ResultFlags that track_flags() adds to its result.
  // --- local_file_system.cc: reads ---
  Result<struct stat> stat_path(TrackedCall& call, PathView path) const;
  // Errors: those of LocalPaths::open, is_a_directory, invalid_operation (a device, a socket).
  Result<OpenFile> open_file(TrackedCall& call, PathView path, int flags) const;
  // Opens a path-lock file for reading. Errors: not_found, also unless may_be_lock_file(); those of open_file().
  Result<OpenFile> open_lock_file(TrackedCall& call, PathView path) const;
  // Refreshes `file.status` and checks that it is a regular file. Errors: is_a_directory, invalid_operation, io.
  Result<void> stat_open_file(PathView path, OpenFile& file) const;
  // Fast path of read_file(): one pread, then one fstat. A ctime from well before the read proves that the file did not
  // change during it (StableRead). Always refreshes `file.status`. Returns nullopt if the file is large or may have
  // changed. Errors: as stat_open_file().
  std::optional<Result<FileContent>> try_read_small(PathView path, OpenFile& file) const;
  // Opens `path` for reading without updating its access time, so that cache misses behave like cache hits. The kernel
  // allows O_NOATIME only for the file's owner; other users get a normal open. Errors: those of LocalPaths::open().
  Result<OpenedPath> open_noatime(TrackedCall& call, PathView path);
  // Reads up to `size` bytes at `offset`. Errors: io, too_large (allocation failed).
  Result<Bytes> read_range(PathView path, int fd, uint64_t offset, uint64_t size) const;
  // Returns whether `file` changed, or was being rewritten in place, since its status was read. Errors: io.
  Result<bool> has_changed(PathView path, const OpenFile& file) const;
  // Blocks in-place rewrites until the lock is destroyed, and refreshes the status. Errors: would_block, io.
  Result<std::unique_ptr<RewriteLock>> block_rewrites(const Context& ctx, PathView path, OpenFile& file) const;

  // --- local_replace.cc: whole-file writes ---
  // New contents that wait in a temporary file for commit(). `temp` is null if there is nothing to rename.
  struct Staged {
    PathView path;
    Target target;
    std::unique_ptr<TempFile> temp;  // declared after `target`, whose directory descriptor it uses
    bool exclusive = false;          // fail with already_exists instead of replacing a file
    bool compared = false;           // the caller holds the EntryLock, and the target must still be as it was
    WriteResult result;
  };
  using StageItem = std::function<Result<Staged>(size_t index, DirectorySyncs& directories)>;

  // Checks that this process may overwrite the existing `target`.
  // Errors: is_a_directory, invalid_operation, permission_denied.
  Result<void> check_writable(PathView path, const Target& target) const;
  // Creates an empty temporary file with the target's metadata. Returns null if the target must be rewritten in place.
  Result<std::unique_ptr<TempFile>> make_temp(PathView path, const Target& target) const;
  Result<WriteResult> rewrite_in_place(TrackedCall& call, PathView path, const Target& target, const DataSource& data);
  // The stage functions fill a temporary file, or at once rewrite the target in place. publish() renames that file.
  Result<Staged> stage(TrackedCall& call, PathView path, Target target, const DataSource& data, bool compared = false);
  Result<Staged> stage_write(TrackedCall& call, PathView path, const DataSource& data, WriteFlag flag);
  Result<Staged> stage_copy(TrackedCall& call, PathView from, PathView to, DirectorySyncs& directories);
  Result<WriteResult> publish(TrackedCall& call, Staged& staged, DirectorySyncs& directories);
  // Renames the temporary file under `lock`. Returns false if the target, which then exists, must be rewritten instead.
  Result<bool> rename_into_place(const Context& ctx, Staged& staged, EntryLock::Held& lock);
  // Frees the name of a lock file unless may_be_lock_file(). Returns -ENOENT if it is free, 0 if it is not, or an
  // errno.
  int clear_lock_name(const NamedEntry& entry) const;
  // Syncs the temporary files, renames them in order, and syncs the directories, as far as the durability requires.
  std::vector<Result<WriteResult>> commit(TrackedCall& call, std::span<Result<Staged>> batch,
                                          DirectorySyncs& directories);
  Result<WriteResult> commit_one(TrackedCall& call, Result<Staged> staged);
  // Stages and commits `count` items in bounded batches.
  std::vector<Result<WriteResult>> commit_many(TrackedCall& call, size_t count, const StageItem& stage_item);

  // --- local_writes.cc: changes in place ---
  // Returns the configured durability, or Durability::none for a lock file.
  Durability durability_of(PathView path) const;
  // These two do nothing unless the durability of `path` is `sync`. Errors: io, full.
  Result<void> sync_change(PathView path, int fd);
  Result<void> sync_parent(PathView path, int dir_fd);
  // Sets the modification time so that the file's version changes. Returns 0 or a negated errno.
  int set_mtime(int fd) const;
  // The same after a write. If the file system cannot set times, the time of the write stays.
  int update_mtime(int fd) const;
  // Errors: permission_denied if `mode` would lock this process out of the root, or out of a tenant's directory.
  static Result<void> check_directory_mode(const Context& ctx, PathView path, uint32_t mode, bool is_root);
  // Call before changing a file's contents in place. Clears set-ID bits and reports hard links through `call`.
  Result<void> begin_change(TrackedCall& call, PathView path, const OpenFile& file) const;
  Result<WriteResult> write_in_place(TrackedCall& call, PathView path, std::string_view data, uint64_t offset,
                                     WriteFlag flag);
  // Creates a directory with `mode`, regardless of the umask. kDefaultDirMode means "no preference": the umask or the
  // parent's default ACL then applies. Returns 0 or a negated errno.
  int make_directory(const NamedEntry& entry, uint32_t mode) const;
  // Call after changing a file in place. Ensures that its version has changed, and returns the new metadata.
  Result<FileMeta> finish_change(PathView path, const OpenFile& file) const;
  struct LockedFile {
    Target target;
    EntryLock::Held lock;  // may be null after lock_existing()
  };
  // Locks the file for a change in place. Errors: not_found, those of EntryLock::acquire().
  Result<LockedFile> lock_existing(TrackedCall& call, PathView path) const;
  // Locks the file for a compare-and-swap. Returns nullopt if it is missing or differs from `expected`.
  Result<std::optional<LockedFile>> lock_and_compare(TrackedCall& call, PathView path, std::string_view expected) const;

  // --- local_trees.cc: directory operations ---
  // ensure_parent_dirs() and remove(), leaving the sync to the caller.
  Result<void> make_parents(TrackedCall& call, PathView path, uint32_t mode, DirectorySyncs& directories);
  Result<NamedEntry> remove_entry(TrackedCall& call, PathView path);
  // Syncs a file that is about to replace another, so that a power cut cannot leave the target empty.
  Result<void> sync_before_replacing(PathView from, const NamedEntry& entry, const struct stat& source);
  // Returns whether `name` is a temporary file that a crashed process left behind.
  bool is_stale_temp(int dir_fd, const char* name) const;
  // Removes stale temporary files from the directory `name` and returns whether there were any. This changes the
  // directory's times, so only mutations may call it: they invalidate the cached times.
  bool remove_stale_temps(int dir_fd, const char* name) const;
  // Recursively removes the contents of a directory. Errors: those of remove_all().
  Result<void> remove_children(TrackedCall& call, PathView path);
  // Unlinks the files in one directory and appends its subdirectories to `subdirs`.
  Result<void> unlink_files(TrackedCall& call, PathView dir_path, std::vector<Path>& subdirs);
  // Returns the directory entry of `path` and fills `status`. Does not follow a final symlink. Errors: not_found.
  Result<NamedEntry> find_entry(TrackedCall& call, PathView path, struct stat& status) const;
  bool may_be_same_entry(const NamedEntry& a, const NamedEntry& b) const;
  // Renames an entry whose status is `source`, and syncs as far as the durability requires.
  Result<void> rename_entry(const Context& ctx, PathView from, const NamedEntry& old_entry, const struct stat& source,
                            PathView to, const NamedEntry& new_entry);

  const LocalConfig config_;
  PosixFiles& files_;
  const Clock& clock_;
  LocalPaths paths_;
  // The root's device if its file times come from clock_, otherwise 0. try_read_small() accepts only files on it.
  uint64_t local_clock_device_ = 0;
  const FileSystemTraits traits_;
  std::atomic<bool> use_noatime_{true};  // cleared when the kernel first rejects O_NOATIME
  mutable TempNames temp_names_;
  StaleTempDirectories stale_temp_dirs_;  // filled by listings; the next write there removes the stale files
  Syncer syncer_{files_, paths_.root_fd()};
};

}  // namespace ragfs
