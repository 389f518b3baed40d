#include "ragfs/base/random.h"

#include <fmt/format.h>
#include <sys/random.h>

#include <array>
#include <cstdlib>
#include <span>

#include "ragfs/base/scheduler.h"

namespace ragfs {
namespace {

void fill_randomly(std::span<uint64_t> values) {
#if defined(RAGFS_TEST_HOOKS)
  if (auto* const scheduler = Scheduler::current(); scheduler != nullptr) {
    for (uint64_t& value : values) value = scheduler->random();
    return;
  }
#endif
  // After boot, a request this small is neither short nor blocking. There is no safe fallback if it fails.
  if (::getrandom(values.data(), values.size_bytes(), 0) != static_cast<ssize_t>(values.size_bytes())) std::abort();
}

}  // namespace

uint64_t random_u64() {
  uint64_t value = 0;
  fill_randomly({&value, 1});
  return value;
}

std::string random_uuid() {
  std::array<uint64_t, 2> bits = {};
  fill_randomly(bits);
  const uint64_t high = (bits[0] & ~uint64_t{0xf000}) | 0x4000;               // version 4
  const uint64_t low = (bits[1] & ~(uint64_t{3} << 62)) | uint64_t{2} << 62;  // the RFC's variant
  return fmt::format("{:08x}-{:04x}-{:04x}-{:04x}-{:012x}", high >> 32, high >> 16 & 0xffff, high & 0xffff, low >> 48,
                     low & 0xffffffffffff);
}

}  // namespace ragfs
