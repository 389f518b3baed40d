// ObjectRemover: removes the files and directories of an s3fs mount, with their markers and other spellings.
//
// Thread-safety: may be called from any thread. The caller holds the locks of the paths (s3_backend.h).
#pragma once

#include "ragfs/backends/s3/objects/object_reader.h"

namespace ragfs::s3 {

class ObjectRemover {
 public:
  // What the caller of compare_and_remove() knows about a lock file.
  enum class Content : uint8_t { unknown, known_to_match };

  // The arguments must outlive this object.
  ObjectRemover(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  // As in FileSystem.
  Result<void> remove(TrackedCall& call, PathView path) const;
  Result<void> remove_all(TrackedCall& call, PathView path) const;
  // As in Backend. Removes the paths that one listing shows to be files.
  std::vector<FlaggedResult<void>> remove_many(TrackedCall& call, std::span<const PathView> paths) const;
  // May also return true for a lock file that was already missing.
  Result<bool> compare_and_remove(TrackedCall& call, PathView path, std::string_view expected, Content content) const;

 private:
  using Objects = std::vector<ListedObject>;

  // The ETag of the lock file `path` if it contains `token`; "" if the DELETE needs a GET before it.
  std::string etag_of_token(PathView path, std::string_view token, Content content) const;

  // The objects of an empty directory in all its spellings: its markers, and internal objects (kReservedPrefix) such
  // as those left by an interrupted move, which listings do not show. Errors: directory_not_empty.
  Result<Objects> empty_directory(const Context& ctx, PathView path, const PathState& state) const;

  // The objects at and below `path`, in all spellings. Errors: not_found, except for the root.
  Result<Objects> subtree(const Context& ctx, PathView path) const;
  // The objects below `directory_key`, and the object `file_key` if it exists.
  Result<Objects> list_with_file(const Context& ctx, const std::string& directory_key,
                                 const std::string& file_key) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
  const PathProber prober_{bucket_, codec_};
  const ObjectReader reader_{bucket_, codec_};
};

}  // namespace ragfs::s3
