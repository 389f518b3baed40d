// SimulatedBucket: an object store for DeterministicScheduler, whose requests are delayed, lost and repeated.
//
// Each simulated process has its own SimulatedBucket over one BucketState. It sends the requests that s3fs sends, and
// uses the IntentLock as s3fs does. A lost request for a lock file may arrive seconds later. A batch has no order.
// Thread safety: all threads must be controlled by one scheduler.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <numeric>
#include <optional>
#include <random>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/clock.h"
#include "ragfs/coordination/intent_lock.h"
#include "ragfs/fs/lock_expiry.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/manager/object_lock_support.h"

namespace ragfs {

enum class EnforcedConditions : uint8_t { none, of_puts, all };  // MinIO enforces those of PUTs, and AWS all

struct BucketState {
  EnforcedConditions conditions = EnforcedConditions::of_puts;
  // If set, only the request with this number is lost, none is slow, and s3fs has attempts left. 0 loses none.
  std::optional<uint64_t> only_fault;
  std::map<std::string, std::string, std::less<>> objects;
  std::multimap<int64_t, std::function<void()>> in_transit;  // by the monotonic time of their arrival
  uint64_t requests = 0;
  uint64_t lost = 0;  // requests and replies
  uint64_t repeated = 0;
  uint64_t arrived_late = 0;
};

inline bool one_in(uint64_t n) { return random_u64() % n == 0; }

class SimulatedBucket final : public Backend, private ObjectLockSupport {
 public:
  explicit SimulatedBucket(BucketState& state) : state_(state), objects_(state.objects) {
    traits_.type = traits_.identity = "simulated";
    traits_.directories = DirectoryModel::prefixes;
    traits_.guarantees = {.no_aliases = true, .reports_effects = true};
    traits_.costs.call = CallCost::high_latency;
    services_.object_locks = this;
  }

