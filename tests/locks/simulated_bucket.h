// SimulatedBucket: an object store for DeterministicScheduler, whose requests are delayed, lost and repeated.
//
// Each simulated process has its own SimulatedBucket over one BucketState. It sends the requests that s3fs sends, and
// uses the IntentLock as s3fs does. Like MinIO, the store ignores the condition of a DELETE. A batch has no order.
// Thread safety: all threads must be controlled by one scheduler.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <numeric>
#include <random>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/random.h"
#include "ragfs/base/sleep.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/fs/lock_expiry.h"

namespace ragfs {

struct BucketState {
  bool enforces_put_conditions = true;
  std::map<std::string, std::string, std::less<>> objects;
  uint64_t lost = 0;  // requests and replies
  uint64_t repeated = 0;
};

inline bool one_in(uint64_t n) { return random_u64() % n == 0; }

// Most pauses are short. Some outlast a whole operation of another process, but none outlasts a lock.
inline void simulated_pause() {
  const uint64_t limit_ms = one_in(25) ? 400 : 2;
  sleep_until(Deadline::in_ns(static_cast<int64_t>(random_u64() % (limit_ms * kNsPerMs))));
}

class SimulatedBucket final : public Backend {
 public:
  explicit SimulatedBucket(BucketState& state) : state_(state), objects_(state.objects) {
    traits_.type = traits_.identity = "simulated";
    traits_.directories = DirectoryModel::prefixes;
    traits_.guarantees = {.no_aliases = true, .reports_effects = true};
    traits_.costs.call = CallCost::high_latency;
  }

