// StoredFile: one version of a file in the storage. It never returns the data of another version.
//
// A small file is pinned in memory while it is open, so it stays readable after it is replaced. A large one is read in
// ranges that name its version.
// Thread safety: not synchronized, except that read() may run concurrently with itself.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "ragfs/fuse/tree.h"

namespace ragfs::fuse {

inline constexpr uint64_t kMaxPinnedBytes = 1 << 20;

FileInfo file_info_of(const FileMeta& meta);
// Compares the attributes if a version is unknown.
bool is_same_version(const FileInfo& a, const FileInfo& b);
// Reads what StoredFile::open() needs from a file of about `size` bytes: all of a small one, else only its start.
Result<FileContent> read_for_open(Tree& tree, PathView path, uint64_t size);

class StoredFile {
 public:
  // `info` is the result of a stat. `tree` must outlive the object.
  StoredFile(Tree& tree, FileInfo info) : tree_(tree), info_(std::move(info)) {}

  const FileInfo& info() const { return info_; }
  // For Context::expected_version. Requires open() or on_written().
  const std::string& version() const { return version_; }
  bool is_pinned() const { return pinned_.has_value(); }

  // Prepares read(). Errors of both: stale_handle if the version is gone; those of the storage.
  Result<void> open(PathView path);
  Result<Bytes> read(PathView path, uint64_t offset, uint64_t size) const;
  // Like open(), with a result of read_for_open(). Returns false if it belongs to another version.
  bool accept(const FileContent& content);
  void unpin() { pinned_.reset(); }

  // The next two move to the version that this mount has just produced. They return true only if that version certainly
  // has the data that the kernel has cached.

  // After a write that returned `meta`. `content_hash` is hash64() of the whole file, if the caller has it.
  bool on_written(PathView path, const FileMeta& meta, std::optional<uint64_t> content_hash);
  // After a rename or a change of attributes, which return no version. The file should now have the time `mtime_ns`.
  // Requires that can_follow() was true before the change.
  bool follow(PathView path, int64_t mtime_ns);
  bool can_follow(PathView path);

 private:
  void adopt(const FileMeta& meta);

  Tree& tree_;
  FileInfo info_;
  std::string version_;                   // a stat returns only its hash
  std::optional<uint64_t> content_hash_;  // identifies the result of try_read(), which has no version
  std::optional<Bytes> pinned_;           // lacks what this mount has appended since
  mutable std::atomic<bool> is_gone_{false};
};

}  // namespace ragfs::fuse
