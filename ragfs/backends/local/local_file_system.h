// LocalFileSystem (localfs): a directory of the host as a tree.
//
// For: the default storage of an agent context database. What it adds to the host's file system: a whole-file write is
// a temporary file and a rename, so a reader sees the old bytes or the new ones and a full disk leaves the old ones; a
// whole read is a snapshot with the meta that belongs to it; no path leads out of the root, through symlinks neither;
// an errno that means "could not ask" is never not_found.
// A whole-file write preserves the file's metadata and hard links. Where a rename cannot, the file is rewritten in
// place: localfs readers still see the old or the new bytes, but a crash can tear the file (docs/durability.md).
// Appends and writes at an offset happen in place and are not atomic for readers.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/backends/local/local_config.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/rewrite_lock.h"
#include "ragfs/backends/local/syncer.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/file_system.h"

namespace ragfs {

class LocalFileSystem final : public FileSystem {
 public:
  // `files` is the seam to the kernel, `clock` the one that stamps its changes; both must outlive the file system.
  // Errors: config; plugin when the root is missing or not a directory; not_supported on Linux older than 5.6.
  static Result<std::unique_ptr<LocalFileSystem>> open(const LocalConfig& config,
                                                       PosixFiles& files = PosixFiles::system(),
                                                       const Clock& clock = Clock::system_coarse());

  const FileSystemTraits& traits() const override { return traits_; }
  // The root directory's name on the host when it was opened, links resolved.
  const std::string& root_dir() const { return paths_.root_dir(); }

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;

  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  // Errors: also permission_denied for set-user-ID or set-group-ID on a file.
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  Result<void> sync(const Context& ctx, PathView path) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;

  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  // As `rg` searches: hidden, ignored, binary and unreadable files are left out, UTF-16 with a mark is decoded.
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  struct Looked {
    struct stat status = {};
    bool via_symlink = false;
  };
  // What a listing is for: searches need names and kinds alone, and most directories tell those by themselves.
  enum class Detail : uint8_t { all, kinds };
  FlaggedResult<std::vector<FileInfo>> list(const Context& ctx, PathView path, Detail detail);
  // A regular file that is open, and its state at that moment.
  struct OpenFile {
    OwnedFd fd;
    struct stat status = {};
    bool via_symlink = false;
  };

  LocalFileSystem(const LocalConfig& config, PosixFiles& files, const Clock& clock, LocalPaths paths,
                  FileSystemTraits traits);

  // --- local_file_system.cc: reads ---
  Result<Looked> look(TrackedCall& call, PathView path) const;
  // Errors: those of LocalPaths::open, is_a_directory, invalid_operation (a device, a socket).
  Result<OpenFile> open_file(TrackedCall& call, PathView path, int flags) const;
  // Asks for the state of the file and what it is. Errors: is_a_directory, invalid_operation, io.
  Result<void> look_at(PathView path, OpenFile& file) const;
  // Reads a small file whole, then asks for its state, which is left in `file` whatever comes of it; nothing when it is
  // not small or may have changed meanwhile. Errors: those of look_at().
  std::optional<Result<FileContent>> read_small(PathView path, OpenFile& file) const;
  // For whole reads: they are the cache's misses, and leave access times as they are, as its hits do. The kernel allows
  // that to a file's owner. Errors: as LocalPaths::open().
  Result<OpenedPath> open_unnoticed(TrackedCall& call, PathView path);
  // Bytes [offset, offset + size) or fewer at the end. Errors: io, too_large (no memory for it).
  Result<Bytes> read_range(PathView path, int fd, uint64_t offset, uint64_t size) const;
  // Returns whether `file` changed, or was being rewritten, since its status was read. Errors: io.
  Result<bool> has_changed(PathView path, const OpenFile& file) const;
  // Keeps rewrites out until the lock is destroyed, and refreshes the status. Errors: would_block, io.
  Result<std::unique_ptr<RewriteLock>> block_rewrites(const Context& ctx, PathView path, OpenFile& file) const;

  // --- local_replace.cc: whole-file writes ---
  // New contents that wait in a temporary file for commit(). `temp` is null if the write is already complete.
  struct Staged {
    PathView path;
    Target target;
    std::unique_ptr<TempFile> temp;  // declared after `target`, whose directory descriptor it uses
    bool exclusive = false;          // fail with already_exists instead of replacing a file
    WriteResult result;
  };
  using StageItem = std::function<Result<Staged>(size_t index, DirectorySyncs& directories)>;

