#include "ragfs/locks/manager/abandoned_tokens.h"

#include <algorithm>
#include <vector>

#include "ragfs/clock.h"

namespace ragfs {
namespace {

// After a request with an unknown outcome, a lock file is checked for this long, in case the request still writes its
// token. IntentLock::kExpiryMs allows the same time for a delayed request.
constexpr int64_t kWatchDurationMs = 12'000;
constexpr int64_t kWatchIntervalMs = 500;

// Whether `entry` records exactly this token of `file`, including its time. A token of the same owner ID with an
// earlier time may still be valid: a process whose clock is behind ours may have taken over the lock and written it.
bool is_entry_of(const std::pair<std::string, LockToken>& entry, const std::string& file, const LockToken& token) {
  return entry.second.time_ns == token.time_ns && entry.second.owner == token.owner && entry.first == file;
}

}  // namespace

void AbandonedTokens::add_owner(const std::string& file, const std::string& owner) {
  const int64_t now_ns = Clock::system().wall_ns();
  const MutexLock lock(mutex_);
  std::erase_if(owners_, [&](const auto& entry) { return entry.second < now_ns - expire_ms_ * kNsPerMs; });
  if (owners_.size() < kMaxEntries) owners_[{file, owner}] = now_ns;
}

void AbandonedTokens::add(const std::string& file, const LockToken& token) {
  const MutexLock lock(mutex_);
  if (!tokens_.empty() && is_entry_of(tokens_.back(), file, token)) return;
  if (tokens_.size() == kMaxEntries) tokens_.pop_front();
  tokens_.emplace_back(file, token);
}

bool AbandonedTokens::contains_exactly(const std::string& file, const LockToken& token) const {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(tokens_, [&](const auto& entry) { return is_entry_of(entry, file, token); });
}

bool AbandonedTokens::contains(const std::string& file, const LockToken& token) const {
  if (contains_exactly(file, token)) return true;
  const MutexLock lock(mutex_);
  const auto at = owners_.find({file, token.owner});
  return at != owners_.end() && token.time_ns <= at->second;
}

void AbandonedTokens::watch(const std::string& file) {
  {
    const MutexLock lock(mutex_);
    if (watched_.size() < kMaxEntries) watched_[file] = Deadline::in_ms(kWatchDurationMs);
  }
  (void)task_.wake_at(Deadline::in_ms(kWatchIntervalMs));  // if this fails, the token simply expires
}

Deadline AbandonedTokens::check_watched() {
  std::vector<std::string> files;
  {
    const MutexLock lock(mutex_);
    for (const auto& [file, until] : watched_) files.push_back(file);
    std::erase_if(watched_, [](const auto& entry) { return entry.second.expired(); });
  }
  for (const std::string& file : files) {
    if (!task_.stopping()) remove_if_abandoned_(file);
  }
  const MutexLock lock(mutex_);
  return watched_.empty() ? Deadline::never() : Deadline::in_ms(kWatchIntervalMs);
}

}  // namespace ragfs
