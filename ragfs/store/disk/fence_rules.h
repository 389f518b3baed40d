// FenceRule: test switches that each disable one rule of disk failure handling (docs/internals/cache.md#the-fence).
//
// A test disables a rule with FenceRuleSwitch to show that the rule is needed. Without RAGFS_TEST_HOOKS, fence_rule()
// is the constant `true`. The comment on each rule states the normal behavior, with the rule enabled. The product code
// never calls fence_rule() for some of the rules. For each of those, a patch in tests/mutants adds the call, together
// with the wrong behavior.
//
// To "fence" a disk is to take it out of service. A "check" (disk_fence.h) decides whether an error means that the disk
// has failed. The check calls fstat on the cache directory, and fences the disk if fstat fails too. After a failed open
// or modifying call, the check calls syncfs first. syncfs forces a journal write, which makes XFS on a dead device shut
// down, so that fstat fails. The result of syncfs is ignored, because a single bad block on a healthy disk also makes
// syncfs fail.
//
// A directory is "suspended" while one of its system calls hangs. Reads and offload (the writing of objects that were
// evicted from memory) skip the directory until that call returns.
//
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <cstdint>

#if defined(RAGFS_TEST_HOOKS)
#include <atomic>
#endif

namespace ragfs {

enum class FenceRule : uint8_t {
  kFenceNowClass,  // ENODEV, ENXIO, EROFS and ESHUTDOWN fence the disk at once
  kCheckClass,     // EIO and similar errors trigger a health check of the disk
  // Errors that do not suggest a disk failure, such as ENOSPC and EMFILE, never fence the disk. Turning this rule off
  // has an effect only together with its patch in tests/mutants.
  kIgnoreClass,
  // Only the result of fstat decides whether the disk has failed; a failed syncfs does not fence it. Turning this rule
  // off has an effect only together with its patch in tests/mutants.
  kVerdictIsFstat,
  kSyncOnWriteKind,  // after a failed open or modifying call, the disk's health check runs syncfs
  // After a failed read, the disk's health check does not call syncfs. Turning this rule off has an effect only
  // together with its patch in tests/mutants.
  kNoSyncOnReadKind,
  // However many errors arrive during a health check of the disk, they queue only one more check. Turning this rule off
  // has an effect only together with its patch in tests/mutants.
  kSingleCheck,
  kSyncRateLimit,      // syncfs runs at most once per interval
  kStatWithoutHandle,  // without a directory descriptor, the disk's health check calls stat on the path
  kReadsStop,          // a fenced directory receives no system calls
  kReleaseQueue,       // fencing a disk ends all tasks that write evicted objects to it
  kHandleClosed,       // a fence closes all descriptors, so that the file system can be unmounted
  kSuspendOnHang,      // while a system call hangs, no new I/O starts in the directory
};

#if defined(RAGFS_TEST_HOOKS)

namespace fence_rules_detail {
inline std::atomic<uint32_t> rules_off{0};
}

inline bool fence_rule(FenceRule rule) noexcept {
  return (fence_rules_detail::rules_off.load(std::memory_order_relaxed) >> static_cast<unsigned>(rule) & 1U) == 0;
}

// Disables one rule in the whole process for the lifetime of this object.
class FenceRuleSwitch {
 public:
  explicit FenceRuleSwitch(FenceRule rule) noexcept : bit_(1U << static_cast<unsigned>(rule)) {
    fence_rules_detail::rules_off.fetch_or(bit_);
  }
  ~FenceRuleSwitch() { fence_rules_detail::rules_off.fetch_and(~bit_); }
  FenceRuleSwitch(const FenceRuleSwitch&) = delete;
  FenceRuleSwitch& operator=(const FenceRuleSwitch&) = delete;

 private:
  const uint32_t bit_;
};

#else

constexpr bool fence_rule(FenceRule) noexcept { return true; }

#endif

}  // namespace ragfs
