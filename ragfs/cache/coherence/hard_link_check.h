// HardLinkCheck: notices within one second that a cached local file was written through another hard link.
//
// A file with several links is never cached, but it can get a second link later. inotify reports neither that link nor
// a write through it to the watcher of the file's directory. So an entry that is in use is compared with the disk once
// per second: a file by its version, and a listing by the versions of its files. A read of an entry that matches is
// still a hit, and may run on an event loop.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string_view>
#include <utility>

#include "ragfs/cache/coherence/cache_clock.h"
#include "ragfs/path.h"

namespace ragfs {

class HardLinkCheck {
 public:
  // Returns FileInfo::version_hash of the file at a path, or nullopt if that is not known.
  using VersionProbe = std::function<std::optional<uint64_t>(PathView, bool may_block)>;
  // Returns a VersionProbe for the paths relative to one directory, which saves looking up that directory each time.
  using DirectoryProbe = std::function<VersionProbe(PathView dir, bool may_block)>;
  struct Probes {
    VersionProbe file;
    DirectoryProbe directory;
  };

  // `clock` must outlive this object.
  HardLinkCheck(const CacheClock& clock, Probes probes) : clock_(clock), probes_(std::move(probes)) {}

  // True if the entry `object` of `path`, which the backend last confirmed at `filled_at_ns`, matched the disk less
  // than one second ago. Otherwise the entry needs a revalidation.
  bool is_recent(PathView path, std::string_view object, int64_t filled_at_ns, bool may_block);
  // The number of entries in all listings that have been compared with the disk.
  uint64_t compared_entries() const { return compared_entries_.load(std::memory_order_relaxed); }

 private:
  static constexpr size_t kSets = size_t{1} << 14;
  using Set = std::array<std::atomic<uint32_t>, 4>;

  bool matches_disk(PathView path, std::string_view object, bool may_block);

  const CacheClock& clock_;
  const Probes probes_;
  std::atomic<uint64_t> compared_entries_{0};
  // Each slot has a hash of an entry and of the second in which the entry matched the disk. Its lowest bits are those
  // of the second. If another entry takes the slot, the comparison is only repeated.
  std::array<Set, kSets> matched_{};
};

}  // namespace ragfs
