#include "ragfs/cache/read/known_results.h"

#include "ragfs/base/hash.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

constexpr size_t kKnownResultSlots = size_t{1} << 14;

// The time counts in seconds, because a listing and a read of the same file may report it with different precision.
uint64_t result_fingerprint(FileKind kind, uint64_t version_hash, uint64_t size, int64_t mtime_ns) {
  uint64_t fingerprint = 1;
  for (const uint64_t word :
       {static_cast<uint64_t>(kind), version_hash, size, static_cast<uint64_t>(mtime_ns / kNsPerSec)}) {
    fingerprint = mix64(fingerprint ^ word) + 1;
  }
  return fingerprint;
}

uint64_t result_fingerprint(const FileInfo& info) {
  return result_fingerprint(info.kind, info.version_hash, info.size, info.mtime_ns);
}

}  // namespace

int64_t KnownResults::add_file(PathView path, const FileMeta& meta) {
  // Without a version, equal attributes do not show that the content is equal.
  if (meta.version.empty() || !meta.is_exact) return Clock::system().monotonic_ns();
  return add(path, /*is_listing=*/false,
             result_fingerprint(FileKind::file, hash64(meta.version), meta.size, meta.mtime_ns));
}

int64_t KnownResults::add_stat(PathView path, const FileInfo& info) {
  return add(path, /*is_listing=*/false, result_fingerprint(info));
}

int64_t KnownResults::add_error(PathView path) {
  (void)add(path, /*is_listing=*/false, /*fingerprint=*/0);  // so that the next file or directory there is new too
  return Clock::system().monotonic_ns();
}

int64_t KnownResults::add_listing(PathView path, std::span<const FileInfo> entries) {
  uint64_t fingerprint = seed_;
  for (const FileInfo& entry : entries) fingerprint = hash64(entry.name, fingerprint ^ result_fingerprint(entry));
  return add(path, /*is_listing=*/true, fingerprint);
}

int64_t KnownResults::add_listing_error(PathView path, ErrorCode code) {
  return add(path, /*is_listing=*/true, static_cast<uint64_t>(code));
}

int64_t KnownResults::add(PathView path, bool is_listing, uint64_t fingerprint) {
  const uint64_t key = hash64(path.text(), is_listing ? ~seed_ : seed_);
  const MutexLock lock(mutex_);
  if (slots_.empty()) slots_.resize(kKnownResultSlots);
  Slot& slot = slots_[key % kKnownResultSlots];
  if (slot.key != key || slot.fingerprint != fingerprint) {
    slot = {.key = key, .fingerprint = fingerprint, .since_ns = Clock::system().monotonic_ns()};
  }
  return slot.since_ns;
}

}  // namespace ragfs
