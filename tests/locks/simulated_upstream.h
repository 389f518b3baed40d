// SimulatedUpstream: takes locks in a simulated bucket as OpenViking's own module does, without the invalidation log.
//
// It follows version 0.5.2, or 0.6.0 if `has_holders` is set.
// Its requests are slow but never lost, and it holds a lock too briefly to renew it. Paths are those of the mount
// table. Thread safety: all threads must be controlled by one DeterministicScheduler.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/locks/manager/lock_token.h"
#include "tests/locks/simulated_process.h"

namespace ragfs {

class SimulatedUpstream {
 public:
  static constexpr int kProcess = 3;

  struct Lock {
    LockRequest request;
    std::string owner;
    std::string key;
    std::string token;
  };

  SimulatedUpstream(BucketState& bucket, bool has_holders) : bucket_(bucket), has_holders_(has_holders) {}

  bool has_written() const { return has_written_; }

  // Searches, creates the lock file, and searches again. `request` comes from of_lock_set().
  std::optional<Lock> acquire(const LockRequest& request) {
    const std::string file = has_holders_ ? sidecar_lock_path(request.path) : request.lock_path;
    Lock lock{request, random_uuid(), key_of_path(file), ""};
    if (!search(lock)) return std::nullopt;
    const std::string claim = lock_claim(lock.owner, has_holders_ ? random_uuid() : "");
    lock.token = lock_token_text({claim, Clock::system().wall_ns(), request.tree});
    travel(Verb::create, lock.key);
    // 0.6.0 replaces expired tokens with a compare-and-swap.
    const std::optional<std::string> previous = bucket_.content_of(lock.key);
    if (previous && (!has_holders_ || parse_lock_token(*previous).value().time_ns >= oldest_ns())) return std::nullopt;
    bucket_.put(kProcess, lock.key, lock.token);
    if (search(lock) && !has_overlooked_removal(lock)) return lock;
    release(lock);
    return std::nullopt;
  }

  void release(const Lock& lock) { erase_token(lock.key, lock.token); }

  void increment(const std::string& path) {
    const std::string key = key_of_path(path);
    travel(Verb::get, key);
    const int old = std::stoi(bucket_.content_of(key).value_or("0"));
    travel(Verb::create, key);
    bucket_.put(kProcess, key, std::to_string(old + 1));
    has_written_ = true;
  }

  // Lists the tree, and deletes its keys in one batch, including all lock files.
  void remove_tree(const std::string& dir) {
    const std::vector<std::string> keys = list(key_of_path(dir));
    travel(Verb::erase, key_of_path(dir));
    for (const std::string& key : keys) bucket_.erase(key);
    has_written_ = true;
  }

 private:
  using Verb = RequestEvent::Verb;

  static int64_t oldest_ns() { return Clock::system().wall_ns() - kTokenLifetimeMs * kNsPerMs; }

  void travel(Verb verb, std::string_view key) {
    bucket_.reach({kProcess, verb, key});
    pass_up_to_ms(!bucket_.only_fault && one_in(10) ? 400 : 4);
  }

  std::vector<std::string> list(const std::string& dir) {
    travel(Verb::other_query, dir);
    std::vector<std::string> keys;
    for (const auto& [key, content] : bucket_.objects) {
      if (is_descendant(key, dir)) keys.push_back(key);
    }
    return keys;
  }

  void erase_token(const std::string& key, const std::string& token) {
    travel(Verb::erase, key);
    if (bucket_.content_of(key) == token) bucket_.erase(key);
  }

  // Returns false if `key` holds a conflicting token. 0.5.2 removes a stale token, and 0.6.0 ignores it.
  bool check(const Lock& lock, const std::string& key, bool trees_only) {
    travel(Verb::get, key);
    const std::optional<std::string> text = bucket_.content_of(key);
    if (!text) return true;
    const LockToken token = combined_token(parse_lock_tokens(*text).value(), oldest_ns());
    if (token.owner_id() == lock.owner || (trees_only && !token.tree)) return true;
    const bool is_stale = token.time_ns < oldest_ns();
    if (is_stale && !has_holders_) erase_token(key, *text);
    return is_stale && has_holders_;
  }

  bool search(const Lock& lock) {
    const std::string& path = lock.request.path;
    for (std::string_view at = parent_of_locked(path); at != "/"; at = parent_of_locked(at)) {
      const bool reads_sidecar = has_holders_ && at != kBucketMount;
      if (reads_sidecar && !check(lock, key_of_path(sidecar_lock_path(at)), /*trees_only=*/true)) return false;
      if (!check(lock, key_of_path(directory_lock_path(at)), /*trees_only=*/true)) return false;
    }
    std::array files = {directory_lock_path(path), sidecar_lock_path(path)};
    if (has_holders_) std::ranges::reverse(files);
    for (const std::string& file : files) {
      if (!check(lock, key_of_path(file), /*trees_only=*/false)) return false;
    }
    if (!lock.request.tree) return true;
    return std::ranges::all_of(list(key_of_path(path)), [&](const std::string& key) {
      return !is_lock_file_name(PathView::from_normal(key).name()) || check(lock, key, /*trees_only=*/false);
    });
  }

  // The real module does not read its own token, and 0.5.2 does not read the lock files beside its ancestors. Both can
  // therefore overlook a removal. No rule of ours can prevent that, so the simulation withdraws in these cases.
  bool has_overlooked_removal(const Lock& lock) const {
    for (std::string_view at = parent_of_locked(lock.request.path); !has_holders_ && at != kBucketMount;
         at = parent_of_locked(at)) {
      const std::optional<std::string> text = bucket_.content_of(key_of_path(sidecar_lock_path(at)));
      if (text && parse_lock_token(*text).value().tree) return true;
    }
    return bucket_.content_of(lock.key) != lock.token;
  }

  BucketState& bucket_;
  const bool has_holders_;
  bool has_written_ = false;
};

}  // namespace ragfs
