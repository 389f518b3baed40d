// SimulatedBucket: an object store for DeterministicScheduler, whose requests are delayed, lost and repeated.
//
// Each simulated process has its own SimulatedBucket over one BucketState. It sends the requests that s3fs sends, and
// uses the IntentLock as s3fs does. A lost request for a lock file may arrive seconds later. A batch has no order.
// As at MinIO, a store that enforces only the conditions of PUTs accepts an If-Match PUT for a missing lock file.
// Thread safety: all threads must be controlled by one scheduler.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <numeric>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "ragfs/backend.h"
#include "ragfs/base/hash.h"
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
inline constexpr const char* kStoreNames[] = {"without_conditions", "with_put_conditions", "with_all_conditions"};

// A point at which a test may stop a process, or let other processes act.
struct RequestEvent {
  // `intent` is sent to the log. `arrival` follows `replace`, when the process can no longer hold the PUT back.
  enum class Verb : uint8_t { get, other_query, create, replace, arrival, erase, intent };

  int process = 0;
  Verb verb = Verb::get;
  std::string_view key;
  bool is_reply = false;  // false: the process has not checked its locks for the request yet

  bool operator==(const RequestEvent&) const = default;
};

// A DELETE without a condition that has found another token than the one for which it was sent.
struct WrongDelete {
  std::string key;
  std::string named;
  std::string found;
  bool a_get_would_have_seen = false;  // `found` was already in the file when the backend was called
};

struct BucketState {
  void put(int process, const std::string& key, std::string_view content) {
    objects[key] = content;
    writers[key] = process;
    if (on_change) on_change();
  }
  void erase(const std::string& key) {
    if (objects.erase(key) > 0 && on_change) on_change();
  }
  std::optional<std::string> content_of(std::string_view key) const {
    const auto at = objects.find(key);
    return at != objects.end() ? std::optional(at->second) : std::nullopt;
  }
  // Calls `on_request`, and then waits while the process is stopped.
  void reach(const RequestEvent& event) {
    if (on_request) on_request(event);
    wait_while_stopped(event.process);
  }
  void wait_while_stopped(int process) {
    while (stopped_until.contains(process) && !stopped_until[process].expired()) sleep_until(stopped_until[process]);
  }

  EnforcedConditions conditions = EnforcedConditions::of_puts;
  // If set, only the request with this number is lost, none is slow, and s3fs has attempts left. 0 loses none.
  std::optional<uint64_t> only_fault;
  std::map<std::string, std::string, std::less<>> objects;
  std::multimap<int64_t, std::function<void()>> in_transit;  // by the monotonic time of their arrival
  uint64_t loss_rarity = 1;                                  // divides the rates of lost and repeated requests
  std::map<std::string, int, std::less<>> writers = {};      // the process that wrote each object last
  std::map<int, Deadline> stopped_until = {};                // a process sends no request until then, and gets no reply
  std::function<void(const RequestEvent&)> on_request = {};
  std::function<void()> on_change = {};
  // `replaced` is the token that the PUT expected, and `sent_ns` is the monotonic time after its GET.
  std::function<void(int process, std::string_view key, std::string_view replaced, int64_t sent_ns)> on_recreation = {};
  std::function<void(const WrongDelete&)> on_wrong_delete = {};
  uint64_t requests = 0;
  uint64_t lost = 0;  // requests and replies
  uint64_t repeated = 0;
  uint64_t arrived_late = 0;
  uint64_t recreated = 0;  // lock files that an If-Match PUT has created
};

inline bool one_in(uint64_t n) { return random_u64() % n == 0; }

class SimulatedBucket final : public Backend, private ObjectLockSupport {
 public:
  static constexpr int64_t kLateApplyMs = 10'000;

  // What this process has sent.
  struct Sent {
    uint64_t lock_reads = 0;
    uint64_t token_reads = 0;  // those that found a file
    uint64_t deletes_without_get = 0;
    std::set<std::string, std::less<>> keys;
    std::string last_created;  // the content of the last new file
  };