  Result<FileStatus> stat(const Context& ctx, PathView path) override {
    FileStatus status;
    bool exists = false;
    const auto sent = send(ctx, [&] {
      const bool is_dir = path.is_root() || !keys_below(path).empty();
      status.info.kind = is_dir ? FileKind::directory : FileKind::file;
      exists = is_dir || objects_.contains(path.text());
    });
    if (!sent) return std::unexpected(sent.error());
    if (!exists) return fail_at(ErrorCode::not_found, path);
    return status;
  }

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& /*options*/ = {}) override {
    std::vector<std::string> keys;
    if (auto sent = send(ctx, [&] { keys = keys_below(path); }); !sent) return std::unexpected(sent.error());
    std::vector<FileInfo> entries;
    for (const std::string& key : keys) {
      const std::string rest = key.substr(path.is_root() ? 1 : path.text().size() + 1);
      const std::string name = rest.substr(0, rest.find('/'));
      if (!entries.empty() && entries.back().name == name) continue;
      entries.push_back({.name = name, .kind = name == rest ? FileKind::file : FileKind::directory});
    }
    return entries;
  }

  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& /*range*/) override {
    std::optional<std::string> content;
    if (auto sent = send(ctx, [&] { content = content_of(path); }); !sent) return std::unexpected(sent.error());
    if (!content) return fail_at(ErrorCode::not_found, path);
    return FileContent{Bytes::from_string(*std::move(content)), {}};
  }

  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    std::vector<Result<Bytes>> results(paths.size());
    for (const size_t i : shuffled(paths.size())) results[i] = Backend::read_many(ctx, paths.subspan(i, 1)).front();
    return results;
  }

  // Only creates new files.
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t, WriteFlag,
                            const WriteOptions& /*options*/ = {}) override {
    const Result<bool> created = put_if(ctx, path, std::nullopt, data);
    if (!created) return std::unexpected(created.error());
    if (!*created) return fail_at(ErrorCode::already_exists, path);
    return WriteResult{data.size(), {}};
  }

  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& /*condition*/ = {}) override {
    if (replacement) return put_if(ctx, path, expected, *replacement);
    if (Result<bool> same = has_content(ctx, path, expected); !same || !*same) return same;
    if (auto erased = erase(ctx, std::string(path.text())); !erased) return std::unexpected(erased.error());
    return true;
  }

  FlaggedResult<void> remove_all(const Context& ctx, PathView path,
                                 const VersionCondition& /*condition*/ = {}) override {
    if (auto locked = ctx.locks.intent->make_exclusive(ctx.deadline); !locked) return std::unexpected(locked.error());
    std::vector<std::string> keys;
    if (auto sent = send(ctx, [&] { keys = keys_below(path); }); !sent) return sent;
    const std::string tree_lock = std::string(path.text()) + "/.path.ovlock";
    const bool has_tree_lock = std::erase(keys, tree_lock) > 0;
    for (const size_t i : shuffled(keys.size())) {
      if (auto erased = erase(ctx, keys[i]); !erased) return erased;
    }
    return has_tree_lock ? erase(ctx, tree_lock) : Result<void>();
  }

  FlaggedResult<void> mkdir(const Context&, PathView, uint32_t, CreationHints /*hints*/ = {}) override { return {}; }
  FlaggedResult<void> remove(const Context&, PathView path, const VersionCondition& /*condition*/ = {}) override {
    return fail_at(ErrorCode::not_supported, path);
  }
  FlaggedResult<void> rename(const Context&, PathView from, PathView, RenameSource,
                             const VersionCondition& /*condition*/ = {}) override {
    return fail_at(ErrorCode::not_supported, from);
  }

 private:
  static std::vector<size_t> shuffled(size_t count) {
    std::vector<size_t> order(count);
    std::iota(order.begin(), order.end(), 0);
    std::ranges::shuffle(order, std::minstd_rand(random_u64()));
    return order;
  }

  std::optional<std::string> content_of(PathView path) const {
    const auto at = objects_.find(path.text());
    return at != objects_.end() ? std::optional(at->second) : std::nullopt;
  }

  std::vector<std::string> keys_below(PathView dir) const {
    std::vector<std::string> keys;
    for (const auto& [key, content] : objects_) {
      if (key != dir.text() && PathView::from_normal(key).is_within(dir)) keys.push_back(key);
    }
    return keys;
  }

  Result<void> send(const Context& ctx, const std::function<void()>& apply) {
    if (auto held = check_lock(ctx); !held) return held;
    if (ctx.locks.intent != nullptr) {
      if (auto held = ctx.locks.intent->confirm(ctx.deadline); !held) return held;
    }
    const bool is_lost = one_in(300);
    simulated_pause();
    if (!is_lost || one_in(2)) apply();
    simulated_pause();
    if (!is_lost) return {};
    ++state_.lost;
    return std::unexpected(Error{.code = ErrorCode::network, .message = "lost", .flags = {.may_apply_late = true}});
  }

  Result<void> erase(const Context& ctx, const std::string& key) {
    return send(ctx, [&] { objects_.erase(key); });
  }

  Result<bool> has_content(const Context& ctx, PathView path, std::optional<std::string_view> expected) {
    bool same = false;
    if (auto sent = send(ctx, [&] { same = content_of(path) == expected; }); !sent)
      return std::unexpected(sent.error());
    return same;
  }

  Result<bool> put_if(const Context& ctx, PathView path, std::optional<std::string_view> expected,
                      std::string_view data) {
    if (!state_.enforces_put_conditions) {
      if (ctx.locks.intent == nullptr) return fail_at(ErrorCode::not_supported, path);
      if (auto locked = ctx.locks.intent->make_exclusive(ctx.deadline); !locked) return std::unexpected(locked.error());
      ctx.locks.intent->require();
      if (Result<bool> same = has_content(ctx, path, expected); !same || !*same) return same;
    }
    bool is_stored = false;
    const auto put = [&] {
      is_stored = !state_.enforces_put_conditions || content_of(path) == expected;
      if (is_stored) objects_[std::string(path.text())] = data;
    };
    Result<void> sent = send(ctx, put);
    if (sent && one_in(60)) {  // a proxy repeats the request, and returns the second reply
      ++state_.repeated;
      sent = send(ctx, put);
    }
    if (!sent) return std::unexpected(sent.error());
    return is_stored;
  }

  BucketState& state_;
  std::map<std::string, std::string, std::less<>>& objects_;
};

}  // namespace ragfs