  Result<FileStatus> stat(const Context& ctx, PathView path) override {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<FileKind> kind, kind_of(ctx, path));
    if (!kind) return fail_at(ErrorCode::not_found, path);
    return FileStatus{.info = {.kind = *kind}};
  }

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& /*options*/ = {}) override {
    std::vector<std::string> keys;
    if (auto sent = query(ctx, [&] { keys = keys_below(path); }); !sent) return std::unexpected(sent.error());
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
    if (auto sent = query(ctx, [&] { content = content_of(path); }); !sent) return std::unexpected(sent.error());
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
    const uint64_t lost_before = lost_;
    const Result<bool> created = put_if(ctx, path, std::nullopt, data);
    const ResultFlags flags{.may_apply_late = lost_ != lost_before};
    if (!created) return std::unexpected(created.error());
    if (!*created)
      return std::unexpected(Error{.code = ErrorCode::already_exists, .message = "exists", .flags = flags});
    return WriteResult{data.size(), {}, flags};
  }

  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& /*condition*/ = {}) override {
    if (replacement) return put_if(ctx, path, expected, *replacement);
    if (enforces_removal_condition()) return erase_if_unchanged(ctx, path, expected);
    if (Result<bool> same = has_content(ctx, path, expected); !same || !*same) return same;
    return remove_known_token(ctx, path, expected);
  }

  FlaggedResult<void> remove_all(const Context& ctx, PathView path,
                                 const VersionCondition& /*condition*/ = {}) override {
    if (auto locked = ctx.locks.intent->make_exclusive(ctx.deadline); !locked) return std::unexpected(locked.error());
    std::vector<std::string> keys;
    if (auto sent = query(ctx, [&] { keys = keys_below(path); }); !sent) return sent;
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
  Result<std::optional<FileKind>> kind_of(const Context& ctx, PathView path) const override {
    std::optional<FileKind> kind;
    const auto sent = query(ctx, [&] {
      if (objects_.contains(path.text())) kind = FileKind::file;
      if (path.is_root() || !keys_below(path).empty()) kind = FileKind::directory;
    });
    if (!sent) return std::unexpected(sent.error());
    return kind;
  }
  bool enforces_removal_condition() const override { return state_.conditions == EnforcedConditions::all; }

  FlaggedResult<bool> remove_known_token(const Context& ctx, PathView file, std::string_view token) override {
    if (enforces_removal_condition()) return erase_if_unchanged(ctx, file, token);
    const auto erase_any = [&objects = objects_, key = std::string(file.text())] { objects.erase(key); };
    if (auto sent = send(ctx, erase_any, erase_any); !sent) return std::unexpected(sent.error());
    return true;
  }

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

  // Most pauses are short. Some outlast a whole operation of another process, but none outlasts a lock.
  void pause() const {
    const uint64_t limit_ms = !state_.only_fault && one_in(25) ? 400 : 2;
    sleep_until(Deadline::in_ns(static_cast<int64_t>(random_u64() % (limit_ms * kNsPerMs))));
    while (!state_.in_transit.empty() && Deadline::at_ns(state_.in_transit.begin()->first).expired()) {
      state_.in_transit.extract(state_.in_transit.begin()).mapped()();
      ++state_.arrived_late;
    }
  }

  // If the request is lost, `apply_late` may run within the time for which s3fs keeps the IntentLock.
  Result<void> send(const Context& ctx, const std::function<void()>& apply,
                    const std::function<void()>& apply_late = {}) const {
    if (auto held = check_lock(ctx); !held) return held;
    if (ctx.locks.intent != nullptr) {
      if (auto held = ctx.locks.intent->confirm(ctx.deadline); !held) return held;
    }
    ++state_.requests;
    const bool is_lost = state_.only_fault ? state_.requests == *state_.only_fault : one_in(apply_late ? 60 : 300);
    pause();
    if (!is_lost || one_in(3)) {
      apply();
    } else if (apply_late && !one_in(3)) {
      const auto delay_ms = static_cast<int64_t>(random_u64() % (one_in(2) ? 100 : 8'000));
      state_.in_transit.emplace(Deadline::in_ms(delay_ms).at_monotonic_ns(), apply_late);
    }
    pause();
    if (!is_lost) return {};
    ++state_.lost;
    ++lost_;
    return std::unexpected(Error{.code = ErrorCode::network, .message = "lost", .flags = {.may_apply_late = true}});
  }

  bool may_retry(const Result<void>& sent) const {
    return !sent && sent.error().code == ErrorCode::network && (state_.only_fault || one_in(2));
  }

  Result<void> query(const Context& ctx, const std::function<void()>& apply) const {
    const Result<void> sent = send(ctx, apply);
    return may_retry(sent) ? send(ctx, apply) : sent;
  }

  Result<bool> erase_if_unchanged(const Context& ctx, PathView path, std::string_view expected) {
    const auto erase_token = [&objects = objects_, key = std::string(path.text()), token = std::string(expected)] {
      const auto at = objects.find(key);
      if (at != objects.end() && at->second == token) objects.erase(at);
      return !objects.contains(key);
    };
    bool is_gone = false;
    const auto apply = [&] { is_gone = erase_token(); };
    Result<void> sent = send(ctx, apply, erase_token);
    if (may_retry(sent)) sent = send(ctx, apply, erase_token);
    if (!sent) return std::unexpected(sent.error());
    return is_gone;
  }

  Result<void> erase(const Context& ctx, const std::string& key) {
    return send(ctx, [&] { objects_.erase(key); });
  }

  Result<bool> has_content(const Context& ctx, PathView path, std::optional<std::string_view> expected) {
    bool same = false;
    if (auto sent = query(ctx, [&] { same = content_of(path) == expected; }); !sent)
      return std::unexpected(sent.error());
    return same;
  }

  Result<bool> put_if(const Context& ctx, PathView path, std::optional<std::string_view> expected,
                      std::string_view data) {
    const bool is_enforced = state_.conditions != EnforcedConditions::none;
    if (!is_enforced) {
      if (ctx.locks.intent == nullptr) return fail_at(ErrorCode::not_supported, path);
      if (auto locked = ctx.locks.intent->make_exclusive(ctx.deadline); !locked) return std::unexpected(locked.error());
      ctx.locks.intent->require();
      if (Result<bool> same = has_content(ctx, path, expected); !same || !*same) return same;
    }
    bool is_stored = false;
    const auto put = [&] {
      is_stored = !is_enforced || content_of(path) == expected;
      if (is_stored) objects_[std::string(path.text())] = data;
    };
    std::function<void()> put_late;
    if (is_enforced && is_lock_file_name(path.name())) {
      put_late = [&objects = objects_, key = std::string(path.text()), text = std::string(data),
                  old = expected ? std::optional<std::string>(*expected) : std::nullopt] {
        const auto at = objects.find(key);
        if (at == objects.end() ? !old : at->second == old) objects[key] = text;
      };
    }
    Result<void> sent = send(ctx, put, put_late);
    if (!sent && put_late && ctx.locks.intent != nullptr) ctx.locks.intent->keep_until_expiry();
    if (put_late && may_retry(sent)) {  // the write ID reveals an earlier attempt
      sent = send(ctx, put);
      is_stored = is_stored || content_of(path) == data;
    } else if (sent && !state_.only_fault && one_in(60)) {  // a proxy repeats the request, and returns the second reply
      ++state_.repeated;
      sent = send(ctx, put);
    }
    if (!sent) return std::unexpected(sent.error());
    return is_stored;
  }

  BucketState& state_;
  std::map<std::string, std::string, std::less<>>& objects_;
  mutable uint64_t lost_ = 0;  // the requests of this process
};

}  // namespace ragfs
