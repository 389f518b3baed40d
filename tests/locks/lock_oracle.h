// LockOracle: compares the results of path-lock calls with the contents of a simulated bucket.
//
// A lock "has a token" if one of the two lock files of its path names its owner and holder, and has the lock's kind or
// a stronger one. The token is "live" until it expires. The oracle reports these violations:
// - overlap: a lock is granted, or passes a check, while a conflicting lock of another owner is held with a live token.
// - missed loss: a check passes, although the token was absent or another process's adoption during the whole check.
//   Or it passes although a slow renewal has created the file again after the token had expired.
// - leak: a process renews a token although the adopter of that lock has released it.
// - lost update: a holder has read a file and passed its check, but the bucket has other content.
// - wrong delete: a DELETE for one token has removed the live token of the next holder.
//
// The protocol has limits even if every process searches the store. The method that applies an exception explains it.
// A "disturbance" is an event that can take a token from a running holder: a pause of a process beyond the expiry, a
// removal or move without a lock, a new epoch, or a revival (see observe()).
// Thread safety: all threads must be controlled by one DeterministicScheduler.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <list>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "ragfs/locks/manager/lock_token.h"
#include "tests/locks/simulated_process.h"

namespace ragfs {

class LockOracle {
 public:
  // The locks of one acquisition or adoption.
  struct Holding {
    int process = 0;
    std::string owner;
    std::vector<LockRequest> locks;
    int64_t began_ns = 0;            // of the acquisition; 0 after an adoption, which does not search
    bool is_mutex = false;           // only an exact lock of a directory
    int64_t searched_ns = began_ns;  // a nested lock relies on the search of its outer lock
    std::string holder_id = {};      // "" if any token of the owner counts
    bool is_held = true;
    bool was_recreated = false;
    std::vector<bool> has_token = {};         // for each lock
    std::vector<bool> is_lost_in_check = {};  // for each lock: it has been unusable since begin_check()
  };

  explicit LockOracle(BucketState& bucket) : bucket_(bucket) {
    bucket.on_change = [this] { observe(); };
    // observe() misses a revival during an acquisition, which a renewal in the background can cause.
    bucket.on_recreation = std::bind_front(&LockOracle::on_recreation, this);
    bucket.on_wrong_delete = [this](const WrongDelete& request) { judge(request); };
  }

  static int64_t now_ns() { return Clock::system().monotonic_ns(); }
  const std::vector<std::string>& violations() const { return violations_; }

  // The result is valid as long as the oracle.
  Holding& on_granted(Holding granted) {
    for (const Holding& outer : holdings_) {
      const auto is_above = [&](const LockRequest& lock) { return is_descendant(granted.locks[0].path, lock.path); };
      if (!outer.is_held || outer.process != granted.process || std::ranges::none_of(outer.locks, is_above)) continue;
      granted.searched_ns = std::min(granted.searched_ns, outer.searched_ns);
    }
    Holding& holding = holdings_.emplace_back(std::move(granted));
    for (const LockRequest& lock : holding.locks) holding.has_token.push_back(!tokens_of(holding, lock).empty());
    holding.is_lost_in_check.resize(holding.locks.size());
    // A disturbance may take the token after the last step of the acquisition, and before that returns. The exact lock
    // of a directory notices a removal by OpenViking's own module only at its first check.
    const bool is_checked_later = holding.is_mutex && last_unlogged_removal_ns_ >= holding.began_ns;
    find_overlaps(holding, /*needs_token=*/is_disturbed_since(holding.began_ns) || is_checked_later);
    return holding;
  }
  void on_offered(const Holding& holding) { offered_.insert(holding.owner); }
  void on_unlogged_removal() { last_unlogged_removal_ns_ = now_ns(); }
  // `owners` have ended all their locks, and the last of their tokens was written before the wall clock time
  // `ended_ns`.
  void check_for_leaks(const std::set<std::string>& owners, int64_t ended_ns) {
    for (const auto& [key, content] : bucket_.objects) {
      const Result<LockToken> token = parse_lock_token(content);
      if (!token || token->time_ns < ended_ns) continue;
      const std::string owner(token->has_holder() ? token->owner_id() : token->owner);
      if (!owners.contains(owner)) continue;
      // The sender of a handoff cannot tell that its renewal has crossed both the adoption and the release.
      if (!recreated_.contains(owner)) report("leak", key);
    }
  }

