// ObjectMover: copies and renames in an s3fs mount.
//
// S3 has no rename operation, so a rename copies the objects on the server, and only then deletes the source. For a
// file, the store's reply confirms the copy. For a directory, DirectoryMove also verifies the copies with a listing.
// A failure loses no data, and a repeated rename finishes the work.
// Thread-safety: may be called from any thread. The caller holds the locks of the paths (s3_backend.h).
#pragma once

#include "ragfs/backends/s3/objects/object_reader.h"

namespace ragfs::s3 {

class ObjectMover {
 public:
  // The arguments must outlive this object.
  ObjectMover(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  Result<WriteResult> copy(TrackedCall& call, const CopyItem& item) const;
  // The items must be independent, and all their paths must pass KeyCodec::has_file_key().
  std::vector<Result<WriteResult>> copy_many(TrackedCall& call, std::span<const CopyItem> items) const;
  Result<void> rename(TrackedCall& call, PathView from, PathView to, RenameSource allowed) const;
  // Whether rename(from, to) would finish an interrupted move of a directory. Needs no lock.
  Result<bool> is_unfinished_move(const Context& ctx, PathView from, PathView to) const;

 private:
  Result<WriteResult> copy_object(TrackedCall& call, PathView to, const ObjectMeta& source, KeyLookup::NewEntry entry,
                                  CreationHints hints = {}) const;
  // The cases of rename(). They check the target, and then call move_file() or move_directory().
  Result<void> rename_file(TrackedCall& call, PathView from, PathView to, const PathState& source) const;
  Result<void> rename_directory(TrackedCall& call, PathView from, PathView to, const PathState& source) const;
  // The caller has checked that the target is not a directory.
  Result<void> move_file(TrackedCall& call, PathView from, PathView to, const ObjectMeta& source) const;
  // Finishes an interrupted move if `unfinished` is set, which is the result of unfinished_target(). Otherwise the
  // caller has checked that the target is missing or empty.
  Result<void> move_directory(TrackedCall& call, PathView from, PathView to, const PathState& source,
                              const PathState& target, const std::optional<std::string>& unfinished) const;
  // The spelling of the directory `to` that an interrupted move from `from` has used, if there is such a move.
  Result<std::optional<std::string>> unfinished_target(const Context& ctx, PathView from, PathView to) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
  const KeyLookup keys_{bucket_, codec_};
  const PathProber prober_{bucket_, codec_};
  const ObjectReader reader_{bucket_, codec_};
};

}  // namespace ragfs::s3
