// WalkSource: supplies the listings and files of one tree, glob or grep, with as few requests as the storage allows.
//
// This class reads from a FileSystem and chooses by its traits. An object store lists many directories per page, a
// database lists sibling directories in one statement, and both read files in batches. The cache derives a source that
// requests only its misses (cache/read/tree_walker.cc). A source affects the cost of a walk, not its results.
// Thread safety: belongs to one thread, except for read_concurrently().
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

// How much of the tree below its root a walk expects to need.
enum class WalkReach : uint8_t {
  unknown,  // perhaps only the root's listing
  some_listings,
  all_listings,
  all_files,  // and all listings; the root is known to be a directory
};

// Whether a limit on the results or on the depth may leave out most of the tree.
enum class WalkExtent : uint8_t { unlimited, limited };

// The sizes of the read_many() calls of a grep. They start small, so that a search that ends early wastes little.
struct ReadBatching {
  size_t first_files = 0;       // 0 = read the files one by one
  size_t max_files = 0;         // the size doubles up to this
  uint64_t max_file_bytes = 0;  // larger files are read alone
};

class WalkSource {
 public:
  using Listings = std::vector<DirectoryListing>;

  // `fs` and `ctx` must outlive this object.
  WalkSource(FileSystem& fs, const Context& ctx, const ReadDirOptions& list_options = {})
      : fs_(fs), ctx_(ctx), list_options_(list_options) {}
  virtual ~WalkSource() = default;

  FileSystem& fs() const { return fs_; }
  const Context& ctx() const { return ctx_; }

  // As FileSystem::read_dir(), read() and read_many().
  virtual Result<std::vector<FileInfo>> list(PathView dir) { return fs_.read_dir(ctx_, dir, list_options_); }
  virtual Result<Bytes> read(PathView file, uint64_t offset, uint64_t size) {
    return fs_.read(ctx_, file, offset, size);
  }
  virtual std::vector<Result<Bytes>> read_many(std::span<const PathView> files) { return fs_.read_many(ctx_, files); }

  // The three prefetch methods return any complete listings. The walk calls list() for the directories that it still
  // lacks. An error counts as that of listing the directory that the walk needs next.
  virtual Result<Listings> prefetch_root(PathView root, WalkReach reach, WalkExtent extent);
  // `dirs`: the next subdirectories of one directory that the walk needs, at most max_siblings() of them.
  virtual Result<Listings> prefetch_siblings(std::span<const PathView> dirs);
  // 0 if prefetch_siblings() saves no requests.
  virtual size_t max_siblings() const;
  // One page of the recursive listing of `dir`. It starts at the subdirectory `first_child`, unless that is empty.
  virtual Result<Listings> prefetch_page(PathView dir, std::string_view first_child);
  // False if a walk with this reach should not call prefetch_page().
  virtual bool has_pages(WalkReach reach) const;

  virtual ReadBatching read_batching(const GrepOptions& options) const;

  // How many threads a grep may use, including the caller's.
  virtual size_t search_threads() const { return 1; }
  // Called by all these threads. Returns the first `size` bytes, or nullopt to leave the file to read() or to a batch.
  virtual std::optional<Bytes> read_concurrently(const Context& /*ctx*/, PathView /*file*/, uint64_t /*size*/) {
    return std::nullopt;
  }

 private:
  FileSystem& fs_;
  const Context& ctx_;
  const ReadDirOptions list_options_;
};

}  // namespace ragfs
