// ObjectWriter: writes the files and directory markers of an s3fs mount.
//
// Writers in other processes are detected with a condition on the request: If-None-Match to create a file, If-Match to
// replace the version that was read. Some stores reject or silently ignore conditions (condition_probe.h).
// Thread-safety: may be called from any thread. The caller holds the locks of the paths (s3_backend.h).
#pragma once

#include "ragfs/backends/s3/objects/created_objects.h"
#include "ragfs/backends/s3/objects/object_reader.h"

namespace ragfs::s3 {

// Limits the writes that hold the whole object in memory, such as appends.
inline constexpr uint64_t kMaxRewriteBytes = uint64_t{1} << 30;

class ObjectWriter {
 public:
  // The arguments must outlive this object.
  ObjectWriter(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  // Writes a whole file: the `data` or `source` of `put`.
  Result<WriteResult> write_whole(TrackedCall& call, PathView path, Bucket::Put put, WriteFlag flag,
                                  const WriteOptions& options) const;
  // As in FileSystem. All paths of a batch must pass KeyCodec::has_file_key().
  Result<WriteResult> write(TrackedCall& call, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options) const;
  std::vector<Result<WriteResult>> write_many(TrackedCall& call, std::span<const WriteItem> items) const;
  Result<bool> compare_and_write(TrackedCall& call, PathView path, std::string_view expected,
                                 std::string_view replacement) const;
  Result<void> truncate(TrackedCall& call, PathView path, uint64_t size) const;
  Result<void> touch(TrackedCall& call, PathView path) const;
  Result<void> mkdir(TrackedCall& call, PathView path, CreationHints hints) const;

 private:
  // The cases of write_whole(): WriteFlag::create_new, a write with call.condition, a write to an exclusive mount, and
  // any other write.
  Result<WriteResult> put_new(TrackedCall& call, PathView path, Bucket::Put put, CreationHints hints) const;
  Result<WriteResult> put_over_expected_version(TrackedCall& call, PathView path, const Bucket::Put& put,
                                                const CachedTarget& cached) const;
  // Gives the PUT a condition on the present ETag or absence, only so that a late copy of the request fails.
  // Precondition::failed means that the write must be repeated without `options`.
  Bucket::PutResult put_over_known_state(TrackedCall& call, PathView path, Bucket::Put put, WriteFlag flag,
                                         const WriteOptions& options) const;
  Result<WriteResult> send_put(TrackedCall& call, PathView path, const Bucket::Put& put) const;
  // Whether put_over_known_state() applies. The first call may probe the store.
  bool can_put_over_known_state(const TrackedCall& call, const Bucket::Put& put, const CachedTarget& cached) const;
  // Runs the checks before a write, and returns the ETag that `key` is believed to have, or "" if it is missing.
  Result<std::string> check_and_find_etag(const Context& ctx, PathView path, const std::string& key, WriteFlag flag,
                                          const WriteOptions& options) const;

  // Creates a directory in one round trip, if the hints and the store allow that.
  Result<Bucket::MarkerPut> try_mkdir_without_probe(TrackedCall& call, PathView path, CreationHints hints) const;

  // Read-modify-write: replaces the content with the result of `change`. Retries if another writer intervened.
  using Change = std::function<Result<std::string>(std::string_view)>;
  Result<WriteResult> rewrite(TrackedCall& call, PathView path, const Change& change) const;
  PutOptions put_options(PathView path) const;
  // Precedes a create_new write. If the store may ignore If-None-Match, excludes other writers and looks it up.
  // Errors: already_exists; permission_denied if the lookup is denied and the store does not enforce the condition.
  Result<void> check_absent(const Context& ctx, PathView path, const Bucket::Put& put) const;
  // Replaces the object of `path`, unless it has changed since it had the metadata `old`.
  Bucket::PutResult put_if_unchanged(TrackedCall& call, PathView path, std::string_view data,
                                     const ObjectMeta& old) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
  const KeyLookup keys_{bucket_, codec_};
  const PathProber prober_{bucket_, codec_};
  const ObjectReader reader_{bucket_, codec_};
  mutable CreatedObjects created_;
};

}  // namespace ragfs::s3
