// S3FileSystem (s3fs): a tree kept as objects of a bucket, in the layout of the original.
//
// A file is the object of its path; a directory exists while a key lies below it, or while its marker "dir/" does.
// Parents need not exist and are not made: a write is one PUT (and a HEAD, see S3Config::confirm_writes). A whole-file
// write, a copy and a replace are atomic for readers; a rename copies everything, looks whether it is there, then
// deletes: what fails on the way leaves the source whole. Other changes in place read the object and write it whole.
// Where one key is an object with bytes and also a directory, listings show the directory, and the path of the object
// still reads as a file. Not for: files that are appended to often.
//
// Thread-safety: all methods may be called from any thread. Mutations of one path by this process exclude each other;
// other writers are met with conditional writes where an operation reads first.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "ragfs/backends/s3/bucket.h"
#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/file_system.h"
#include "ragfs/locks/path_lock_table.h"
#include "ragfs/fs/walk.h"

namespace ragfs::s3 {

class KeyTree;

class S3FileSystem final : public FileSystem {
 public:
  // Asks nothing of the store yet. Errors: config (also: no credentials anywhere).
  static Result<std::unique_ptr<S3FileSystem>> open(const S3Config& config);

  const FileSystemTraits& traits() const override { return traits_; }
  // What an operator should know although it works, a sentence each.
  std::vector<std::string> warnings() const;
  const S3Stats& stats() const { return bucket_.endpoint().stats; }

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  // Succeeds and asks nothing: directories are there once something is in them.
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
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  bool proves_content(std::string_view version, std::string_view data) const override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;

  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;

  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

 private:
  // What stands at a path: an object, a directory, both or neither.
  struct Found {
    std::optional<ObjectMeta> object;
    bool marker = false;    // of the directory
    bool occupied = false;  // something else lies in it
    // An empty object beside a directory is how some programs mark one.
    bool is_dir() const { return (marker || occupied) && (!object || object->size == 0); }
    bool is_file() const { return object && !is_dir(); }
    bool is_nothing() const { return !object && !marker && !occupied; }
  };

  S3FileSystem(const S3Config& config, std::unique_ptr<CredentialSource> credentials);

  // Errors: those of the first path that has none.
  Result<std::vector<std::string>> file_keys(std::span<const PathView> paths) const;
  Result<Found> look(const Context& ctx, PathView path) const;
  // Whether something lies at or below the directory's key.
  Result<Found> look_below(const Context& ctx, PathView path) const;
  // A part of the file, or all of it with size 0. Errors: not_found, is_a_directory.
  Result<Bucket::Content> fetch(const Context& ctx, PathView path, uint64_t offset, uint64_t size) const;
  // For a key without an object or with an empty one. Errors: not_found, is_a_directory.
  Result<void> check_not_directory(const Context& ctx, PathView path, bool object_there) const;
  Result<FileInfo> info_of(const Context& ctx, PathView path, const Result<std::optional<ObjectMeta>>& meta) const;
  // All objects whose keys begin with `prefix`.
  Result<std::vector<ListedObject>> objects_below(const Context& ctx, const std::string& prefix) const;
  // Files first: stores that keep objects as files delete a marker only from an empty directory. `only_unchanged`:
  // files that have another ETag by then stay, which is an error.
  Result<void> remove_objects(TrackedCall& call, const std::vector<ListedObject>& objects, bool only_unchanged) const;
  using Etags = std::unordered_map<std::string, std::string>;  // by key
  // Of what is below `prefix` now, the objects in `known` as they are there: what others wrote since stays. Errors: io,
  // naming one of `known` that was written.
  Result<void> remove_known(TrackedCall& call, const std::string& prefix, const Etags& known) const;

  std::optional<Path> path_below(PathView root, std::string_view below) const;
  DirectorySource flat_source(const Context& ctx, PathView root, std::optional<KeyTree>& tree);

  Result<PathLockTable::Held> lock(const Context& ctx, const std::vector<PathLockRequest>& requests);
  // Reads the file, writes what `change` makes of it, and begins again when somebody else wrote meanwhile.
  using Change = std::function<Result<std::string>(std::string_view)>;
  Result<WriteResult> rewrite(TrackedCall& call, PathView path, const Change& change);
  PutOptions put_options(PathView path) const;
  // Source and target are locked.
  Result<WriteResult> copy_locked(TrackedCall& call, PathView from, PathView to) const;
  Result<WriteResult> copy_object(TrackedCall& call, PathView from, PathView to, const ObjectMeta& source) const;
  // The target has been checked.
  Result<void> move_file(TrackedCall& call, PathView from, PathView to, const ObjectMeta& source) const;
  // `made`: what it left at the target, also when it fails.
  Result<void> copy_all(TrackedCall& call, const std::vector<Bucket::Copy>& copies,
                        const std::vector<Bucket::Put>& markers, const std::string& to_key, Etags& made) const;
  // Both were looked at: the target is an empty directory or nothing.
  Result<void> move_directory(TrackedCall& call, PathView from, PathView to, const Found& source,
                              const Found& target) const;

  const Bucket bucket_;
  const KeyCodec codec_;
  FileSystemTraits traits_;
  PathLockTable locks_;
};

}  // namespace ragfs::s3
