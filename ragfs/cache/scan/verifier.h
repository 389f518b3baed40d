// Verifier: compares the cached entries of one mount with the backend and invalidates those that differ.
//
// It serves `ragfs cache verify` and the sampling of hits (`verify_sample`).
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <string>

#include "ragfs/cache/coherence/cache_reader.h"
#include "ragfs/cache/mount_state.h"
#include "ragfs/cache/scan/verify_report.h"

namespace ragfs {

class WritePath;

class Verifier {
 public:
  // Samples one in `sample_one_in` hits per thread; 0 = none.
  Verifier(MountState& mount, CacheReader& reader, WritePath& writes, uint32_t sample_one_in)
      : mount_(mount), reader_(reader), writes_(writes), sample_one_in_(sample_one_in) {}

  // Verifies everything at and below `path`, and adds to `report`.
  // Errors: not_found, timeout (the report is partial), those of WritePath::invalidate().
  Result<void> verify(const Context& ctx, PathView path, VerifyReport& report);

  // False if this hit of a file was sampled and differs from the backend. The call then tries to invalidate the entry,
  // and the caller must treat the hit as a miss.
  bool accepts_hit(const Context& ctx, PathView path) { return sample_one_in_ == 0 || sample_hit(ctx, path); }
  // For non-blocking reads, which cannot ask the backend. True if a sample is due: the caller then reports a miss, and
  // the next accepts_hit() takes the sample.
  bool defers_hit() { return sample_one_in_ != 0 && defer_sample(); }

 private:
  bool is_sample_due() const;
  bool sample_hit(const Context& ctx, PathView path);
  bool defer_sample();
  Result<void> verify_subtree(const Context& ctx, PathView path, VerifyReport& report);
  // False if the listing or one of its files differs from the backend. Appends the subdirectories to `queue`.
  bool verify_directory(const Context& ctx, PathView directory, std::deque<Path>& queue, VerifyReport& report);
  // False if the entry differs from the backend.
  bool verify_entry(const Context& ctx, PathView path, ObjectKind kind, VerifyReport& report);
  // The payload that a fill would store now.
  Result<std::string> read_backend(const Context& ctx, PathView path, ObjectKind kind);

  MountState& mount_;
  CacheReader& reader_;
  WritePath& writes_;
  const uint32_t sample_one_in_;
  std::atomic<bool> sample_deferred_{false};
};

}  // namespace ragfs