  SimulatedBucket(BucketState& state, int process) : state_(state), process_(process) {
    traits_.type = traits_.identity = "simulated";
    traits_.directories = DirectoryModel::prefixes;
    traits_.guarantees = {.no_aliases = true,
                          .reports_effects = true,
                          .listings_include_versions = true,
                          .listings_prove_absence = true,
                          .versions = VersionKind::content,
                          .late_apply_bound_ms = kLateApplyMs};
    traits_.costs.call = CallCost::high_latency;
    services_.object_locks = this;
  }

  const Sent& sent() const { return sent_; }

  Result<FileStatus> stat(const Context& ctx, PathView path) override {
    std::optional<FileStatus> status;
    RAGFS_RETURN_IF_ERROR(query(ctx, Verb::other_query, path, [&] {
      if (path.is_root() || !keys_below(path).empty()) status = {.info = directory_info(path.name())};
      if (const auto content = state_.content_of(path.text())) {
        status = {file_info(path.name(), *content), meta_of(*content).version};
      }
    }));
    if (!status) return fail_at(ErrorCode::not_found, path);
    return *std::move(status);
  }

  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& /*options*/ = {}) override {
    std::map<std::string, FileInfo> by_name;
    const auto sent = query(ctx, Verb::other_query, path, [&] {
      by_name.clear();
      for (const std::string& key : keys_below(path)) {
        const std::string rest = key.substr(path.is_root() ? 1 : path.text().size() + 1);
        const std::string name = rest.substr(0, rest.find('/'));
        FileInfo entry = name == rest ? file_info(name, state_.objects[key]) : directory_info(name);
        entry.hides_file = entry.is_dir() && state_.objects.contains(Path::join(path, name)->text());
        by_name[name] = std::move(entry);
      }
    });
    if (!sent) return std::unexpected(sent.error());
    if (by_name.empty() && !path.is_root()) return fail_at(ErrorCode::not_found, path);
    std::vector<FileInfo> entries;
    for (auto& [name, entry] : by_name) entries.push_back(std::move(entry));
    return entries;
  }

  Result<FileContent> read(const Context& ctx, PathView path, const ReadRange& /*range*/) override {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> content, get(ctx, path));
    if (!content) return fail_at(ErrorCode::not_found, path);
    return FileContent{Bytes::from_string(std::string(*content)), meta_of(*content)};
  }

  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    std::vector<Result<Bytes>> results(paths.size());
    for (const size_t i : shuffled(paths.size())) results[i] = Backend::read_many(ctx, paths.subspan(i, 1)).front();
    for (size_t i = 0; i < paths.size(); ++i) {
      if (!is_lock_file_name(paths[i].name())) continue;
      ++sent_.lock_reads;
      if (results[i]) ++sent_.token_reads;
    }
    return results;
  }

  // Only writes whole files.
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t, WriteFlag flag,
                            const WriteOptions& /*options*/ = {}) override {
    if (flag != WriteFlag::create_new) {
      RAGFS_RETURN_IF_ERROR(put(ctx, std::string(path.text()), data));
      return WriteResult{data.size(), meta_of(data)};
    }
    sent_.last_created = data;
    const FlaggedResult<bool> created = put_if(ctx, path, std::nullopt, data);
    if (!created.has_value()) return std::unexpected(created.error());
    if (*created) return WriteResult{data.size(), meta_of(data), flags_of(created)};
    return std::unexpected(Error{.code = ErrorCode::already_exists, .message = "exists", .flags = flags_of(created)});
  }

  FlaggedResult<bool> compare_and_swap(const Context& ctx, PathView path, std::string_view expected,
                                       std::optional<std::string_view> replacement,
                                       const VersionCondition& /*condition*/ = {}) override {
    if (replacement) return put_if(ctx, path, expected, *replacement);
    if (enforces_removal_condition()) return erase_if_unchanged(ctx, path, expected);
    const std::optional<std::string> at_start = state_.content_of(path.text());
    if (Result<bool> same = has_content(ctx, path, expected); !same || !*same) return same;
    return erase_any_token(ctx, path, expected, at_start);
  }

  FlaggedResult<void> remove_all(const Context& ctx, PathView path,
                                 const VersionCondition& /*condition*/ = {}) override {
    const Result<std::vector<std::string>> keys = lock_and_list(ctx, path);
    if (!keys) return std::unexpected(keys.error());
    return erase_tree(ctx, path, *keys);
  }

  // Only moves directories. Like s3fs, it deletes their lock files without copying them.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to, RenameSource,
                             const VersionCondition& /*condition*/ = {}) override {
    const Result<std::vector<std::string>> keys = lock_and_list(ctx, from);
    if (!keys) return std::unexpected(keys.error());
    ctx.locks.intent->require();
    for (const std::string& key : *keys) {
      const std::optional<std::string> content = state_.content_of(key);
      if (!content || is_lock_file_name(PathView::from_normal(key).name())) continue;
      if (auto copied = put(ctx, std::string(to.text()) + key.substr(from.text().size()), *content); !copied) {
        return copied;
      }
    }
    return erase_tree(ctx, from, *keys);
  }

  FlaggedResult<void> mkdir(const Context&, PathView, uint32_t, CreationHints /*hints*/ = {}) override { return {}; }
  FlaggedResult<void> remove(const Context&, PathView path, const VersionCondition& /*condition*/ = {}) override {
    return fail_at(ErrorCode::not_supported, path);
  }

 private:
  using Verb = RequestEvent::Verb;

  Result<std::optional<FileKind>> kind_of(const Context& ctx, PathView path) const override {
    std::optional<FileKind> kind;
    RAGFS_RETURN_IF_ERROR(query(ctx, Verb::other_query, path, [&] {
      if (state_.objects.contains(path.text())) kind = FileKind::file;
      if (path.is_root() || !keys_below(path).empty()) kind = FileKind::directory;
    }));
    return kind;
  }
  bool enforces_removal_condition() const override { return state_.conditions == EnforcedConditions::all; }
  bool may_recreate_on_replace(const Context& /*ctx*/) const override { return !enforces_removal_condition(); }

  FlaggedResult<bool> remove_known_token(const Context& ctx, PathView file, std::string_view token) override {
    ++sent_.deletes_without_get;
    if (enforces_removal_condition()) return erase_if_unchanged(ctx, file, token);
    return erase_any_token(ctx, file, token, state_.content_of(file.text()));
  }

  static FileMeta meta_of(std::string_view content) {
    return {.size = content.size(), .version = std::to_string(hash64(content))};
  }
  static FileInfo file_info(std::string_view name, std::string_view content) {
    return {.name = std::string(name),
            .size = content.size(),
            .mode = kDefaultFileMode,
            .version_hash = hash64(meta_of(content).version)};
  }
  static FileInfo directory_info(std::string_view name) {
    return {.name = std::string(name), .mode = kDefaultDirMode, .kind = FileKind::directory};
  }

  static std::vector<size_t> shuffled(size_t count) {
    std::vector<size_t> order(count);
    std::iota(order.begin(), order.end(), 0);
    std::ranges::shuffle(order, std::minstd_rand(random_u64()));
    return order;
  }

  std::vector<std::string> keys_below(PathView dir) const {
    std::vector<std::string> keys;
    for (const auto& [key, content] : state_.objects) {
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
  Result<void> send(const Context& ctx, Verb verb, std::string_view key, const std::function<void()>& apply,
                    const std::function<void()>& apply_late = {}) const {
    state_.reach({process_, verb, key, /*is_reply=*/false});
    if (ctx.locks.intent != nullptr) RAGFS_RETURN_IF_ERROR(ctx.locks.intent->confirm(ctx.deadline));
    RAGFS_RETURN_IF_ERROR(check_lock(ctx));
    if (ctx.deadline.expired()) return fail(ErrorCode::unavailable, "the deadline has passed");
    if (verb == Verb::replace && apply_late) state_.reach({process_, Verb::arrival, key, /*is_reply=*/false});
    ++state_.requests;
    sent_.keys.emplace(key);
    const bool is_lost = state_.only_fault ? state_.requests == *state_.only_fault
                                           : one_in((apply_late ? 60 : 300) * state_.loss_rarity);
    pause();
    if (!is_lost || one_in(3)) {
      apply();
    } else if (apply_late && !one_in(3)) {
      const auto delay_ms = static_cast<int64_t>(random_u64() % (one_in(2) ? 100 : 8'000));
      state_.in_transit.emplace(Deadline::in_ms(delay_ms).at_monotonic_ns(), apply_late);
    }
    pause();
    state_.reach({process_, verb, key, /*is_reply=*/true});
    if (!is_lost) return {};
    ++state_.lost;
    const bool is_query = verb == Verb::get || verb == Verb::other_query;
    return lost_reply(/*may_apply_late=*/!is_query);
  }

  static Result<void> lost_reply(bool may_apply_late) {
    return std::unexpected(
        Error{.code = ErrorCode::network, .message = "lost", .flags = {.may_apply_late = may_apply_late}});
  }

  bool may_retry(const Result<void>& sent) const {
    return !sent && sent.error().code == ErrorCode::network && (state_.only_fault || one_in(2));
  }

  Result<void> query(const Context& ctx, Verb verb, PathView path, const std::function<void()>& apply) const {
    const Result<void> sent = send(ctx, verb, path.text(), apply);
    return may_retry(sent) ? send(ctx, verb, path.text(), apply) : sent;
  }

  Result<std::optional<std::string>> get(const Context& ctx, PathView path) {
    std::optional<std::string> content;
    RAGFS_RETURN_IF_ERROR(query(ctx, Verb::get, path, [&] { content = state_.content_of(path.text()); }));
    return content;
  }

  Result<bool> has_content(const Context& ctx, PathView path, std::optional<std::string_view> expected) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<std::string> content, get(ctx, path));
    return content == expected;
  }

  Result<std::vector<std::string>> lock_and_list(const Context& ctx, PathView dir) {
    RAGFS_RETURN_IF_ERROR(ctx.locks.intent->make_exclusive(ctx.deadline));
    std::vector<std::string> keys;
    RAGFS_RETURN_IF_ERROR(query(ctx, Verb::other_query, dir, [&] { keys = keys_below(dir); }));
    return keys;
  }

  Result<void> erase_tree(const Context& ctx, PathView dir, std::vector<std::string> keys) {
    const auto erase = [&](const std::string& key) { return send(ctx, Verb::erase, key, [&] { state_.erase(key); }); };
    const std::string tree_lock = std::string(dir.text()) + "/.path.ovlock";
    const bool has_tree_lock = std::erase(keys, tree_lock) > 0;
    for (const size_t i : shuffled(keys.size())) RAGFS_RETURN_IF_ERROR(erase(keys[i]));
    return has_tree_lock ? erase(tree_lock) : Result<void>();
  }

  Result<bool> erase_if_unchanged(const Context& ctx, PathView path, std::string_view expected) {
    const auto erase_token = [&state = state_, key = std::string(path.text()), token = std::string(expected)] {
      if (state.content_of(key) == token) state.erase(key);
      return !state.objects.contains(key);
    };
    bool is_gone = false;
    const auto apply = [&] { is_gone = erase_token(); };
    Result<void> sent = send(ctx, Verb::erase, path.text(), apply, erase_token);
    if (may_retry(sent)) sent = send(ctx, Verb::erase, path.text(), apply, erase_token);
    RAGFS_RETURN_IF_ERROR(sent);
    return is_gone;
  }

  Result<bool> erase_any_token(const Context& ctx, PathView file, std::string_view token,
                               const std::optional<std::string>& at_start) {
    const auto erase = [&state = state_, key = std::string(file.text()), named = std::string(token), at_start] {
      const std::optional<std::string> found = state.content_of(key);
      if (found && found != named && state.on_wrong_delete)
        state.on_wrong_delete({key, named, *found, found == at_start});
      state.erase(key);
    };
    const Result<void> sent = send(ctx, Verb::erase, file.text(), erase, erase);
    if (sent) return true;
    if (sent.error().flags.may_apply_late) ctx.locks.intent->keep_until_expiry();
    return std::unexpected(sent.error());
  }

  Result<void> put(const Context& ctx, const std::string& key, std::string_view data) {
    return send(ctx, Verb::create, key, [&] { state_.put(process_, key, data); });
  }

  // Returns a function that applies a conditional PUT, and returns whether the store has accepted it.
  std::function<bool()> conditional_put(PathView path, std::optional<std::string_view> expected,
                                        std::string_view data) const {
    const bool may_recreate = state_.conditions == EnforcedConditions::of_puts && is_lock_file_name(path.name());
    return [&state = state_, process = process_, key = std::string(path.text()), text = std::string(data),
            old = std::optional<std::string>(expected), may_recreate, sent_ns = Clock::system().monotonic_ns()] {
      const std::optional<std::string> found = state.content_of(key);
      const bool recreates = may_recreate && old && !found;
      if (found != old && !recreates && state.conditions != EnforcedConditions::none) return false;
      if (recreates) ++state.recreated;
      if (recreates && state.on_recreation) state.on_recreation(process, key, *old, sent_ns);
      state.put(process, key, text);
      return true;
    };
  }

  FlaggedResult<bool> put_if(const Context& ctx, PathView path, std::optional<std::string_view> expected,
                             std::string_view data) {
    const bool is_enforced = state_.conditions != EnforcedConditions::none;
    if (!is_enforced) {
      if (ctx.locks.intent == nullptr) return fail_at(ErrorCode::not_supported, path);
      if (auto locked = ctx.locks.intent->make_exclusive(ctx.deadline); !locked) return std::unexpected(locked.error());
      ctx.locks.intent->require();
    }
    if (!is_enforced || expected) {  // a replacement needs the ETag
      if (Result<bool> same = has_content(ctx, path, expected); !same || !*same) return same;
    }
    const Verb verb = expected ? Verb::replace : Verb::create;
    const std::function<bool()> request = conditional_put(path, expected, data);
    bool is_stored = false;
    const auto apply = [&] { is_stored = request(); };
    const bool can_be_late = is_enforced && is_lock_file_name(path.name());
    Result<void> sent = send(ctx, verb, path.text(), apply, can_be_late ? request : std::function<void()>());
    const ResultFlags flags = sent ? ResultFlags() : sent.error().flags;
    if (flags.may_apply_late && can_be_late && ctx.locks.intent != nullptr) ctx.locks.intent->keep_until_expiry();
    if (can_be_late && may_retry(sent)) {  // the write ID reveals an earlier attempt
      sent = send(ctx, verb, path.text(), apply);
      is_stored = is_stored || state_.content_of(path.text()) == data;
    } else if (sent && !state_.only_fault && one_in(60 * state_.loss_rarity)) {
      ++state_.repeated;  // a proxy repeats the request, and returns the second reply
      if (!send(ctx, verb, path.text(), apply)) sent = lost_reply(/*may_apply_late=*/true);
    }
    FlaggedResult<bool> result = sent ? Result<bool>(is_stored) : std::unexpected(sent.error());
    add_flags(result, flags);
    return result;
  }

  BucketState& state_;
  const int process_;
  mutable Sent sent_;
};

}  // namespace ragfs
