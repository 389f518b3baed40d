// BlockReader: assembles a range of one version of a large file from its blocks, and detects sequential readers.
//
// ReadPath decides which version is read. A *stream* is a series of reads of one file, each of which starts near the
// end of the previous one. For a stream, the BlockLoader loads ahead twice as many bytes as the stream has read so far,
// up to BlockConfig::max_ahead_bytes().
// With ReadRange::may_skip, a stream may also have gaps, as when a program reads a few columns of a table, roughly in
// order. Its window is kWindowPerReadByte times the bytes that it has read, with the same limit. A read whose distance
// from the previous one is within the window continues the stream. It loads the gap and the next window, because a
// request costs more than their transfer.
// Bounds: kMaxStreams streams are tracked. A new stream replaces the least recently used one.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>

#include "ragfs/cache/blocks/block_loader.h"
#include "ragfs/cache/read/fill_coordinator.h"

namespace ragfs {

struct BlockRead {
  FileContent content;
  bool waited = false;  // some blocks came from the backend
  // True if the caller should check that the backend still has this version of the file. Otherwise a caller that reads
  // the file in parts could get the first part from the cache, and then find that the rest no longer exists. The flag
  // is set if the bytes that the caller may read next (ReadRange::following_bytes) are not known to be cached, and no
  // backend request of this read has confirmed the version.
  bool needs_version_check = false;
  bool is_confirmed = false;  // a backend request of this read has found this version
};

class BlockReader {
 public:
  BlockReader(MountCacheState& mount, CacheTiers& tiers, const CacheClock& clock, FillCoordinator& fills)
      : mount_(mount), tiers_(tiers), clock_(clock), fills_(fills), loader_(mount) {}

  // Reads `range` from the version of the file that `known.meta` describes. FileBlocks::applies_to() must be true for
  // that file. If the caller has already read the beginning of the range, it passes those bytes in `known.data`.
  // Errors: stale_handle if the backend no longer has that version, in which case the file's cached entry is deleted;
  // timeout; the errors of the backend.
  Result<BlockRead> read(const Context& ctx, const CachePath& target, const ReadRange& range, FileContent known);
  void stop() { loader_.stop(); }

 private:
  static constexpr size_t kMaxStreams = 64;
  static constexpr uint64_t kWindowPerReadByte = 32;
  struct Stream {
    uint64_t key_hash = 0;
    Extent extent;
    uint64_t window_bytes = 0;  // only reads with ReadRange::may_skip increase it
    bool has_gaps = false;
    uint64_t position = 0;   // the end of the last read
    uint64_t gap_begin = 0;  // less than the start of the last read if that has skipped forward
  };

  // Adds `read` to the stream (a series of sequential reads of one file) that it continues, or starts a new stream.
  // Returns that stream.
  Stream track(uint64_t key_hash, Extent read, bool may_skip);
  // Returns the error to report after blocks could not be loaded. If the file has been replaced or removed, that error
  // is stale_handle. In that case, and if access was denied, the method also deletes the file's cached entry.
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
