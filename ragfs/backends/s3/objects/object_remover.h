// ObjectRemover: removes the files and directories of an s3fs mount, with their markers and other spellings.
//
// Thread-safety: may be called from any thread. The caller holds the locks of the paths (s3_backend.h).
#pragma once

#include "ragfs/backends/s3/objects/object_reader.h"

namespace ragfs::s3 {

class ObjectRemover {
 public:
  // The arguments must outlive this object.
  ObjectRemover(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  // As in FileSystem.
  Result<void> remove(TrackedCall& call, PathView path) const;
  Result<void> remove_all(TrackedCall& call, PathView path) const;
  Result<bool> compare_and_remove(TrackedCall& call, PathView path, std::string_view expected) const;

 private:
  const Bucket& bucket_;
  const KeyCodec& codec_;
  const PathProber prober_{bucket_, codec_};
  const ObjectReader reader_{bucket_, codec_};
};

}  // namespace ragfs::s3
