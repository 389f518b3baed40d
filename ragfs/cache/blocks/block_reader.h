// BlockReader: assembles a range of one version of a large file from its blocks, and detects sequential readers.
//
// ReadPath decides which version is read. A *stream* is a series of reads, each of which starts near the end of the
// previous one. The BlockLoader runs ahead of a stream by twice its length, up to a limit.
// Bounds: kMaxStreams are tracked; a new one replaces the least recently used.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>

#include "ragfs/cache/blocks/block_loader.h"
#include "ragfs/cache/read/fill_coordinator.h"

namespace ragfs {

struct BlockRead {
  FileContent content;
  bool waited = false;  // some blocks came from the backend
  // ReadRange::following_bytes need the backend, and no request of this read has shown that it still has the version.
  bool needs_version_check = false;
};

class BlockReader {
 public:
  BlockReader(MountCacheState& mount, CacheTiers& tiers, const CacheClock& clock, FillCoordinator& fills)
      : mount_(mount), tiers_(tiers), clock_(clock), fills_(fills), loader_(mount) {}

  // Reads `range` of the version `known.meta`, to which FileBlocks must apply. `known.data` is the beginning of the
  // range, if the caller has read it.
  // Errors: stale_handle if that version is gone, which also deletes the file's entry; timeout; the backend's.
  Result<BlockRead> read(const Context& ctx, const CachePath& target, const ReadRange& range, FileContent known);
  void stop() { loader_.stop(); }

 private:
  static constexpr size_t kMaxStreams = 64;
  struct Stream {
    uint64_t key_hash = 0;
    Extent extent;
  };

  // Adds `read` to its stream, and returns the offset at which that stream began.
  uint64_t track(uint64_t key_hash, Extent read);
  // Converts the errors that show an outside change to stale_handle.
  Error on_failure(const Context& ctx, const CachePath& target, Error error);

  MountCacheState& mount_;
  CacheTiers& tiers_;
  const CacheClock& clock_;
  FillCoordinator& fills_;
  Mutex mutex_;
  std::array<Stream, kMaxStreams> streams_ RAGFS_GUARDED_BY(mutex_);  // the most recently used first
  BlockLoader loader_;
};

}  // namespace ragfs
