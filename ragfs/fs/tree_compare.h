// Compares the files of two trees, for the mirror, `import` and `export`.
//
// The times of the two trees are never compared, only the plaintext. A file that still has the version recorded in the
// DigestCache is compared by its digest, so it is not downloaded. If a tree has a cache, set Context::bypass.cache.
// Thread safety: all functions may be called from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string_view>

#include "ragfs/file_system.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/digest_cache.h"

namespace ragfs {

// One side of a comparison: the files of one backend. Cheap to construct and copy.
class ComparedTree {
 public:
  // Borrows `fs` and `digests`. `name` distinguishes the trees that share `digests`.
  ComparedTree(FileSystem& fs, DigestCache& digests, std::string_view name);

  FileSystem& fs() const { return fs_; }

  // Records that the file had `content` in the state `meta`.
  void remember(PathView path, const FileMeta& meta, const DataSource& content) const;
  // The same for a read that returned no metadata, and that followed the listing with `info`.
  void remember_listed(PathView path, const FileInfo& info, std::string_view content) const;
  // Like FileSystem::write_from(), followed by remember().
  Result<WriteResult> write(const Context& ctx, PathView path, const DataSource& content, CreationHints hints = {},
                            WriteFlag flag = WriteFlag::create) const;
  // Opens the current version of a file. Reading it from start to end includes remember(). A small file, or one that
  // cannot be read in parts, takes one request. The result borrows `ctx`, and fails with io if the file has changed.
  // Errors: those of FileSystem::read().
  Result<DataSource> open(const Context& ctx, PathView path) const;
  // The same for a file whose first bytes are `head`.
  DataSource open_rest(const Context& ctx, PathView path, const FileContent& head) const;

  // In these methods, `info` is the file's entry in a listing, or the result of stat().
  // Returns the digest if it is known without reading the file.
  std::optional<uint64_t> known_digest(const Context& ctx, PathView path, const FileInfo& info) const;
  // Errors: those of open() and of `content`.
  Result<bool> has_content(const Context& ctx, PathView path, const FileInfo& info, const DataSource& content) const;

 private:
  void remember_digest(PathView path, const FileMeta& meta, uint64_t digest) const;

  FileSystem& fs_;
  DigestCache& digests_;
  const uint64_t seed_;
};

// Errors: those of both arguments, and of reading them.
Result<bool> have_same_bytes(const Result<DataSource>& a, const Result<DataSource>& b);

enum class PathState : uint8_t {
  equal,       // two directories, or two files with the same contents
  missing,     // only in the source. The entries below a directory follow, as missing.
  different,   // other contents, corrupt ciphertext, or another kind. Entries below a source directory follow.
  extra,       // only in the target. The entries below a directory are not reported.
  unreadable,  // a file or directory could not be read on one side; nothing below it is reported
};

// Valid only during the callback that receives it.
struct ComparedPath {
  PathView path;
  PathState state = PathState::equal;
  const FileInfo* source = nullptr;  // null if `extra` or `unreadable`
  const FileInfo* target = nullptr;  // null if `missing` or `unreadable`
  const Error* error = nullptr;      // only if `unreadable`
};

struct CompareOptions {
  // Optional. Returns true for a path to leave out on both sides, with everything below it.
  std::function<bool(PathView)> exclude = {};
  // Reads both sides of every file, which also finds damage that left the version unchanged.
  bool read_all = false;
  // Optional. Receives the source's excluded paths, symlinks and special files.
  std::function<void(PathView, const FileInfo&)> on_skipped = {};
  // Optional. See Concurrency::running.
  std::atomic<size_t>* running = nullptr;
  // Optional. Tests both trees after a path has failed with network or timeout. If they respond, only that path is
  // reported as unreadable. It is called from several threads.
  std::function<bool()> are_reachable = {};
};

// Runs on the caller's thread. An error ends the comparison. It may change the reported path in the target.
using CompareVisitor = std::function<Result<void>(const ComparedPath&)>;

// Reports every path below the directory `root` of either tree, parents first. Leaves out internal names, and symlinks
// and special files of the source. A `root` that the target lacks counts as empty. Files are read concurrently.
// Memory is bounded as in walk() and ListingStream.
// The result is no snapshot: check the source again before removing an `extra` path.
// Errors: those of listing `root`, and of `visit`; network and timeout, unless `are_reachable` returns true.
Result<void> compare_trees(const Context& ctx, const ComparedTree& source, const ComparedTree& target, PathView root,
                           const CompareOptions& options, const CompareVisitor& visit);

}  // namespace ragfs
