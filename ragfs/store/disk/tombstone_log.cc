#include "ragfs/store/disk/tombstone_log.h"

#include <algorithm>
#include <cerrno>
#include <string>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {
namespace {

constexpr size_t kMaxLogBytes = size_t{1} << 30;
constexpr size_t kMaxPending = 1 << 20;
constexpr int64_t kRetryMs = 200;

std::string_view bytes_of(const std::vector<Tombstone>& batch) {
  return {reinterpret_cast<const char*>(batch.data()), batch.size() * sizeof(Tombstone)};
}

}  // namespace

TombstoneLog::~TombstoneLog() { close(Deadline::in_ms(0)); }

Result<TombstoneLog::Loaded> TombstoneLog::load() {
  Loaded loaded;
  std::string bytes;
  const int result = io_.read_file(kTombstoneFileName, kMaxLogBytes, bytes);
  loaded.missing = result == -ENOENT;
  if (result < 0 && !loaded.missing) return std::unexpected(error_from_errno(-result, kTombstoneFileName));
  if (result == 0) {
    DecodedTombstones decoded = decode_tombstones(bytes, store_);
    loaded.damaged = decoded.state == TombstoneLogState::damaged;
    if (!loaded.damaged) loaded.tombstones = std::move(decoded.tombstones);
  }
  return loaded;
}

Result<void> TombstoneLog::start(const std::vector<Tombstone>& kept) {
  // Always write a new file. The existing file may end in a partial tombstone from an interrupted write, and tombstones
  // that were appended after it would be unreadable.
  if (const int result = rewrite_file(kept); result < 0)
    return std::unexpected(error_from_errno(-result, kTombstoneFileName));
  thread_ = Thread("ragfs-tombstone", [this] { run(); });
  return {};
}

int TombstoneLog::rewrite_file(const std::vector<Tombstone>& kept) {
  const TombstoneHeader header = make_tombstone_header(store_);
  std::string data(reinterpret_cast<const char*>(&header), sizeof header);
  data.append(bytes_of(kept));
  const int replaced = io_.replace_file(kTombstoneFileName, kTombstoneTemporaryName, data);
  // Reopen the file even if replace_file() has failed. Its rename may have succeeded, and tombstones that were appended
  // through the previous descriptor would then go to the replaced file and be lost.
  OwnedFd fd;
  const int opened = io_.open(kTombstoneFileName, O_WRONLY | O_APPEND, fd);
  fd_ = std::move(fd);
  if (replaced < 0) return replaced;
  if (opened < 0) return opened;
  records_.store(kept.size(), std::memory_order_relaxed);
  return 0;
}

bool TombstoneLog::append(uint64_t hash, uint64_t generation, Deadline deadline) {
  const Tombstone tombstone = make_tombstone(store_, hash, generation);
  const MutexLock lock(mutex_);
  // Do not log this delete if the log has stopped, or if too many deletes are waiting to be written. Count that as a
  // failure, so that DiskTier::close() does not mark the shutdown as clean.
  if (stopping_ || abandoned_ || pending_.size() >= kMaxPending) {
    failures_.fetch_add(1, std::memory_order_relaxed);
    return false;
  }
  pending_.push_back(tombstone);
  const uint64_t sequence = ++appended_;
  changed_.notify_all();
  // Wait until this tombstone (the log entry for the delete) is written, unless the disk is known to be slow. That is
  // known while the tombstone of an append() that has timed out is still unwritten (written_ < overdue_). If this call
  // times out, it therefore sets overdue_, which ends its own loop and those of all other waiting calls.
  while (written_ < sequence && written_ >= overdue_ && !abandoned_) {
    if (changed_.wait_until(mutex_, deadline) || written_ >= sequence) continue;
    overdue_ = sequence;
    changed_.notify_all();
  }
  return written_ >= sequence;
}

void TombstoneLog::request_compaction(uint64_t oldest_generation) {
  const MutexLock lock(mutex_);
  compact_below_ = oldest_generation;
  changed_.notify_all();
}

void TombstoneLog::run() {
  while (true) {
    std::vector<Tombstone> batch;
    uint64_t compact_below = 0;
    {
      const MutexLock lock(mutex_);
      while (!stopping_ && !abandoned_ && pending_.empty() && compact_below_ == 0) {
        changed_.wait_until(mutex_, Deadline::never());
      }
      if (abandoned_) break;
      if (stopping_ && pending_.empty()) return;
      batch.swap(pending_);
      compact_below = std::exchange(compact_below_, 0);
    }
    const bool done = batch.empty() || write_batch(batch);
    if (done && compact_below != 0) compact(compact_below);
    const MutexLock lock(mutex_);
    if (done) {
      written_ += batch.size();
      changed_.notify_all();
      continue;
    }
    failures_.fetch_add(1, std::memory_order_relaxed);
    batch.insert(batch.end(), pending_.begin(), pending_.end());
    pending_ = std::move(batch);
    if (stopping_) return;
    if (!abandoned_) changed_.wait_until(mutex_, Deadline::in_ms(kRetryMs));
  }
  fd_.close();  // only reached after abandon()
}

bool TombstoneLog::write_batch(const std::vector<Tombstone>& batch) {
  RAGFS_PAUSE_POINT("disk.tombstone");
  const std::string_view data = bytes_of(batch);
  if (io_.append(fd_.get(), data, kTombstoneFileName) == static_cast<ssize_t>(data.size())) {
    records_.fetch_add(batch.size(), std::memory_order_relaxed);
    return true;
  }
  // The failed write may have left a partial tombstone, which would make all later tombstones unreadable. Rewrite the
  // file without it.
  if (const auto loaded = load(); loaded && loaded->trusted()) rewrite_file(loaded->tombstones);
  return false;
}

void TombstoneLog::compact(uint64_t oldest_generation) {
  auto loaded = load();
  // Do not rewrite a damaged or missing log. The next recovery must see the damage, or it would load the stored records
  // although some of their deletes are lost.
  if (!loaded || !loaded->trusted()) return;
  std::erase_if(loaded->tombstones, [&](const Tombstone& t) { return t.generation < oldest_generation; });
  RAGFS_PAUSE_POINT("disk.log_rewrite");
  rewrite_file(loaded->tombstones);
  RAGFS_PAUSE_POINT("disk.log_rewritten");
}

void TombstoneLog::abandon() {
  const MutexLock lock(mutex_);
  abandoned_ = true;
  changed_.notify_all();
}

uint64_t TombstoneLog::pending() const {
  const MutexLock lock(mutex_);
  return appended_ - written_;
}

bool TombstoneLog::close(Deadline deadline) {
  if (!thread_.joinable()) return false;
  bool all = true;
  {
    const MutexLock lock(mutex_);
    while (written_ < appended_ && !abandoned_) {
      if (!changed_.wait_until(mutex_, deadline)) break;
    }
    all = written_ == appended_ && !abandoned_;
    stopping_ = true;
    changed_.notify_all();
  }
  thread_.join();
  if (all) all = io_.fdatasync(fd_.get(), kTombstoneFileName) == 0;
  fd_.close();
  return all;
}

}  // namespace ragfs
