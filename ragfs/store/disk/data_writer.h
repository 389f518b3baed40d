// DataWriter: writes a bucket's data file from beginning to end, in aligned stages.
//
// A short file is written by the caller; of a longer one a thread writes the stages while the next ones are filled, so
// that neither checksums and copies nor waking each other costs time of the disk. Not for: syncing. Thread-safety: one
// thread at a time.
#pragma once

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <deque>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/sync.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/disk/disk_io.h"

namespace ragfs {

class DataWriter {
 public:
  static constexpr size_t kStageBytes = size_t{1} << 20;  // of one write
  static constexpr size_t kMaxStages = 4;

  // `fd`, of a new file named `name`, and `io` must outlive it.
  DataWriter(DiskIo& io, int fd, const std::string& name) : io_(io), fd_(fd), name_(name) {}
  ~DataWriter() {
    if (!thread_.joinable()) return;
    {
      const MutexLock lock(mutex_);
      ended_ = true;
      changed_.notify_all();
    }
    thread_.join();
  }
  DataWriter(const DataWriter&) = delete;
  DataWriter& operator=(const DataWriter&) = delete;

  // Zeros up to `offset`, then `bytes`. An error may be of an earlier stage.
  int put(uint64_t offset, std::string_view bytes) {
    while (at_ < offset) {
      static constexpr char kZeros[kBlockBytes] = {};
      if (const int result = append({kZeros, std::min<uint64_t>(offset - at_, sizeof kZeros)}); result < 0)
        return result;
    }
    return append(bytes);
  }
  // The last stage, filled up to a block; returns when everything is written.
  int finish() {
    const uint64_t end = round_up(at_, kBlockBytes);
    if (const int result = put(end, {}); result < 0) return result;
    if (!thread_.joinable()) return filled_ == 0 ? 0 : write(*filling_, filled_);
    if (filled_ > 0) {
      if (const int result = hand_over(); result < 0) return result;
    }
    const MutexLock lock(mutex_);
    while (!full_.empty()) changed_.wait_until(mutex_, Deadline::never());
    return result_;
  }
  uint64_t size() const { return at_; }

 private:
  struct Stage {
    std::unique_ptr<AlignedBuffer> buffer;
    size_t bytes = 0;
  };

  int append(std::string_view bytes) {
    while (!bytes.empty()) {
      if (filling_ == nullptr) filling_ = empty_stage();
      const size_t part = std::min(bytes.size(), kStageBytes - filled_);
      std::memcpy(filling_->data() + filled_, bytes.data(), part);
      filled_ += part;
      at_ += part;
      bytes.remove_prefix(part);
      if (filled_ < kStageBytes) continue;
      if (const int result = hand_over(); result < 0) return result;
    }
    return 0;
  }
  std::unique_ptr<AlignedBuffer> empty_stage() {
    if (made_ < kMaxStages) {
      ++made_;
      return std::make_unique<AlignedBuffer>(kStageBytes);
    }
    const MutexLock lock(mutex_);
    while (empty_.empty()) changed_.wait_until(mutex_, Deadline::never());
    std::unique_ptr<AlignedBuffer> stage = std::move(empty_.back());
    empty_.pop_back();
    return stage;
  }
  // Gives the stage to the thread.
  int hand_over() {
    const MutexLock lock(mutex_);
    full_.push_back({std::move(filling_), std::exchange(filled_, 0)});
    changed_.notify_all();
    if (!thread_.joinable()) thread_ = std::thread([this] { write_stages(); });
    return result_;
  }
  void write_stages() {
    int result = 0;
    while (const Stage* stage = next_stage()) {
      if (result == 0) result = write(*stage->buffer, stage->bytes);
      const MutexLock lock(mutex_);
      result_ = result;
      empty_.push_back(std::move(full_.front().buffer));
      full_.pop_front();
      changed_.notify_all();
    }
  }
  // nullptr at the end. It stays where it is while others are added behind it.
  const Stage* next_stage() {
    const MutexLock lock(mutex_);
    while (full_.empty() && !ended_) changed_.wait_until(mutex_, Deadline::never());
    return full_.empty() ? nullptr : &full_.front();
  }
  int write(const AlignedBuffer& stage, size_t bytes) {
    RAGFS_PAUSE_POINT("disk.write_data");
    const ssize_t put = io_.write(fd_, {stage.data(), bytes}, written_, name_);
    if (put < 0) return static_cast<int>(put);
    if (static_cast<size_t>(put) < bytes) return -ENOSPC;  // a short write: what the next one would say
    written_ += bytes;
    return 0;
  }

  DiskIo& io_;
  const int fd_;
  const std::string& name_;
  std::unique_ptr<AlignedBuffer> filling_;
  size_t filled_ = 0;
  size_t made_ = 0;
  uint64_t at_ = 0;
  uint64_t written_ = 0;  // of whoever writes: the thread once there is one
  Mutex mutex_;
  CondVar changed_;
  std::deque<Stage> full_ RAGFS_GUARDED_BY(mutex_);  // the first is being written
  std::vector<std::unique_ptr<AlignedBuffer>> empty_ RAGFS_GUARDED_BY(mutex_);
  bool ended_ RAGFS_GUARDED_BY(mutex_) = false;
  int result_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::thread thread_;
};

}  // namespace ragfs
