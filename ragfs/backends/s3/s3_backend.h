// S3Backend (s3fs): stores a directory tree as objects in a bucket, in the layout of upstream RAGFS.
//
// Each file is one object. A directory exists while it contains a key or has a marker object "dir/". Parent directories
// are neither required nor created, so a write is one PUT. KeyLookup may check the path before it, and a HEAD may
// follow it (write_times.h).
//
// Whole-file writes and copies are atomic for readers; renames are not. Appends and partial writes rewrite the whole
// object, which makes s3fs a poor fit for files with frequent appends. If a name is both a non-empty object and a
// directory, listings show the directory, but reading the path returns the object.
//
// This class owns the connection and the path locks. It passes each call to the member that sends its requests.
//
// Thread-safety: all methods may be called from any thread. Mutations of the same path are serialized within this
// instance. Read-modify-write operations detect other writers with conditional requests, or else lock them out.
#pragma once

#include "ragfs/backend.h"
#include "ragfs/backends/s3/listing/directory_lister.h"
#include "ragfs/backends/s3/listing/key_pager.h"
#include "ragfs/backends/s3/objects/epoch_object.h"
#include "ragfs/backends/s3/objects/object_mover.h"
#include "ragfs/backends/s3/objects/object_remover.h"
#include "ragfs/backends/s3/objects/object_writer.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/locks/manager/object_lock_support.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs::s3 {

class S3Backend final : public Backend, private ObjectLockSupport {
 public:
  // Contacts the store only if the prefix starts with a slash (key_probe.h).
  // Errors: config (invalid settings, or no credentials found); those of these requests.
  static Result<std::unique_ptr<S3Backend>> open(const S3Config& config);

  const S3Stats& stats() const { return bucket_.endpoint().stats; }
  // For data that is addressed by key instead of by path, such as snapshots.
  const Bucket& bucket() const { return bucket_; }
  // Returns each path's object, if it has one. Takes one round, and looks for no directories or other spellings.
  std::vector<Result<std::optional<Bytes>>> read_objects(const Context& ctx, std::span<const Path> paths) const;

  Result<FileStatus> stat(const Context& ctx, PathView path) override { return reader_.stat(ctx, path); }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& range) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    return lister_.read_dir(ctx, path, options);
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override {
    return lister_.read_dirs_below(ctx, path, range);
  }

  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& condition = {}) override;
  FlaggedResult<void> set_attributes(const Context& ctx, PathView path, const AttributeChange& change) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  // Sends no request, because directories exist implicitly.
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource allowed,
                             const VersionCondition& condition = {}) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  Result<void> health(Deadline deadline) override;
  std::vector<BackendMetric> metrics() const override;

 private:
  explicit S3Backend(std::unique_ptr<Endpoint> endpoint);

  Result<std::optional<FileKind>> kind_of(const Context& ctx, PathView path) const override;
  bool enforces_removal_condition() const override;
  bool may_recreate_on_replace(const Context& ctx) const override;
  Result<void> check_right_to_remove(const Context& ctx, PathView dir) const override;
  FlaggedResult<bool> remove_known_token(const Context& ctx, PathView file, std::string_view token) override;

  // Returns `body(call)`, which runs while `requests` are locked. The result has the flags of all its S3 requests, such
  // as an unknown outcome.
  template <typename R, typename Body>
  R mutate(const Context& ctx, const std::vector<PathLockRequest>& requests, const VersionCondition& condition,
           const Body& body);
  template <typename R, typename Body>
  R mutate(const Context& ctx, const std::vector<PathLockRequest>& requests, const Body& body) {
    return mutate<R>(ctx, requests, VersionCondition(), body);
  }
  // A batch for which this is false runs one item at a time, so that only its invalid paths fail.
  bool have_file_keys(std::span<const PathView> paths) const;

  const Bucket bucket_;
  const KeyCodec codec_;
  const ObjectReader reader_{bucket_, codec_};
  const DirectoryLister lister_{bucket_, codec_};
  const ObjectWriter writer_{bucket_, codec_};
  const ObjectRemover remover_{bucket_, codec_};
  const ObjectMover mover_{bucket_, codec_};
  EpochObject epoch_{bucket_, codec_};
  KeyPager pager_{bucket_, codec_};
  PathLockTable locks_;
  const ForkGuard fork_guard_{[this] { abandon(&locks_); }};  // their holders do not exist in a child
};

}  // namespace ragfs::s3
