// Finds the keys under which a path is stored, and checks that a new key hides no other.
//
// A name such as "C++.md" has an escaped and a literal spelling (key_codec.h), so a path can have several keys. A
// directory is the union of all its spellings. A file is the first existing key in the order of has_precedence(). It
// is rewritten under that key. A new file or directory gets the escaped key, or with S3Config::count_plain_names the
// plain one (KeyCodec::plain_key()). That setting changes no lookup, so all mounts of a prefix see the same files.
// Most paths have one key and need no extra request.
// Thread-safety: may be called from any thread.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

class KeyLookup {
 public:
  // The arguments must outlive this object.
  KeyLookup(const Bucket& bucket, const KeyCodec& codec) : bucket_(bucket), codec_(codec) {}

  // The prefixes that may have keys of the directory `path`, starting with KeyCodec::directory_key().
  Result<std::vector<std::string>> prefixes(const Context& ctx, PathView path) const;
  // Those of the other prefixes() that have keys.
  Result<std::vector<std::string>> literal_prefixes(const Context& ctx, PathView path) const;
  // The keys that the file `path` may have other than KeyCodec::file_key(), in the order of precedence.
  Result<std::vector<std::string>> literal_keys(const Context& ctx, PathView path) const;
  // The objects of the file `path` other than KeyCodec::file_key(), in the order of precedence.
  Result<std::vector<ObjectMeta>> literal_objects(const Context& ctx, PathView path) const {
    return literal_objects(ctx, std::span(&path, 1)).front();
  }
  std::vector<Result<std::vector<ObjectMeta>>> literal_objects(const Context& ctx,
                                                               std::span<const PathView> paths) const;
  // The object of the file `path`, with its key, or nullopt.
  Result<std::optional<ObjectMeta>> find(const Context& ctx, PathView path) const;
  struct Found {
    Result<std::optional<ObjectMeta>> object;
    bool needs_proof = false;  // only the status of a HEAD says that the object is missing
  };
  // Like find(), for files that are expected to exist. All paths must pass KeyCodec::has_file_key().
  std::vector<Found> head_many(const Context& ctx, std::span<const PathView> paths) const;
  // Whether a new entry at `path` may get another key than KeyCodec::file_key(). Sends no request.
  bool may_get_plain_key(PathView path) const;
  // The key for a directory that is missing or empty. It ends with '/'.
  Result<std::string> new_directory_key(const Context& ctx, PathView path) const;
  // Whether keys that are moved into the directory `path` must be escaped, because OpenViking will read them.
  Result<bool> needs_escaped_keys(const Context& ctx, PathView path) const;
  // The keys that writes of `paths` must use.
  std::vector<Result<std::string>> keys_to_write(const Context& ctx, std::span<const PathView> paths) const;
  Result<std::string> key_to_write(const Context& ctx, PathView path) const {
    return keys_to_write(ctx, std::span(&path, 1)).front();
  }

  enum class NewEntry : uint8_t {
    file,
    probed_file,  // the caller knows that the path is not a directory
    directory,    // the caller knows that the path is not a file
  };
  // Call before creating `paths`. A flat store accepts a file and a directory of one name, but then one hides the
  // other. Usually takes one round trip, or none with `hints`, which has one element per path.
  // A check that is denied is omitted.
  // Errors: is_a_directory; not_a_directory (an ancestor is a file); invalid_path (the store would not list the key).
  std::vector<Result<void>> check_new(const Context& ctx, std::span<const PathView> paths, NewEntry entry,
                                      std::span<const CreationHints> hints) const;
  Result<void> check_new(const Context& ctx, PathView path, NewEntry entry, CreationHints hints = {}) const {
    return check_new(ctx, std::span(&path, 1), entry, std::span(&hints, 1)).front();
  }
  // Also looks up `key`, the result of key_to_write(), in the same round trip. Returns nullopt if the object is missing
  // or the lookup is denied or rejected.
  Result<std::optional<ObjectMeta>> check_new_and_head(const Context& ctx, PathView path, const std::string& key,
                                                       CreationHints hints) const;

 private:
  // The keys that `paths` get if they do not exist under any spelling.
  std::vector<Result<std::string>> new_keys(const Context& ctx, std::span<const PathView> paths) const;
  // The checks that one path needs: prefixes that must have no keys, and keys that must not be files.
  Result<std::vector<std::string>> conflicts_of(const Context& ctx, PathView path, NewEntry entry,
                                                CreationHints hints) const;

  const Bucket& bucket_;
  const KeyCodec& codec_;
};

}  // namespace ragfs::s3
