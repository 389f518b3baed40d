#include "ragfs/base/asymmetric_barrier.h"

#include <linux/membarrier.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

namespace ragfs {
namespace {

long membarrier(int command) { return ::syscall(SYS_membarrier, command, 0, 0); }

}  // namespace

bool AsymmetricBarrier::register_process() noexcept {
#if defined(__SANITIZE_THREAD__)
  return false;  // ThreadSanitizer cannot see the ordering that membarrier() provides
#else
  return membarrier(MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED) == 0;
#endif
}

void AsymmetricBarrier::heavy() noexcept {
  if (!kExpedited) return;  // without membarrier(), store_before_loads() executes a full barrier itself
  if (membarrier(MEMBARRIER_CMD_PRIVATE_EXPEDITED) == 0) return;
  // A child of fork() may have to register again. If the call still fails, callers of store_before_loads() would run
  // without a barrier, so the process cannot continue safely.
  const bool retry_succeeded =
      errno == EPERM && register_process() && membarrier(MEMBARRIER_CMD_PRIVATE_EXPEDITED) == 0;
  if (!retry_succeeded) std::abort();
}

}  // namespace ragfs
