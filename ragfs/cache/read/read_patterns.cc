#include "ragfs/cache/read/read_patterns.h"

#include <algorithm>
#include <bit>

namespace ragfs {
namespace {

constexpr size_t kMaxReadPatterns = 1024;
constexpr size_t kMaxPatternPaths = 48;
constexpr size_t kMaxFollowerPathBytes = 512;
constexpr unsigned kRememberedVisits = 4;
constexpr int kMinFollowerReaders = 2;

}  // namespace

// Only a follower creates a pattern, so that the many requests that read a single file replace none.
ReadPatterns::Prediction ReadPatterns::begin(uint64_t key) {
  const MutexLock lock(mutex_);
  const auto found = patterns_.find(key);
  if (found == patterns_.end()) return {.visit = {.key = key}, .followers = {}};
  Pattern& pattern = found->second;
  pattern.last_use = ++uses_;
  Prediction prediction{.visit = {.key = key, .number = ++pattern.newest_visit},
                        .is_first_missing = pattern.is_first_missing,
                        .followers = {}};
  for (Follower& follower : pattern.followers) {
    if (std::popcount(follower.readers) >= kMinFollowerReaders && prediction.followers.size() < kMaxFollowers) {
      prediction.followers.push_back(follower.step);
    }
    follower.readers = (follower.readers << 1U) & ((1U << kRememberedVisits) - 1);
  }
  std::erase_if(pattern.followers, [](const Follower& follower) { return follower.readers == 0; });
  std::ranges::sort(prediction.followers, {}, &Step::position);
  return prediction;
}

void ReadPatterns::add_follower(const Visit& visit, const Step& step, bool is_first_missing) {
  if (step.call.path.text().size() > kMaxFollowerPathBytes) return;
  const MutexLock lock(mutex_);
  Pattern& pattern = find_or_add(visit);
  const uint64_t later_visits = pattern.newest_visit - visit.number;  // wraps around if the pattern was replaced
  if (later_visits >= kRememberedVisits) return;
  const unsigned reader = 1U << later_visits;
  pattern.is_first_missing = is_first_missing;
  const auto known =
      std::ranges::find_if(pattern.followers, [&](const Follower& other) { return other.step.call == step.call; });
  if (known != pattern.followers.end()) {
    *known = {.step = step, .readers = known->readers | reader};
  } else if (pattern.followers.size() < kMaxPatternPaths) {
    pattern.followers.push_back({.step = step, .readers = reader});
  }
}

ReadPatterns::Pattern& ReadPatterns::find_or_add(const Visit& visit) {
  if (const auto found = patterns_.find(visit.key); found != patterns_.end()) return found->second;
  if (patterns_.size() >= kMaxReadPatterns) {
    patterns_.erase(std::ranges::min_element(patterns_, {}, [](const auto& entry) { return entry.second.last_use; }));
  }
  return patterns_[visit.key] = {.newest_visit = visit.number, .last_use = ++uses_, .followers = {}};
}

}  // namespace ragfs
