// S3FileSystem (s3fs): stores a directory tree as objects in a bucket, in the layout of upstream RAGFS.
//
// Each file is one object. A directory exists while it contains a key or has a marker object "dir/". Parent directories
// are neither required nor created, so a write is one PUT. KeyLookup may check the path before it, and a HEAD may
// follow it (S3Config::confirm_writes).
//
// Whole-file writes, copies and replaces are atomic for readers. A rename copies all objects, verifies the copies and
// then deletes the source, so a failure loses no data, and a repeated rename finishes the work. Appends and partial
// writes rewrite the whole object, which makes s3fs a poor fit for files with frequent appends. If a name is both a
// non-empty object and a directory, listings show the directory, but reading the path returns the object.
//
// Thread-safety: all methods may be called from any thread. Mutations of the same path are serialized within this
// instance. Read-modify-write operations detect other writers with conditional requests, or else lock them out.
// Mutations pass a TrackedCall to their helpers: the Context, plus a flag that a request with an unknown outcome sets.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backends/s3/bucket.h"
#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/backends/s3/key_lookup.h"
#include "ragfs/backends/s3/s3_config.h"
#include "ragfs/coordination/epoch_store.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/key_lister.h"
#include "ragfs/fs/walk.h"
#include "ragfs/locks/path_lock_table.h"

namespace ragfs::s3 {

class KeyTree;
class ListingBuilder;

class S3FileSystem final : public FileSystem, public EpochStore, public KeyLister {
 public:
  // Does not contact the store. Errors: config (invalid settings, or no credentials found).
  static Result<std::unique_ptr<S3FileSystem>> open(const S3Config& config);

  const FileSystemTraits& traits() const override { return traits_; }
  // Non-fatal problems to show to the operator, one sentence each.
  std::vector<std::string> warnings() const;
  // Whether the store enforces conditional writes, which lock files need. The first call writes a temporary object.
  // Errors: those of a write.
  Result<bool> supports_conditional_writes(const Context& ctx) const;
  // Whether rename(from, to) would finish an interrupted move of a directory.
  Result<bool> is_unfinished_move(const Context& ctx, PathView from, PathView to) const;
  const S3Stats& stats() const { return bucket_.endpoint().stats; }
  // For data that is addressed by key instead of by path, such as snapshots.
  const Bucket& bucket() const { return bucket_; }

  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  // Sends no request, because directories exist implicitly.
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;

  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override;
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

  bool has_epoch_record() const override { return true; }
  Result<StoredEpoch> read_epoch(Deadline deadline) override;
  Result<bool> swap_epoch(std::string_view version, std::string_view bytes, Deadline deadline) override;
  std::string find_enclosing_tree(Deadline deadline) override;

  Result<std::string> key_of(PathView path) const override;
  Result<KeyPage> list_keys(const Context& ctx, const std::string& after) override;

 private:
  // Whether a path is an object, a directory, both or neither.
  struct PathState {
    std::optional<ObjectMeta> object;
    bool marker = false;                        // the object "path/" exists
    bool has_children = false;                  // other keys start with "path/"
    bool has_reserved = false;                  // one of those is an internal object of s3fs (kReservedPrefix)
    bool is_unlisted = false;                   // the object exists, but "path/" may not be listed
    std::vector<std::string> literal_prefixes;  // see KeyLookup; the flags above include their keys
    // Sets `marker`, `has_children` and `has_reserved` from the first objects of a listing of `directory_key`.
    void add(const std::string& directory_key, const std::vector<ListedObject>& first_objects);
    // Some programs mark a directory with an empty object of the same name.
    bool is_dir() const { return (marker || has_children) && (!object || object->size == 0); }
    bool is_file() const { return object && !is_dir(); }
    bool is_absent() const { return !object && !marker && !has_children; }
  };

  S3FileSystem(const S3Config& config, std::unique_ptr<CredentialSource> credentials, HttpLimits limits);