  void begin_check(Holding& holding) {
    for (size_t i = 0; i < holding.locks.size(); ++i) holding.is_lost_in_check[i] = !may_use(holding, holding.locks[i]);
  }
  void on_check_passed(const Holding& holding) {
    find_overlaps(holding, /*needs_token=*/true);
    if (holding.was_recreated && !displaced_.contains({holding.process, holding.owner})) {
      return report("missed loss", fmt::format("process {} has recreated an expired token", holding.process));
    }
    // The intent of a running removal is missing from the log of a new epoch, so only its commit ends a known token.
    if (unlocked_removals_ > 0 && last_epoch_ns_ > first_removal_ns_ - 2 * kLeaseMs * kNsPerMs) return;
    // After a process has begun to remove a tree, it expects its lock files in that tree to be missing. It then cannot
    // tell that a disturbance has removed one of them, until the directory exists again.
    if (displaced_.contains({holding.process, holding.owner}) && is_disturbed_since(0)) return;
    if (std::ranges::count(holding.is_lost_in_check, true) == 0) return;
    report("missed loss", fmt::format("process {} still uses {}", holding.process, holding.locks.front().path));
  }
  // `content` was read from `path` under the lock, which has passed a check since.
  void on_read(const Holding& holding, const std::string& path, const std::optional<std::string>& content) {
    // A holder that has lost its token after its check can still write until that token would have expired.
    const int64_t since_ns = (holding.began_ns != 0 ? holding.began_ns : now_ns()) - kTokenLifetimeMs * kNsPerMs;
    if (content == bucket_.content_of(key_of_path(path)) || is_disturbed_since(since_ns)) return;
    report("lost update", fmt::format("process {} has read '{}' from {}", holding.process, content.value_or(""), path));
  }

  void on_locked_removal(int process, const std::string& dir) {
    const auto is_inside = [&](const LockRequest& lock) { return lock.path == dir || is_descendant(lock.path, dir); };
    for (const Holding& holding : holdings_) {
      if (holding.process != process || std::ranges::none_of(holding.locks, is_inside)) continue;
      displaced_.emplace(process, holding.owner);
    }
  }
  void on_stopped(Deadline until) { disturb_until(until.at_monotonic_ns()); }
  void on_new_epoch() {
    last_epoch_ns_ = now_ns();
    disturb_until(last_epoch_ns_ + 2 * kLeaseMs * kNsPerMs);
  }
  void begin_unlocked_removal() {
    if (unlocked_removals_++ == 0) first_removal_ns_ = now_ns();
  }
  void end_unlocked_removal() {
    --unlocked_removals_;
    disturb_until(now_ns());
  }

 private:
  struct StoredToken {
    LockToken token;
    int writer = 0;
  };

  static bool is_live(const LockToken& token) {
    return token.time_ns > Clock::system().wall_ns() - kTokenLifetimeMs * kNsPerMs;
  }
  void disturb_until(int64_t time_ns) { disturbed_until_ns_ = std::max(disturbed_until_ns_, time_ns); }
  bool is_disturbed_since(int64_t time_ns) const { return unlocked_removals_ > 0 || disturbed_until_ns_ >= time_ns; }
  void report(std::string_view kind, std::string_view details) {
    violations_.push_back(fmt::format("{}: {} at {} ms", kind, details, now_ns() / kNsPerMs));
  }

  std::vector<StoredToken> tokens_of(const Holding& holding, const LockRequest& lock) const {
    std::vector<StoredToken> tokens;
    for (const std::string& file : {directory_lock_path(lock.path), sidecar_lock_path(lock.path)}) {
      const std::optional<std::string> text = bucket_.content_of(key_of_path(file));
      if (!text) continue;
      const LockTokens all = parse_lock_tokens(*text).value();
      for (const LockToken& token : all) {
        if (token.owner_id() != holding.owner || (lock.tree && !token.tree)) continue;
        if (!holding.holder_id.empty() && token.holder_id() != holding.holder_id) continue;
        tokens.push_back({token, bucket_.writers[key_of_path(file)]});
      }
    }
    return tokens;
  }

