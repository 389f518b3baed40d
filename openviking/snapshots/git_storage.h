// GitStorage: holds the git objects and refs of one account, in a local directory or in S3.
//
// Both use upstream's layout (docs/internals/formats.md). Only an object or a ref that is known not to exist is
// reported as missing. Every other failure is a RuntimeError. Errors are named after the Python exceptions that they
// become. Thread-safety: use an object from one thread only. Several objects, also in different processes, may share
// the data.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/snapshots/git_objects.h"
#include "ragfs/base/posix_files.h"
#include "ragfs/context.h"
#include "ragfs/durability.h"

namespace ragfs {
class Backend;
}

namespace ragfs::openviking {

struct LooseObject {
  Oid oid;
  std::string stored;  // from encode_loose_object()
};

class GitStorage {
 public:
  virtual ~GitStorage() = default;

  // Returns the objects in the order of `oids`. `max_bytes` limits the uncompressed size of each object.
  // Errors: AGFSNotFoundError; those of decode_loose_object().
  virtual ClientResult<std::vector<GitObject>> read_objects(std::span<const Oid> oids, uint64_t max_bytes) = 0;
  // Stores the objects, which may already exist; a damaged copy is replaced. They may not be durable until swap_ref().
  virtual ClientResult<void> write_objects(std::span<const LooseObject> objects) = 0;
  // Returns the IDs that start with `prefix`, which has at least two digits.
  virtual ClientResult<std::vector<Oid>> find_objects(const std::string& prefix) = 0;

  // `ref` is a valid full name, such as "refs/heads/main". Returns nothing if the ref does not exist.
  virtual ClientResult<std::optional<Oid>> read_ref(const std::string& ref) = 0;
  // Atomically moves or creates `ref`. The written objects are durable before it moves, and the ref is durable before
  // this returns. Errors: GitConcurrentCommitError if the ref is no longer at `before`.
  // If `before` is nullopt, the ref must not exist yet.
  virtual ClientResult<void> swap_ref(const std::string& ref, const std::optional<Oid>& before, const Oid& after) = 0;

  // The encoded SnapshotIndex. It is optional, so a failed read returns "" and a failed write is ignored.
  virtual std::string read_index() = 0;
  virtual void write_index(std::string_view encoded) = 0;

 protected:
  static constexpr const char* kIndexName = "ragfs-index";

  // "objects/AB/CDEF..." for a full or an abbreviated ID.
  static std::string object_path(std::string_view oid);
  // Parses the contents of the ref file `where`.
  static ClientResult<std::optional<Oid>> parse_ref(std::string_view text, std::string_view where);

  // The errors that both implementations return. The type is the name of a Python exception class.
  static std::unexpected<ClientError> object_not_found(const Oid& oid);
  static std::unexpected<ClientError> ref_store_error(std::string_view text);
  static std::unexpected<ClientError> ref_moved(const std::string& ref, const std::optional<Oid>& expected,
                                                const std::optional<Oid>& actual);
};

// `directory` need not exist yet. With Durability::none, swap_ref() makes nothing durable.
std::unique_ptr<GitStorage> local_git_storage(std::string directory, PosixFiles& files = PosixFiles::system(),
                                              Durability durability = Durability::sync);
// Uses the bucket and the connections of the s3fs backend `s3fs`, which must outlive the result. All keys start with
// `key_prefix`, which ends with '/'. Defined only if feature::kS3 is built.
std::unique_ptr<GitStorage> s3_git_storage(const Context& ctx, const Backend& s3fs, std::string key_prefix);

}  // namespace ragfs::openviking
