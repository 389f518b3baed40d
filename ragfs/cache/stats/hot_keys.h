// HotKeys: estimates the most frequently read entries of one backend, per scope.
//
// A scope is a subtree such as `resources/NAME` of one account; see scope_length() in key_space.h.
// A count-min sketch (Cormode and Muthukrishnan, 2005) counts sampled reads, and each scope keeps the paths with the
// highest estimates. All counts are halved periodically, so that old reads lose weight. The estimates are used only for
// reports, prefetching and warm-up.
// Bounds: kMaxScopes scopes with kMaxKeysPerScope paths each. The scope with the fewest reads is evicted.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/clock.h"
#include "ragfs/path.h"

namespace ragfs {

struct HotKey {
  std::string path;  // relative to the backend's root
  ObjectKind kind = ObjectKind::file;
  uint64_t reads = 0;  // the estimated number of reads; it is halved periodically
  friend bool operator==(const HotKey&, const HotKey&) = default;
};

class HotKeys {
 public:
  static constexpr size_t kMaxScopes = 1024;
  static constexpr size_t kMaxKeysPerScope = 32;

  static constexpr int64_t kExactBurst = 4096;     // this many reads in a row are counted exactly
  static constexpr int64_t kExactPerSecond = 256;  // and so is any traffic below this rate

  explicit HotKeys(const Clock& clock = Clock::system_coarse());

  // Decides whether a read is recorded. Returns the number of reads that it stands for (its weight), or 0 to skip it.
  // Light traffic is counted exactly. Heavier traffic is sampled for a second at a time: each thread records one read
  // in every block of kSampleOneIn reads. The position within the block varies, because a fixed position could select
  // the same file every time if a program reads its files in a loop.
  uint64_t sample() const noexcept {
    const int64_t until_ns = samples_until_ns_.load(std::memory_order_relaxed);
    if (until_ns == 0) return 1;
    thread_local uint32_t reads = 0;
    const uint32_t block = ++reads / kSampleOneIn;
    if (reads % kClockOneIn == 0 && clock_.monotonic_ns() >= until_ns) return 1;
    const uint32_t position = (block * 0x9e3779b9U) >> 24;  // Fibonacci hashing
    static_assert(kSampleOneIn == 1 << 8);
    return reads % kSampleOneIn == position ? kSampleOneIn : 0;
  }
  // Records a read with the weight that sample() has returned. One sample at most doubles a count, because a file that
  // was sampled once may have been read only once, and must not outrank those that were counted exactly.
  void record_sample(PathView path, ObjectKind kind, uint64_t weight);
  void record(PathView path, ObjectKind kind, uint64_t reads);  // adds a known number of reads
  // Returns up to `max_keys` of the most frequently read keys at and below `path`, the most frequent first.
  std::vector<HotKey> top(PathView path, size_t max_keys) const;
  // Returns up to `max_keys` of the most frequently read keys in the scope that contains `path`. A scope is one of
  // OpenViking's units of data, such as a resource (scope_length()).
  std::vector<HotKey> of_scope(PathView path, size_t max_keys) const;
  size_t scopes() const;

 private:
  static constexpr size_t kRows = 4;
  static constexpr size_t kColumns = 8192;
  static constexpr uint64_t kDecayEvery = 1 << 20;  // all counts are halved after this many reads
  static constexpr uint32_t kClockOneIn = 16;       // a hit is too short to read the clock each time
  static constexpr uint32_t kSampleOneIn = 256;
  using Row = std::array<uint32_t, kColumns>;
  struct Scope {
    std::vector<HotKey> hot;  // the most frequently read keys of this subtree, in no particular order
    uint64_t reads = 0;
  };
  using Scopes = std::unordered_map<std::string, Scope>;

  // Adds `reads` to the count of the key with this hash, and returns the key's new estimated count.
  uint64_t add(uint64_t hash, uint64_t reads) RAGFS_REQUIRES(mutex_);
  void count(PathView path, ObjectKind kind, uint64_t hash, uint64_t reads) RAGFS_REQUIRES(mutex_);
  // Pays for one exactly counted read from a token bucket, and starts the sampling when the bucket is empty.
  void spend_token() RAGFS_REQUIRES(mutex_);
  void decay() RAGFS_REQUIRES(mutex_);
  Scope& scope_of(PathView path) RAGFS_REQUIRES(mutex_);

  // 0 while reads are counted exactly. Every read of a cached entry loads this time, so it is written at most twice a
  // second, and does not share a CPU cache line with the counts.
  alignas(64) std::atomic<int64_t> samples_until_ns_{0};
  const Clock& clock_;
  alignas(64) mutable Mutex mutex_;
  const std::unique_ptr<std::array<Row, kRows>> sketch_;  // guarded by mutex_
  Scopes scopes_ RAGFS_GUARDED_BY(mutex_);
  int64_t bucket_full_ns_ RAGFS_GUARDED_BY(mutex_) = 0;  // when the token bucket will be full again
  uint64_t reads_since_decay_ RAGFS_GUARDED_BY(mutex_) = 0;
};

}  // namespace ragfs
