#include "ragfs/cache/read/client_request.h"

#include <algorithm>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

constexpr int64_t kEarlyChecksMs = 2'000;
// A request forgets further locks and listings, which only costs checks.
constexpr size_t kMaxRememberedLocks = 256;
constexpr size_t kMaxRememberedListings = 64;

}  // namespace

ClientRequest::ClientRequest(Kind kind, std::string_view label)
    : kind_(kind),
      label_hash_(hash64(label)),
      early_checks_end_(Deadline::in_ms(kEarlyChecksMs)),
      has_ended_(kind == Kind::job),
      newest_result_ns_(Clock::system().monotonic_ns()) {}

int64_t ClientRequest::max_check_age_ns() const {
  return uses_early_checks() ? Clock::system().monotonic_ns() - newest_result_ns_.load() : 0;
}

void ClientRequest::on_result(int64_t known_since_ns) {
#ifdef RAGFS_TEST_HOOKS
  if (ignores_results_.load()) return;
#endif
  int64_t newest_ns = newest_result_ns_.load();
  while (newest_ns < known_since_ns && !newest_result_ns_.compare_exchange_weak(newest_ns, known_since_ns)) {
  }
}

void ClientRequest::on_lock(std::string_view lock_set, std::vector<LockedPath> paths) {
  const MutexLock lock(mutex_);
  for (LockedPath& path : paths) {
    if (locks_.size() < kMaxRememberedLocks) locks_.emplace_back(lock_set, std::move(path));
  }
}

void ClientRequest::on_unlock(std::string_view lock_set) {
  const MutexLock lock(mutex_);
  std::erase_if(locks_, [&](const auto& held) { return held.first == lock_set; });
}

bool ClientRequest::holds_lock_of(PathView path) const {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(locks_, [&](const auto& held) {
    const PathView locked = held.second.path;
    return held.second.is_tree ? path.is_within(locked) : (path == locked || path.parent() == locked);
  });
}

void ClientRequest::on_listing(PathView directory) {
  if (kind_ == Kind::job) return;
  const MutexLock lock(mutex_);
  const bool is_covered = std::ranges::any_of(listed_, [&](const Path& listed) { return directory.is_within(listed); });
  if (!is_covered && listed_.size() < kMaxRememberedListings) listed_.emplace_back(directory);
}

bool ClientRequest::exempts_abstract_of(PathView directory) const {
  if (kind_ == Kind::job) return true;
  const MutexLock lock(mutex_);
  return std::ranges::any_of(
      listed_, [&](const Path& listed) { return directory != listed.view() && directory.is_within(listed); });
}

}  // namespace ragfs
