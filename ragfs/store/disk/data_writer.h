// DataWriter: writes a bucket's data file sequentially, in aligned chunks. The caller syncs the file.
//
// A file smaller than one chunk is written on the caller's thread. For a larger file, a background thread writes full
// chunks while the caller fills the next ones, so that checksums and copies overlap with disk I/O.
//
// Thread-safety: one thread at a time.
#pragma once

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <deque>
#include <memory>
#include <new>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/store/disk/aligned_buffer.h"
#include "ragfs/store/disk/disk_io.h"

namespace ragfs {

class DataWriter {
 public:
  static constexpr size_t kChunkBytes = size_t{1} << 20;  // size of one write
  static constexpr size_t kMaxChunks = 4;

  // `fd` refers to a new, empty file. `io`, `fd` and `name` must outlive this object.
  DataWriter(DiskIo& io, int fd, const std::string& name) : io_(io), fd_(fd), name_(name) {}

  // append(), pad_to() and finish() return 0 or a negated errno. Chunks are written in the background, so the error may
  // come from data that an earlier call has appended.
  int append(std::string_view bytes) {
    while (!bytes.empty()) {
      if (filling_ == nullptr) filling_ = acquire_buffer();
      if (filling_ == nullptr) return -ENOMEM;
      const size_t part = std::min(bytes.size(), kChunkBytes - filled_);
      std::memcpy(filling_->data() + filled_, bytes.data(), part);
      filled_ += part;
      size_ += part;
      bytes.remove_prefix(part);
      if (filled_ < kChunkBytes) continue;
      if (const int result = submit(); result < 0) return result;
    }
    return 0;
  }
  // Appends zeros up to `offset`.
  int pad_to(uint64_t offset) {
    static constexpr char kZeros[kBlockBytes] = {};
    int result = 0;
    while (result == 0 && size_ < offset) result = append({kZeros, std::min<uint64_t>(offset - size_, sizeof kZeros)});
    return result;
  }
  // Pads the file to a block boundary and waits until everything is written.
  int finish() {
    if (const int result = pad_to(round_up(size_, kBlockBytes)); result < 0) return result;
    if (size_ < kChunkBytes) return filled_ == 0 ? 0 : write(*filling_, filled_);
    if (filled_ > 0) {
      if (const int result = submit(); result < 0) return result;
    }
    const MutexLock lock(mutex_);
    while (!queue_.empty()) changed_.wait_until(mutex_, Deadline::never());
    return result_;
  }
  uint64_t size() const { return size_; }

 private:
  struct Chunk {
    std::unique_ptr<AlignedBuffer> buffer;
    size_t bytes = 0;
  };

  // Returns nullptr if memory has run out.
  std::unique_ptr<AlignedBuffer> acquire_buffer() try {
    if (allocated_ < kMaxChunks) {
      auto buffer = std::make_unique<AlignedBuffer>(kChunkBytes);
      ++allocated_;
      return buffer;
    }
    const MutexLock lock(mutex_);
    while (free_buffers_.empty()) changed_.wait_until(mutex_, Deadline::never());
    std::unique_ptr<AlignedBuffer> chunk = std::move(free_buffers_.back());
    free_buffers_.pop_back();
    return chunk;
  } catch (const std::bad_alloc&) {
    return nullptr;
  }
  // Queues the current chunk for the background thread.
  int submit() {
    {
      const MutexLock lock(mutex_);
      queue_.push_back({std::move(filling_), std::exchange(filled_, 0)});
    }
    if (!pool_.wake()) write_chunks();  // if no thread can be started, write on the caller's thread
    const MutexLock lock(mutex_);
    return result_;
  }
  void write_chunks() {
    while (const Chunk* chunk = next_chunk()) {
      if (write_result_ == 0) write_result_ = write(*chunk->buffer, chunk->bytes);
      const MutexLock lock(mutex_);
      result_ = write_result_;
      free_buffers_.push_back(std::move(queue_.front().buffer));
      queue_.pop_front();
      changed_.notify_all();
    }
  }
  // Returns the first chunk of the queue, or nullptr if the queue is empty. The pointer stays valid after the lock is
  // released, because deque::push_back() does not move the existing elements.
  const Chunk* next_chunk() {
    const MutexLock lock(mutex_);
    return queue_.empty() ? nullptr : &queue_.front();
  }
  int write(const AlignedBuffer& chunk, size_t bytes) {
    RAGFS_PAUSE_POINT("disk.write_data");
    const int result = io_.write(fd_, {chunk.data(), bytes}, written_, name_);
    if (result == 0) written_ += bytes;
    return result;
  }

  DiskIo& io_;
  const int fd_;
  const std::string& name_;
  std::unique_ptr<AlignedBuffer> filling_;
  size_t filled_ = 0;
  size_t allocated_ = 0;
  uint64_t size_ = 0;
  // Once the background thread exists, only that thread uses written_ and write_result_, so they need no lock.
  uint64_t written_ = 0;
  int write_result_ = 0;  // the first error of a write, or 0
  Mutex mutex_;
  CondVar changed_;
  std::deque<Chunk> queue_ RAGFS_GUARDED_BY(mutex_);  // the front chunk is being written
  std::vector<std::unique_ptr<AlignedBuffer>> free_buffers_ RAGFS_GUARDED_BY(mutex_);
  int result_ RAGFS_GUARDED_BY(mutex_) = 0;
  ThreadPool pool_{{.name = "ragfs-bucket"}, [this] { write_chunks(); }};
};

}  // namespace ragfs
