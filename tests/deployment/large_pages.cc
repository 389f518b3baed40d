// A library for LD_PRELOAD that makes memory calls behave as on a kernel with 64 KiB pages.
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>

namespace {

constexpr size_t kLargePageBytes = size_t{64} << 10;

// Like the kernel, rejects an unaligned address and rounds the length up.
int call_on_pages(int number, void* address, size_t bytes, int argument) {
  if (reinterpret_cast<uintptr_t>(address) % kLargePageBytes != 0) {
    errno = EINVAL;
    return -1;
  }
  const size_t pages = (bytes + kLargePageBytes - 1) / kLargePageBytes;
  return static_cast<int>(::syscall(number, address, pages * kLargePageBytes, argument));
}

}  // namespace

extern "C" {

[[gnu::visibility("default")]] int getpagesize() noexcept { return kLargePageBytes; }

[[gnu::visibility("default")]] int mprotect(void* address, size_t bytes, int protection) noexcept {
  return call_on_pages(SYS_mprotect, address, bytes, protection);
}

[[gnu::visibility("default")]] int madvise(void* address, size_t bytes, int advice) noexcept {
  return call_on_pages(SYS_madvise, address, bytes, advice);
}
}
