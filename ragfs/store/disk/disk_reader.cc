#include "ragfs/store/disk/disk_reader.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <new>
#include <string>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/sleep.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {
namespace {
constexpr int64_t kReapIntervalMs = 20;
}  // namespace

// The state of one read. The caller shares its ownership with the thread pool or the io_uring ring that performs the
// read, because the caller may time out and return while the read is still running.
struct DiskReader::Request {
  Request(const DiskIndexEntry& entry_in, std::shared_ptr<Bucket> bucket_in, size_t alignment = kBlockBytes)
      : entry(entry_in),
        bucket(std::move(bucket_in)),
        start(entry.offset / kBlockBytes * kBlockBytes),
        buffer(round_up(uint64_t{entry.offset} + entry.size, kBlockBytes) - start, alignment) {}

  // Returns the number of bytes to read. Direct I/O requires whole blocks, so the length is rounded up, but it never
  // extends beyond the last block of the data file.
  uint64_t bytes() const {
    return std::min(start + buffer.capacity(), round_up(bucket->data_bytes, kBlockBytes)) - start;
  }

  const DiskIndexEntry entry;
  const std::shared_ptr<Bucket> bucket;
  const uint64_t start;  // file offset of the record's first block
  AlignedBuffer buffer;
  ssize_t result = 0;  // bytes read, or a negated errno
  // Counts this read as in flight, so that a disk that completes no reads is detected. It is empty for a read from the
  // page cache.
  std::optional<ReadProgress::Read> in_flight;
};

DiskReader::DiskReader(const DiskTierConfig& config, DiskIo& io, const DiskStatus& status, DiskCounters& counters,
                       DiskIndex& index, BucketSet& buckets, DiskProber& prober, Reclaimer& reclaimer)
    : clock_(*config.clock),
      io_(io),
      status_(status),
      counters_(counters),
      index_(index),
      buckets_(buckets),
      prober_(prober),
      reclaimer_(reclaimer),
      progress_(clock_, config.read_threads),
      // io_uring bypasses the system call wrappers of `io`, so it is not used if a test has replaced them.
      rings_(config.io_uring && io.is_kernel() ? RingPool::open(config.read_threads) : nullptr),
      pool_(config.read_threads, config.read_queue) {}

void DiskReader::stop() {
  pool_.stop();
  while (reap() > 0) sleep_until(Deadline::in_ms(kReapIntervalMs));
}

std::optional<DiskHit> DiskReader::read(std::string_view key, uint64_t hash, Deadline deadline) try {
  if (!status_.usable()) return miss(DiskCounter::reads_skipped);
  const std::optional<DiskIndexEntry> entry = index_.find(hash);
  if (!entry) return miss(DiskCounter::misses);
  if (is_expired(entry->expires_at_ms)) return miss(DiskCounter::expired);
  std::shared_ptr<OwnedFd> fd;  // find() sets it only if the data file is already open
  std::shared_ptr<Bucket> bucket = buckets_.find(entry->bucket, fd);
  // The bucket was evicted, so drop the index entry. That is safe because eviction has deleted the meta file (the list
  // of the bucket's records). A restart therefore cannot recover the record, and a later erase of the key needs no
  // tombstone (a logged delete).
  if (bucket == nullptr) {
    index_.drop(hash, entry->bucket);
    return miss(DiskCounter::misses);
  }
  // The data file is missing. Mark the index entry as unreadable, but keep it. The bucket's meta file may still list
  // the record, so a restart would load the record if the data file reappears. A later erase of the key must therefore
  // still find the entry, so that it writes the delete to the log of deletes.
  if (bucket->gone.load()) {
    index_.mark_unreadable(hash, entry->bucket);
    return miss(DiskCounter::misses);
  }
  if (fd != nullptr && !buckets_.direct()) {
    // With buffered I/O, try the page cache first. read_cached() fails unless all bytes are there. The buffer gets only
    // the normal alignment, because only direct I/O needs a block-aligned buffer.
    Request cached(*entry, std::move(bucket), alignof(std::max_align_t));
    cached.result = io_.read_cached(fd->get(), cached.buffer.data(), cached.bytes(), cached.start);
    if (cached.result >= 0) return validate(cached, key);
    bucket = cached.bucket;
  }
  if (stalled()) return miss(DiskCounter::reads_shed);
  const auto request = std::make_shared<Request>(*entry, std::move(bucket));
  request->in_flight.emplace(progress_);
  switch (submit(request, fd, deadline)) {
    case ReadPool::Outcome::done: break;
    case ReadPool::Outcome::timed_out: return miss(DiskCounter::read_timeouts);
    case ReadPool::Outcome::full: return miss(DiskCounter::reads_shed);
    case ReadPool::Outcome::stopped: return miss(DiskCounter::reads_skipped);
  }
  return validate(*request, key);
} catch (const std::bad_alloc&) {
  return miss(DiskCounter::reads_shed);
}

bool DiskReader::stalled() {
  if (!progress_.stalled()) return false;
  // An io_uring read whose caller has timed out counts as running until reap() collects it. Collect such reads and test
  // again, because they may have completed.
  reap();
  return progress_.stalled();
}

