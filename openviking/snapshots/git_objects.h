// Git's objects (blobs, trees and commits) and their stored form. See gitformat-loose(5) and "Git Objects" in Pro Git.
//
// Errors are named by their Python exception class (client_error.h). Unless stated otherwise, it is RuntimeError.
// Thread-safety: values and pure functions.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/client_error.h"

namespace ragfs::openviking {

// An object ID in lower-case hexadecimal.
using Oid = std::string;
inline constexpr size_t kOidDigits = 40;
// True if `text` contains only hexadecimal digits, in either case. Does not check the length.
bool is_hex(std::string_view text);

struct GitObject {
  std::string type;  // "blob", "tree", "commit" or "tag"
  std::string data;
};

struct GitAuthor {
  std::string name;
  std::string email;
  int64_t time_seconds = 0;
  int64_t tz_offset_seconds = 0;  // new commits are in UTC
};

struct GitCommit {
  Oid oid;
  Oid tree;
  std::vector<Oid> parents;
  GitAuthor author;
  GitAuthor committer;
  std::string message;
};

struct GitEntry {
  static constexpr uint32_t kFileMode = 0100644;
  static constexpr uint32_t kDirectoryMode = 040000;

  Oid oid;
  uint32_t mode = kFileMode;
  bool is_dir() const { return mode == kDirectoryMode; }
};
// One directory: name -> entry.
using GitTree = std::map<std::string, GitEntry>;

// Returns a RuntimeError with the message "object store error: TEXT".
std::unexpected<ClientError> object_store_error(std::string_view text);

ClientResult<Oid> hash_object(std::string_view type, std::string_view data);

// A loose object is "TYPE SIZE\0DATA", compressed with zlib.
ClientResult<std::string> encode_loose_object(std::string_view type, std::string_view data);
// Verifies that the content has the ID `oid`. Errors: also those of check_object_size(), before decompressing the data.
ClientResult<GitObject> decode_loose_object(const Oid& oid, std::string_view stored, uint64_t max_bytes);
// Errors: AGFSResourceExhaustedError.
ClientResult<void> check_object_size(uint64_t size_bytes, uint64_t max_bytes);

ClientResult<GitCommit> parse_commit(const GitObject& object);
ClientResult<std::string> encode_commit(const Oid& tree, const std::optional<Oid>& parent, const GitAuthor& author,
                                        const std::string& message);

ClientResult<GitTree> parse_tree(const GitObject& object);
ClientResult<std::string> encode_tree(const GitTree& tree);

}  // namespace ragfs::openviking
