#include "ragfs/server/limits/spool_budget.h"

#include <fmt/format.h>

#include <memory>

#include "ragfs/base/check.h"

namespace ragfs::server {

class SpoolBudget::Reservation {
 public:
  Reservation(SpoolBudget& budget, size_t caller) : budget_(budget), caller_(caller) {}
  ~Reservation() {
    if (bytes_ > 0) budget_.resize(caller_, bytes_, 0);
  }
  Reservation(const Reservation&) = delete;
  Reservation& operator=(const Reservation&) = delete;

  Result<void> set(uint64_t bytes) {
    if (bytes > budget_.max_file_bytes()) {
      return fail_client_safe(
          ErrorCode::too_large,
          fmt::format("the message exceeds {} bytes; request less, or raise server.max_spooled_bytes",
                      budget_.max_file_bytes()));
    }
    if (!budget_.resize(caller_, bytes_, bytes)) {
      return fail_client_safe(ErrorCode::would_block, "too many large transfers; nothing was done; try again");
    }
    bytes_ = bytes;
    return {};
  }

 private:
  SpoolBudget& budget_;
  const size_t caller_;
  uint64_t bytes_ = 0;
};

std::function<Result<void>(uint64_t)> SpoolBudget::reservation(size_t caller) {
  return [held = std::make_shared<Reservation>(*this, caller)](uint64_t bytes) { return held->set(bytes); };
}

bool SpoolBudget::resize(size_t caller, uint64_t old_bytes, uint64_t new_bytes) {
  const auto resized = [&](Usage usage) {
    RAGFS_DCHECK(usage.bytes >= old_bytes);
    return Usage{usage.bytes - old_bytes + new_bytes, usage.files - (old_bytes > 0 ? 1 : 0) + (new_bytes > 0 ? 1 : 0)};
  };
  const MutexLock lock(mutex_);
  const auto found = by_caller_.find(caller);
  const Usage own = resized(found == by_caller_.end() ? Usage() : found->second);
  const Usage total = resized(total_);
  if (total.bytes > max_bytes_ || total.files > kMaxFiles) return false;
  if (caller != 0 && (own.bytes > token_share(max_bytes_) || own.files > token_share(kMaxFiles))) return false;
  total_ = total;
  if (own.files == 0) {
    RAGFS_DCHECK(own.bytes == 0);
    by_caller_.erase(caller);
  } else {
    by_caller_[caller] = own;
  }
  return true;
}

}  // namespace ragfs::server
