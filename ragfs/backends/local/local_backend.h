// LocalBackend (localfs): a backend that stores files in a directory of the host. It is the default backend.
//
// It adds these guarantees to those of the host's file system:
// - A whole-file write fills a temporary file and renames it. Readers see the old or the new contents, and a full
//   disk leaves the old contents intact.
// - read() returns a consistent snapshot of the contents and the metadata, unless ReadRange::data_only is set.
// - No path resolves outside the root directory, even through symlinks.
// - A compare-and-swap is atomic with respect to all mutations of other localfs processes (entry_lock.h).
// - Only a small regular file counts as a path-lock file. A link with such a name is never followed.
// - A failed lookup (EIO, EMFILE, ...) is never reported as not_found.
//
// A whole-file write preserves the file's metadata and hard links. If a rename cannot preserve them, the file is
// rewritten in place. localfs readers still see the old or the new contents, but a crash can tear the file
// (docs/guides/local-storage.md). Appends and writes at an offset happen in place and are not atomic for readers.
// docs/guides/local-storage.md says how these guarantees are kept on NFS, SMB and FUSE, and where they end.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/backend.h"
#include "ragfs/backends/local/directory_editor.h"
#include "ragfs/backends/local/file_replacer.h"
#include "ragfs/backends/local/in_place_writer.h"
#include "ragfs/backends/local/local_config.h"
#include "ragfs/backends/local/local_reader.h"
#include "ragfs/backends/local/non_local_reader.h"

namespace ragfs {

class LocalBackend final : public Backend {
 public:
  // `files` makes the system calls. `clock` must be the clock that the kernel uses for file times. Both must outlive
  // the backend.
  // Errors: config; plugin if the root is missing or not a directory.
  static Result<std::unique_ptr<LocalBackend>> open(const LocalConfig& config, PosixFiles& files = PosixFiles::system(),
                                                    const Clock& clock = Clock::system_coarse());

  // The canonical host path that the root directory had when it was opened. Calls use the directory that
  // services().local_root->follow() found last. traits().identity stays that of the first one.
  const std::string& root_dir() const { return paths_.root_dir(); }

  Result<FileStatus> stat(const Context& ctx, PathView path) override;
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  // Follows the root first, because path locks use the backend directly and begin with this call.
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;

  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition = {}) override;
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  Result<void> sync(const Context& ctx, PathView path) override;

  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;

  Result<void> health(Deadline deadline) override;

 private:
  LocalBackend(const LocalConfig& config, const Clock& clock, LocalPaths paths, std::string identity);
  // Errors: config if the file locks that compare-and-swap needs are known to be unavailable.
  Result<void> check_file_locks();
  // A copy by read() and write_from(), for non-local file systems.
  Result<WriteResult> copy_through_memory(const Context& ctx, PathView from, PathView to);
  bool is_local() const { return paths_.root().is_local(); }

  const LocalPaths paths_;
  Syncer syncer_;
  TempNames temp_names_;
  TempCleaner temp_cleaner_;
  DeferredCloser closer_;
  LocalReader reader_;
  NonLocalReader non_local_reader_;
  RenameProbe rename_probe_{paths_.files(), temp_names_};
  InPlaceWriter in_place_{paths_, syncer_};
  DirectoryEditor editor_{paths_, syncer_, temp_names_, temp_cleaner_, rename_probe_, closer_};
  FileReplacer replacer_{paths_,    syncer_, temp_names_, temp_cleaner_, rename_probe_,
                         in_place_, reader_, editor_,     closer_};
};

}  // namespace ragfs