  // May this process write over the existing `target`? Errors: is_a_directory, invalid_operation, permission_denied.
  Result<void> check_writable(PathView path, const Target& target) const;
  // Creates an empty temporary file with the target's metadata. Returns null if the target must be rewritten in place.
  Result<std::unique_ptr<TempFile>> make_temp(PathView path, const Target& target) const;
  Result<WriteResult> rewrite_in_place(TrackedCall& call, PathView path, const Target& target, std::string_view data);
  Result<Staged> stage(TrackedCall& call, PathView path, Target target, std::string_view data);
  Result<Staged> stage_write(TrackedCall& call, PathView path, std::string_view data, WriteFlag flag);
  Result<Staged> stage_copy(TrackedCall& call, PathView from, PathView to, DirectorySyncs& directories);
  Result<WriteResult> publish(TrackedCall& call, Staged& staged, DirectorySyncs& directories);
  // Syncs the temporary files, renames them in order, and syncs the directories, as far as the durability requires.
  std::vector<Result<WriteResult>> commit(TrackedCall& call, std::span<Result<Staged>> batch,
                                          DirectorySyncs& directories);
  Result<WriteResult> commit_one(TrackedCall& call, Result<Staged> staged);
  // Stages and commits `count` items in bounded batches.
  std::vector<Result<WriteResult>> commit_many(TrackedCall& call, size_t count, const StageItem& stage_item);

  // --- local_writes.cc: changes in place ---
  Durability durability_of(PathView path) const;
  // These two do nothing unless the durability of `path` is `sync`. Errors: io, full.
  Result<void> sync_change(PathView path, int fd);
  Result<void> sync_parent(PathView path, int dir_fd);
  // Sets the modification time so that the file's version changes. Returns 0 or a negated errno.
  int stamp_now(int fd) const;
  // Call before changing a file's contents in place. Clears set-ID bits and reports hard links through `call`.
  Result<void> begin_change(TrackedCall& call, PathView path, const OpenFile& file) const;
  Result<WriteResult> write_in_place(TrackedCall& call, PathView path, std::string_view data, uint64_t offset,
                                     WriteFlag flag);
  // Creates a directory with exactly `mode`, unless that is the default. Returns 0 or a negated errno.
  int make_directory(const NamedEntry& entry, uint32_t mode) const;
  // The state after a change in place, with a version that differs from the one before.
  Result<FileMeta> settle(PathView path, const OpenFile& file) const;
  // Locks the file at `path` against other compare_and_* and checks its content; nullopt when missing or different.
  struct Compared {
    Target target;
    OwnedFd fd;  // holds the lock
    ForkGuard fork_guard;
  };
  Result<std::optional<Compared>> lock_and_compare(TrackedCall& call, PathView path, std::string_view expected) const;

  // --- local_trees.cc: names and directories ---
  // Copies `size` bytes of `from` into `to`. 0, a negated errno, or -ENODATA when the source ended early.
  int copy_bytes(int from, int to, uint64_t size) const;
  // ensure_parent_dirs() and remove(), leaving the sync to the caller.
  Result<void> make_parents(TrackedCall& call, PathView path, uint32_t mode, DirectorySyncs& directories);
  Result<NamedEntry> remove_entry(TrackedCall& call, PathView path);
  // Syncs a file that is about to replace another, so that a power cut cannot leave the target empty.
  Result<void> sync_before_replacing(PathView from, const NamedEntry& entry, const struct stat& source);
  // Whether `name`, in the directory, is a temporary file that a crash left.
  bool is_left_temp(int dir_fd, const char* name) const;
  // Removes them; true when there were any. Only for mutations, which tell a cache that the directory has changed.
  bool clear_stale_temps(int dir_fd, const char* name) const;
  // Everything below a directory. Errors: those of remove_all.
  Result<void> remove_below(TrackedCall& call, PathView path);
  // The files of one directory; its directories are added to `subdirs`.
  Result<void> unlink_files(TrackedCall& call, PathView dir_path, std::vector<Path>& subdirs);
  // The entry of something that exists, links not followed, and its status. Errors: not_found naming `path`.
  Result<NamedEntry> find_name(TrackedCall& call, PathView path, struct stat& status) const;
  bool may_be_one_entry(const NamedEntry& a, const NamedEntry& b) const;
  Result<void> rename_entry(PathView from, const NamedEntry& old_entry, const struct stat& source, PathView to,
                            const NamedEntry& new_entry);

  const LocalConfig config_;
  PosixFiles& files_;
  const Clock& clock_;
  LocalPaths paths_;
  uint64_t settling_device_ = 0;  // that stamps changes by clock_; 0 = there is none
  const FileSystemTraits traits_;
  std::atomic<bool> leaves_access_times_{true};  // false: some files are another user's
  mutable TempNames temp_names_;
  LeftTemps left_temps_;
  Syncer syncer_{files_, paths_.root_fd()};
};

}  // namespace ragfs
