// PathProber: finds out whether a path is a file, a directory, both or neither.
//
// That takes a lookup for the file and a listing for the directory. An access policy may deny either.
// Thread-safety: may be called from any thread.
#pragma once

#include "ragfs/backends/s3/keys/key_lookup.h"

namespace ragfs::s3 {

struct PathState {
  std::optional<ObjectMeta> object;
  bool marker = false;                        // the object "path/" exists
  bool has_children = false;                  // other keys start with "path/"
  bool has_reserved = false;                  // one of those is an internal object of s3fs (kReservedPrefix)
  bool has_contents = false;                  // one of those is not the directory's placeholder (kPlaceholderName)
  bool is_unlisted = false;                   // the object exists, but "path/" may not be listed
  std::vector<std::string> literal_prefixes;  // see KeyLookup; the flags above include their keys
  // Sets the flags of the directory from the first objects of a listing of `directory_key`.
  void add(const std::string& directory_key, const std::vector<ListedObject>& first_objects);
  // Some programs mark a directory with an empty object of the same name.
  bool is_dir() const { return (marker || has_children) && (!object || object->size == 0); }
  bool is_file() const { return object && !is_dir(); }
  bool is_absent() const { return !object && !marker && !has_children; }
};

class PathProber {
 public:
  // The arguments must outlive this object.
  PathProber(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  Result<PathState> probe(const Context& ctx, PathView path) const;
  // Like probe(), for the target of a move of the file `source`. A target that may not be read is an error.
  Result<PathState> probe_move_target(const Context& ctx, PathView path, const PathState& source) const;
  // Like probe(), but checks only the directory's marker and children.
  Result<PathState> probe_directory(const Context& ctx, PathView path) const;
  // For a missing or empty object: succeeds only if the path is an empty file. Errors: not_found, is_a_directory;
  // permission_denied if the object is missing and the path may not be listed.
  Result<void> check_not_directory(const Context& ctx, PathView path, bool object_exists) const;
  enum class Listed : uint8_t { missing, directory, undecided };
  // For paths with one spelling whose HEAD has returned 404 without proof. A listing of the keys that start with the
  // path's key shows both the file and the directory, so the proof costs no request. It leaves a path undecided if it
  // finds the file after all, is denied, or has too many similar names, and if the store is not known to be flat.
  std::vector<Result<Listed>> list_by_name(const Context& ctx, std::span<const PathView> paths) const;
  // The objects at and below `path`, other than those of its escaped key.
  Result<std::vector<ListedObject>> literal_subtree(const Context& ctx, PathView path) const;

 private:
  // Completes a probe of the escaped keys with the other spellings of the directory `path`.
  Result<PathState> with_literal_prefixes(const Context& ctx, PathView path, PathState state) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
  const KeyLookup keys_{bucket_, codec_};
};

}  // namespace ragfs::s3