  std::string epoch_key() const { return codec_.base() + std::string(kEpochRecordName); }
  // Fails if any path is the root or has no valid key.
  Result<std::vector<std::string>> file_keys(std::span<const PathView> paths) const;
  Result<PathState> probe(const Context& ctx, PathView path) const;
  // Like probe(), for the target of a copy. A write needs no permission to read or list, so the path counts as absent
  // if the probe is denied.
  Result<PathState> probe_target(const Context& ctx, PathView path) const;
  // Like probe(), for the target of a move of the file `source`. A target that may not be read is an error.
  Result<PathState> probe_move_target(const Context& ctx, PathView path, const PathState& source) const;
  // Like probe(), but checks only the directory's marker and children.
  Result<PathState> probe_directory(const Context& ctx, PathView path) const;
  // Completes a probe of the escaped keys with the other spellings of the directory `path`.
  Result<PathState> with_literal_prefixes(const Context& ctx, PathView path, PathState state) const;
  // Adds the keys in `prefix` to `entries`. Returns whether there are any.
  Result<bool> list_prefix(const Context& ctx, const std::string& prefix, ListingBuilder& entries) const;
  // The objects at and below `path`, other than those of its escaped key.
  Result<std::vector<ListedObject>> literal_subtree(const Context& ctx, PathView path) const;
  // Reads a byte range; `size == 0` reads to the end. Errors: not_found, is_a_directory.
  Result<Bucket::Content> fetch(const Context& ctx, PathView path, uint64_t offset, uint64_t size) const;
  // For a missing or empty object: succeeds only if the path is an empty file. Errors: not_found, is_a_directory;
  // permission_denied if the object is missing and the path may not be listed.
  Result<void> check_not_directory(const Context& ctx, PathView path, bool object_exists) const;

  // Converts a directory key relative to `root` into a path. Returns nullopt if no path maps to it.
  std::optional<Path> path_below(PathView root, std::string_view relative_key) const;
  // Adds up to `max_requests` pages of each prefix of `root` to `tree`.
  Result<void> load_tree(const Context& ctx, PathView root, size_t max_requests, KeyTree& tree) const;
  // Serves the listings of a walk from one recursive listing of `root`, which is stored in `tree` on first use. A
  // directory that `tree` lacks is listed separately. The arguments must outlive the result.
  DirectorySource flat_source(const Context& ctx, PathView root, std::optional<KeyTree>& tree);

  Result<PathLockTable::Held> lock(const Context& ctx, const std::vector<PathLockRequest>& requests);
  // Writes a whole file: the `data` or `source` of `put`.
  Result<WriteResult> write_whole(TrackedCall& call, PathView path, Bucket::Put put, WriteFlag flag);
  // Read-modify-write: replaces the content with the result of `change`. Retries if another writer intervened.
  using Change = std::function<Result<std::string>(std::string_view)>;
  Result<WriteResult> rewrite(TrackedCall& call, PathView path, const Change& change);
  PutOptions put_options(PathView path) const;
  // Precedes a create_new write. If the store may ignore If-None-Match, excludes other writers and sends a HEAD.
  // Errors: already_exists; permission_denied if the HEAD is denied and the store does not enforce the condition.
  Result<void> check_absent(const Context& ctx, PathView path, const Bucket::Put& put) const;
  // Replaces the object of `path`, unless it has changed since it had the metadata `old`.
  Bucket::PutResult put_if_unchanged(TrackedCall& call, PathView path, std::string_view data,
                                     const ObjectMeta& old) const;
  // The caller holds the locks of both paths.
  Result<WriteResult> copy_locked(TrackedCall& call, PathView from, PathView to) const;
  Result<WriteResult> copy_object(TrackedCall& call, PathView to, const ObjectMeta& source) const;
  // The caller has checked that the target is not a directory.
  Result<void> move_file(TrackedCall& call, PathView from, PathView to, const ObjectMeta& source) const;
  // `resume`: finish an interrupted move. Otherwise the caller has checked that the target is missing or empty.
  Result<void> move_directory(TrackedCall& call, PathView from, PathView to, const PathState& source,
                              const PathState& target, bool resume) const;

  const Bucket bucket_;
  const KeyCodec codec_;
  const KeyLookup keys_{bucket_, codec_};
  FileSystemTraits traits_;
  PathLockTable locks_;
};

}  // namespace ragfs::s3
