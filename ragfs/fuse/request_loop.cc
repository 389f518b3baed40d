#include "ragfs/fuse/request_loop.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <utility>

#include "ragfs/fuse/libfuse.h"

namespace ragfs::fuse {

Result<void> RequestLoop::start(fuse_session* session, std::function<void()> on_unmount) {
  session_ = session;
  on_unmount_ = std::move(on_unmount);
  // Make /dev/fuse non-blocking, and let the thread that receives requests wait in poll() for either a request or
  // `stop_event_`. stop() could not end a blocking read() of the device without sending a signal.
  stop_event_ = OwnedFd(PosixFiles::system(), ::eventfd(0, EFD_CLOEXEC));
  if (!stop_event_ || ::fcntl(fuse_session_fd(session), F_SETFL, O_NONBLOCK) != 0) {
    return std::unexpected(error_from_errno(errno, "cannot wait for FUSE requests"));
  }
  return pool_.wake();
}

void RequestLoop::stop() {
  stopping_ = true;
  if (stop_event_) (void)::eventfd_write(stop_event_.get(), 1);
  pool_.stop();
}

void RequestLoop::before_blocking() {
  if (leader_.load() != std::this_thread::get_id()) return;
  leader_ = std::thread::id();
  // Wake another thread of the pool, which becomes the leader and receives the next requests. The result is ignored:
  // the pool already has a thread, namely this one, so wake() can fail only after stop().
  (void)pool_.wake();
}

void RequestLoop::lead() {
  constexpr size_t kHeaderBytes = 4096;
  ByteBuffer buffer(kHeaderBytes + kMaxWriteBytes);
  leader_ = std::this_thread::get_id();
  while (leader_.load() == std::this_thread::get_id()) {
    fuse_buf request = {};
    request.mem = buffer.data();
    request.size = receive(buffer);
    if (request.size == 0) return;
    requests_.fetch_add(1, std::memory_order_relaxed);
    fuse_session_process_buf(session_, &request);
  }
}

size_t RequestLoop::receive(ByteBuffer& buffer) {
  const int device = fuse_session_fd(session_);
  while (!stopping_) {
    const ssize_t size = ::read(device, buffer.data(), buffer.capacity());
    if (size > 0) return static_cast<size_t>(size);
    // Go on after ENOENT, which only means that a request was interrupted before it was read. Any unexpected error ends
    // the loop; after an unmount, that error is ENODEV.
    if (size == 0 || (errno != EAGAIN && errno != EINTR && errno != ENOENT)) {
      if (on_unmount_) on_unmount_();
      break;
    }
    std::array<pollfd, 2> events = {{{device, POLLIN, 0}, {stop_event_.get(), POLLIN, 0}}};
    (void)::poll(events.data(), events.size(), -1);
  }
  return 0;
}

}  // namespace ragfs::fuse
