#include "ragfs/coordination/host/host_log_source.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <fstream>

#include "ragfs/base/exhaustion.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/ring_log.h"

namespace ragfs {
namespace {

// A log in this process's own memory, used when the host's log in shared memory (the shared ring) cannot be opened.
// is_replaced() tries to open the shared ring once a minute, and returns true once that has succeeded, so that the node
// changes to the shared ring.
class FallbackRing final : public InvalidationLog {
 public:
  FallbackRing(const HostTree& tree, const Clock& clock)
      : directory_(tree.ring_directory), tree_hash_(tree.tree_hash), clock_(clock), ring_(private_ring(clock)) {}

  const std::string& id() const override { return ring_->id(); }
  const std::atomic<uint64_t>* shared_head() const override { return ring_->shared_head(); }
  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
    return ring_->exchange(after, entry, deadline);
  }
  bool is_replaced() const override {
    if (!replaced_ && clock_.monotonic_ns() >= retry_at_ns_) {
      retry_at_ns_ = clock_.monotonic_ns() + kRetryNs;
      if (open_ring(directory_, tree_hash_, false)) replaced_ = true;
    }
    return replaced_;
  }

 private:
  static constexpr int64_t kRetryNs = 60 * kNsPerSec;

  const std::string directory_;
  const uint64_t tree_hash_;
  const Clock& clock_;
  const std::shared_ptr<InvalidationLog> ring_;
  mutable std::atomic<int64_t> retry_at_ns_{clock_.monotonic_ns() + kRetryNs};
  mutable std::atomic<bool> replaced_{false};
};

class HostLogSource final : public LogSource {
 public:
  HostLogSource(HostTree tree, const Clock& clock) : tree_(std::move(tree)), clock_(clock) {}

  Result<LogGrant> acquire(LogNeed need, uint64_t failed, Deadline) override {
    if (grant_.log == nullptr || grant_.log->is_replaced()) {
      RAGFS_RETURN_IF_ERROR(join(false));
    } else if (need == LogNeed::write && failed == grant_.epoch) {
      // A writer has failed to use the ring, so replace the ring. A reader's failure is not enough: a reader waits only
      // briefly for the ring's lock, which does not show that the lock's holder is stopped.
      RAGFS_RETURN_IF_ERROR(join(true));
    }
    return grant_;
  }

 private:
  Result<void> join(bool replace) {
    Result<std::shared_ptr<InvalidationLog>> ring = open_ring(tree_.ring_directory, tree_.tree_hash, replace, clock_);
    if (ring && grant_.log != nullptr && (*ring)->id() == grant_.log->id()) return {};
    const auto open_fallback = [&]() -> Result<std::shared_ptr<InvalidationLog>> {
      return std::make_shared<FallbackRing>(tree_, clock_);
    };
    RAGFS_ASSIGN_OR_RETURN(auto log, ring ? ring : catch_exhaustion(open_fallback));
    grant_.mode = CoordinationMode::host;
    grant_.log = std::move(log);
    const uint64_t hash = hash64(grant_.log->id());
    grant_.epoch = std::max<uint64_t>(hash, 1);
    // The tag tells the other processes on this host which log this process uses. Set its lowest bit, because the tag 0
    // means a process that uses Redis or no log.
    const uint32_t tag = static_cast<uint32_t>(hash >> 32) | 1;
    grant_.presence = make_presence(tree_, tag, ring ? "" : ring.error().message);
    return {};
  }

  const HostTree tree_;
  const Clock& clock_;
  LogGrant grant_;
};

}  // namespace

std::unique_ptr<LogSource> make_host_log_source(HostTree tree, const Clock& clock) {
  return std::make_unique<HostLogSource>(std::move(tree), clock);
}

std::string host_id(const std::string& ring_directory) {
  std::string boot_id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot_id;
  struct stat status = {};
  if (boot_id.empty() || ::stat(ring_directory.c_str(), &status) != 0) return random_uuid();
  return fmt::format("{}-{:x}-{:x}", boot_id, status.st_dev, status.st_ino);
}

}  // namespace ragfs
