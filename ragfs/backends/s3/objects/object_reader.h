// ObjectReader: reads the contents and metadata of the files of an s3fs mount.
//
// A file that is not empty costs one request. A missing or empty object may be a directory, which costs a listing.
// The status 404 of a HEAD proves nothing. That listing proves the absence, or else a lookup in the same round.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/backend.h"
#include "ragfs/backends/s3/keys/path_prober.h"

namespace ragfs::s3 {

class ObjectReader {
 public:
  // The arguments must outlive this object.
  ObjectReader(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  // The metadata describes the whole object that the data is from, unless `range` has no use for it.
  // Errors: not_found, is_a_directory, stale_handle.
  Result<Bucket::Content> read(const Context& ctx, PathView path, ReadRange range) const;
  // The object of a file, with its key. Errors: not_found, is_a_directory.
  Result<ObjectMeta> head(const Context& ctx, PathView path) const;
  // As in Backend. All paths of a batch must pass KeyCodec::has_file_key().
  Result<FileStatus> stat(const Context& ctx, PathView path) const;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) const;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) const;

 private:
  // Reads the object of `path` under the first spelling that exists (key_lookup.h). Returns nullopt if none does.
  Result<std::optional<Bucket::Content>> read_object(const Context& ctx, PathView path, const ReadRange& range) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
  const KeyLookup keys_{bucket_, codec_};
  const PathProber prober_{bucket_, codec_};
};

}  // namespace ragfs::s3
