// SlowFileSystem: a wrapper that delays and counts reads, for the read coalescing benchmark.
//
// Thread-safety: the same as that of the wrapped file system.
#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs::bench {

class SlowFileSystem final : public FileSystemWrapper {
 public:
  SlowFileSystem(std::shared_ptr<FileSystem> inner, int64_t read_ms)
      : FileSystemWrapper(std::move(inner)), read_ms_(read_ms) {}
  uint64_t reads() const { return reads_.load(); }

  Result<FileContent> read_file(const Context& ctx, PathView path) override {
    ++reads_;
    std::this_thread::sleep_for(std::chrono::milliseconds(read_ms_));
    return inner_->read_file(ctx, path);
  }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    ++reads_;
    std::this_thread::sleep_for(std::chrono::milliseconds(read_ms_));
    return inner_->read(ctx, path, offset, size);
  }

 private:
  const int64_t read_ms_;
  std::atomic<uint64_t> reads_{0};
};

}  // namespace ragfs::bench