  void on_recreation(int process, std::string_view key, std::string_view replaced, int64_t sent_ns) {
    const LockToken token = parse_lock_token(replaced).value();
    const std::string owner(token.owner_id());
    revivals_[owner] = now_ns();
    recreated_.insert(owner);
    if (is_live(token) || now_ns() - sent_ns <= 1'000 * kNsPerMs) return;
    const auto is_in_file = [&](const LockRequest& lock) {
      return key == key_of_path(directory_lock_path(lock.path)) || key == key_of_path(sidecar_lock_path(lock.path));
    };
    for (Holding& holding : holdings_) {
      if (holding.process != process || holding.owner != owner) continue;
      if (std::ranges::any_of(holding.locks, is_in_file)) holding.was_recreated = true;
    }
  }

  // Only an adopter adds a suffix to a token. If there are holders, it replaces the holder too.
  bool may_use(const Holding& holding, const LockRequest& lock) const {
    return std::ranges::any_of(tokens_of(holding, lock), [&](const StoredToken& stored) {
      return stored.token.has_holder() || stored.token.suffix().empty() || stored.writer == holding.process;
    });
  }

  // A "revival" gives a lock a token again after it had none, for example by a renewal on MinIO or by a late PUT.
  void observe() {
    for (Holding& holding : holdings_) {
      if (!holding.is_held && !offered_.contains(holding.owner)) continue;
      for (size_t i = 0; i < holding.locks.size(); ++i) {
        const std::vector<StoredToken> tokens = tokens_of(holding, holding.locks[i]);
        if (!holding.has_token[i] && !tokens.empty()) {
          revivals_[holding.owner] = now_ns();
          disturb_until(now_ns());
        }
        holding.has_token[i] = !tokens.empty();
        if (holding.is_lost_in_check[i] && may_use(holding, holding.locks[i])) holding.is_lost_in_check[i] = false;
      }
    }
  }

  // Another process may take a conflicting lock before a revival, and neither holder notices that. An acquisition that
  // begins after the revival must find the token.
  bool may_have_missed_revival(const Holding& a, const Holding& b) const {
    return std::ranges::any_of(std::array{&a, &b}, [&](const Holding* holding) {
      const auto revival = revivals_.find(holding->owner);
      return revival != revivals_.end() && std::max(a.searched_ns, b.searched_ns) <= revival->second;
    });
  }

  void find_overlaps(const Holding& holding, bool needs_token) {
    for (const Holding& other : holdings_) {
      if (!other.is_held || other.owner == holding.owner || may_have_missed_revival(holding, other)) continue;
      for (const LockRequest& rival : other.locks) {
        if (std::ranges::none_of(tokens_of(other, rival), is_live, &StoredToken::token)) continue;
        for (const LockRequest& lock : holding.locks) {
          if (!overlap(lock, rival) || (needs_token && tokens_of(holding, lock).empty())) continue;
          report("overlap", fmt::format("process {} uses {} while process {} holds {}", holding.process, lock.path,
                                        other.process, rival.path));
        }
      }
    }
  }

  void judge(const WrongDelete& request) {
    const LockToken named = parse_lock_token(request.named).value();
    const LockToken found = parse_lock_token(request.found).value();
    if (!is_live(found) || found.owner == named.owner) return;
    if (!request.a_get_would_have_seen) {
      // The token was replaced while the DELETE was in transit. An adoption can do that at any time. So can a removal
      // of the tree in a new epoch, whose log lacks the IntentLock of the DELETE.
      if (offered_.contains(named.owner_id())) return;
      if (last_epoch_ns_ > now_ns() - IntentLock::kExpiryMs * kNsPerMs) return;
    }
    report("wrong delete", fmt::format("{} had '{}' instead of '{}'", request.key, request.found, request.named));
  }

  BucketState& bucket_;
  std::list<Holding> holdings_;
  std::set<std::string, std::less<>> offered_;       // the owners that another process may adopt
  std::map<std::string, int64_t> revivals_;          // the time of each owner's last one
  std::set<std::string> recreated_;                  // the owners of the tokens that an If-Match PUT has created
  std::set<std::pair<int, std::string>> displaced_;  // each process and owner with locks in a tree that it removed
  int unlocked_removals_ = 0;                        // those that are running
  int64_t first_removal_ns_ = 0;                     // since then, some have been running
  int64_t last_epoch_ns_ = INT64_MIN;
  int64_t last_unlogged_removal_ns_ = INT64_MIN;
  int64_t disturbed_until_ns_ = INT64_MIN;
  std::vector<std::string> violations_;
};

}  // namespace ragfs
