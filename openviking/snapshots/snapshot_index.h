// SnapshotIndex: records which blob a version of a file has, so that a commit need not download unchanged files.
//
// A record stays true when the file changes, because it names the version. A lost, damaged or outdated index therefore
// only costs downloads, and its errors are ignored. All branches of an account share it.
// Thread-safety: use an object from one thread only.
#pragma once

#include <cstdint>
#include <string_view>

#include "openviking/snapshots/git_storage.h"
#include "ragfs/base/hash.h"
#include "ragfs/fs/digest_cache.h"

namespace ragfs::openviking {

class SnapshotIndex {
 public:
  // Loads the index. `storage` must outlive this object.
  explicit SnapshotIndex(GitStorage& storage) : storage_(storage) { (void)blobs_.merge(storage.read_index()); }

  // `version_hash` is as in FileInfo.
  bool has_blob(std::string_view file, uint64_t version_hash, const Oid& blob) {
    return version_hash != 0 && blobs_.find(hash64(file), version_hash) == hash64(blob);
  }
  // `version` must come from the same read as the blob's content.
  void add(std::string_view file, std::string_view version, const Oid& blob) {
    if (!version.empty()) blobs_.add(hash64(file), hash64(version), hash64(blob));
  }
  // Stores the index if it has changed. `saw_all_files` drops the records of the files that were not mentioned.
  void save(bool saw_all_files) {
    if (saw_all_files) blobs_.drop_unused();
    if (blobs_.is_dirty()) storage_.write_index(blobs_.encode());
  }

 private:
  GitStorage& storage_;
  DigestCache blobs_;
};

}  // namespace ragfs::openviking