// Runs the read with io_uring on the caller's thread, or else in the thread pool. io_uring is used only if the file is
// already open, because open() could block the caller. If the io_uring read is short, is interrupted, or is rejected
// because of O_DIRECT, the thread pool repeats it.
ReadPool::Outcome DiskReader::submit(const std::shared_ptr<Request>& request, const std::shared_ptr<OwnedFd>& fd,
                                     Deadline deadline) {
  const auto read_in_pool = [&] {
    // Stop waiting before the deadline if the disk has stopped completing reads and more than `read_threads` reads are
    // in flight. Otherwise a hung disk could block as many callers as the queue holds.
    const auto give_up = [this] { return progress_.saturated() && stalled(); };
    return pool_.run([this, request] { read_blocking(*request); }, deadline, give_up);
  };
  if (rings_ == nullptr || fd == nullptr) return read_in_pool();
  RAGFS_PAUSE_POINT("disk.read");
  const uint64_t bytes = request->bytes();
  const std::string name = bucket_data_name(request->bucket->id);
  const auto keep_alive = std::make_shared<std::pair<std::shared_ptr<Request>, std::shared_ptr<OwnedFd>>>(request, fd);
  switch (io_.read_with_ring(*rings_, fd->get(), request->buffer.data(), static_cast<unsigned>(bytes), request->start,
                             name, keep_alive, deadline, request->result)) {
    case RingPool::Outcome::timed_out: return ReadPool::Outcome::timed_out;
    case RingPool::Outcome::busy: return read_in_pool();
    case RingPool::Outcome::done: break;
  }
  const bool complete = request->result == static_cast<ssize_t>(bytes);
  const bool retry = !complete && (request->result >= 0 || request->result == -EINVAL || request->result == -EINTR);
  return retry ? read_in_pool() : ReadPool::Outcome::done;
}

void DiskReader::read_blocking(Request& request) {
  RAGFS_PAUSE_POINT("disk.read");
  if (!status_.usable()) {
    request.result = -ECANCELED;
    return;
  }
  int result = 0;
  const std::shared_ptr<OwnedFd> fd = buckets_.descriptor(*request.bucket, result);
  if (fd == nullptr) {
    request.result = result;
    return;
  }
  const std::string name = bucket_data_name(request.bucket->id);
  request.result = io_.read(fd->get(), request.buffer.data(), request.bytes(), request.start, name);
  if (request.result != -EINVAL || !buckets_.direct()) return;
  // Some file systems accept O_DIRECT in open(), and reject it only in the read. Switch to buffered I/O and read again.
  buckets_.disable_direct();
  OwnedFd buffered;
  request.result = io_.open(name, O_RDONLY, buffered);
  if (request.result == 0) {
    request.result = io_.read(buffered.get(), request.buffer.data(), request.bytes(), request.start, name);
  }
}

std::optional<DiskHit> DiskReader::validate(Request& request, std::string_view key) {
  const DiskIndexEntry& entry = request.entry;
  if (request.result == -ECANCELED) return miss(DiskCounter::reads_skipped);  // the disk is out of service
  if (request.result == -ENOENT) {
    request.bucket->gone.store(true);
    index_.mark_unreadable(entry.hash, entry.bucket);
    return miss(DiskCounter::vanished_files);
  }
  // The read has failed. Leave the index entry readable, because the error may be transient. Count the read as bad,
  // which may lead to a test of the disk, only if the errno may indicate a disk failure, as EIO does.
  if (request.result < 0) {
    if (errno_class(static_cast<int>(-request.result)) == ErrnoClass::check) record_bad_read();
    return miss(DiskCounter::read_errors);
  }
  // Discard the data if the disk went out of service during the read.
  if (!status_.usable()) return miss(DiskCounter::reads_skipped);
  const size_t at = entry.offset - request.start;
  if (static_cast<uint64_t>(request.result) < at + entry.size) {
    index_.mark_unreadable(entry.hash, entry.bucket);
    record_bad_read();
    return miss(DiskCounter::short_reads);
  }
  const auto record = decode_record({request.buffer.data() + at, entry.size});
  if (!record || record->info.generation != entry.generation) {
    index_.mark_unreadable(entry.hash, entry.bucket);
    record_bad_read();
    return miss(DiskCounter::corrupt_records);
  }
  if (record->key != key) return miss(DiskCounter::misses);  // another key has the same hash
  if (is_expired(record->info.expires_at_ms)) return miss(DiskCounter::expired);
  prober_.record_good_read();
  counters_.add(DiskCounter::hits);
  const size_t value_at = static_cast<size_t>(record->value.data() - request.buffer.data());
  return DiskHit{.value = std::move(request.buffer).take(value_at, record->value.size()),
                 .generation = entry.generation,
                 .expires_at_ms = record->info.expires_at_ms,
                 .flags = record->info.flags,
                 .hits = entry.hits};
}

bool DiskReader::is_expired(int64_t expires_at_ms) const {
  return expires_at_ms != 0 && expires_at_ms <= clock_.wall_ns() / 1'000'000;
}

std::optional<DiskHit> DiskReader::miss(DiskCounter reason) {
  counters_.add(reason);
  if (reason != DiskCounter::misses) counters_.add(DiskCounter::misses);
  return std::nullopt;
}

// After several consecutive bad reads, the reclaimer's thread runs a probe: a write and read-back test of the disk.
void DiskReader::record_bad_read() {
  if (prober_.record_bad_read()) reclaimer_.wake();
}

}  // namespace ragfs
