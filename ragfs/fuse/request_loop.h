// RequestLoop: receives the kernel's requests and runs their handlers, in the leader/followers pattern.
//
// One thread, the leader, receives a request and handles it itself, so a cache hit needs no switch to another thread. A
// handler that is about to block calls before_blocking(). That call makes another thread the leader, while the handler
// continues on its own thread. This class has no queue: if all threads are blocked, requests wait in the kernel.
// Thread safety: call start() and stop() from one thread; the other methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <thread>

#include "ragfs/base/file_io.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/bytes.h"

struct fuse_session;

namespace ragfs::fuse {

inline constexpr size_t kMaxWriteBytes = 1 << 20;  // the most data in one WRITE request

class RequestLoop {
 public:
  static constexpr size_t kMaxThreads = 128;

  // Starts receiving requests. `session` must be mounted, and stay so until stop() has returned. `on_unmount` is called
  // if the kernel ends the connection. Errors: io.
  Result<void> start(fuse_session* session, std::function<void()> on_unmount);
  // Stops receiving requests, and waits for the running handlers. It cannot be undone, and further calls do nothing.
  void stop();

  // One thread at a time, the leader, receives the kernel's requests. If the calling thread is the leader, this makes
  // another thread the leader, so that requests are still received while the caller blocks. It does nothing on any
  // other thread.
  void before_blocking();
  uint64_t requests() const { return requests_.load(std::memory_order_relaxed); }

 private:
  void lead();
  // Waits for a request and returns its size, or 0 if the loop ends.
  size_t receive(ByteBuffer& buffer);

  fuse_session* session_ = nullptr;
  std::function<void()> on_unmount_;
  OwnedFd stop_event_;
  std::atomic<bool> stopping_{false};
  std::atomic<std::thread::id> leader_;
  std::atomic<uint64_t> requests_{0};
  ThreadPool pool_{{.name = "ragfs-fuse", .max_threads = kMaxThreads}, [this] { lead(); }};
};

}  // namespace ragfs::fuse
