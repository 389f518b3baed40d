#include "tools/stress/watched_file_system.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/clock.h"
#include "ragfs/coordination/intent_lock.h"
#include "tools/stress/read_dirs_below.h"

namespace ragfs::stress {
namespace {

constexpr size_t kMaxDelayedCalls = 256;

}  // namespace

WatchedFileSystem::WatchedFileSystem(std::shared_ptr<FileSystem> backend, Oracle& oracle, const BackendFaults& faults,
                                     uint64_t seed)
    : FileSystemWrapper(std::move(backend)),
      oracle_(oracle),
      faults_(faults),
      traits_(inner_->traits()),
      excludes_reads_(traits_.has_implicit_directories() ||
                      (traits_.directories == DirectoryModel::posix && !traits_.process_local)),
      random_state_(seed) {
  if (faults_.any_timeouts()) traits_.guarantees.late_apply_bound_ms = faults_.late_apply_bound_ms;
  if (faults_.any_timeouts() || faults_.recursive_listing) {
    traits_.costs.call = std::max(traits_.costs.call, CallCost::round_trip);
  }
  traits_.costs.lists_subtrees = traits_.costs.lists_subtrees || faults_.recursive_listing;
  traits_.guarantees.listings_include_versions =
      traits_.guarantees.listings_include_versions || faults_.recursive_listing;
  if (!faults_.manual_delay) delay_thread_ = Thread("delayed-calls", [this] { run_delayed_calls(); });
}

WatchedFileSystem::~WatchedFileSystem() {
  {
    MutexLock lock(delayed_mutex_);
    stop_ = true;
    delayed_changed_.notify_all();
  }
  if (delay_thread_.joinable()) delay_thread_.join();
}

uint32_t WatchedFileSystem::draw() {
  return static_cast<uint32_t>(Random(random_state_.fetch_add(1, std::memory_order_relaxed)).below(1'000'000));
}

void WatchedFileSystem::maybe_stall() {
  if (!chance(faults_.slow)) return;
  const int64_t us = static_cast<int64_t>(draw()) % faults_.max_slow_us;
  sleep_until(Deadline::in_ns(us * 1'000));
}

void WatchedFileSystem::observe(size_t index, uint64_t from, uint64_t to) {
  const Path& path = oracle_.path(index);
  const Result<FileInfo> info = inner_->stat(observer_context_, path);
  const bool is_dir = info && info->is_dir();
  const Result<Bytes> content = !info    ? std::unexpected(info.error())
                                : is_dir ? fail(ErrorCode::is_a_directory, "")
                                         : inner_->read(observer_context_, path, 0, 0);
  const Result<std::vector<FileInfo>> listing = !info     ? std::unexpected(info.error())
                                                : !is_dir ? fail(ErrorCode::not_a_directory, "")
                                                          : inner_->read_dir(observer_context_, path);
  if (auto state = PathState::of_content(content)) oracle_.record(index, Aspect::content, *std::move(state), from, to);
  if (auto state = PathState::of_entry(info)) oracle_.record(index, Aspect::entry, *std::move(state), from, to);
  if (auto state = PathState::of_listing(listing, false)) {
    if (is_dir) state->text = std::to_string(listing->size()) + " entries";
    oracle_.record(index, Aspect::listing, *std::move(state), from, to);
  }
}

void WatchedFileSystem::apply(const std::vector<Touched>& touched, const std::function<void()>& change,
                              bool is_external) {
  MutexLock lock(oracle_.change_mutex());
  const uint64_t from = oracle_.advance();
  if (excludes_reads_) {
    const WriterLock exclusive(read_mutex_);
    change();
  } else {
    change();
  }
  const uint64_t to = is_external ? UINT64_MAX : oracle_.advance();
  for (const Touched& item : touched) {
    size_t index = oracle_.find(item.path.text());
    if (index == Oracle::kNotTracked) continue;
    const size_t end = item.subtree ? oracle_.subtree_end(index) : index + 1;
    for (size_t i = index; i < end; ++i) observe(i, from, to);
    while (index != 0) {
      index = oracle_.parent(index);
      observe(index, from, to);
    }
  }
}

void WatchedFileSystem::observe_all() {
  apply({{Path(), true}}, [] {});
}

void WatchedFileSystem::edit(PathView path, std::string_view data) {
  apply({{Path(path)}}, [&] { (void)inner_->write(observer_context_, path, data, 0, WriteFlag::create); }, true);
}

WatchedFileSystem::Fault WatchedFileSystem::draw_fault() {
  if (plan_) return plan_(true);
  const Fault forced = next_fault_.exchange(Fault::none);
  if (forced != Fault::none) return forced;
  if (chance(faults_.fail_before)) return Fault::fail_before;
  if (chance(faults_.timeout_lost)) return Fault::timeout_lost;
  if (chance(faults_.timeout_delayed)) return Fault::timeout_delayed;
  return chance(faults_.fail_after) ? Fault::fail_after : Fault::none;
}

template <typename R>
R WatchedFileSystem::mutate(const Context& ctx, std::vector<Touched> touched,
                            const std::function<R(const Context&)>& change,
                            const std::function<void(const Context&)>& partial) {
  // The backend runs without the caller's locks. It must not wait for another mutation's lock inside apply(), whose
  // mutex that mutation needs, and a delayed request outlives them. So the exclusive lock of a move is taken here.
  if (ctx.locks.intent != nullptr && std::ranges::any_of(touched, &Touched::subtree)) {
    RAGFS_RETURN_IF_ERROR(ctx.locks.intent->make_exclusive(ctx.deadline));
  }
  Context unlocked = ctx;
  unlocked.locks = {};
  maybe_stall();
  const Fault fault = draw_fault();
  if (fault == Fault::fail_before) return fail(ErrorCode::io, "injected failure before the mutation");
  if (fault == Fault::timeout_lost) return fail(ErrorCode::timeout, "injected lost request");
  if (fault == Fault::timeout_delayed) {
    queue_delayed([this, ctx = std::move(unlocked), touched = std::move(touched), change](int64_t expires_ns) {
      apply(touched, [&] {
        // Check the expiry again, because waiting for the change mutex may have taken time.
        if (Clock::system().monotonic_ns() <= expires_ns) (void)change(ctx);
      });
    });
    return fail(ErrorCode::timeout, "injected delay");
  }
  const bool fails = fault == Fault::fail_after;
  std::optional<R> result;
  apply(touched, [&] {
    if (fails && partial) {
      partial(unlocked);
    } else {
      result = change(unlocked);
    }
  });
  maybe_stall();
  if (!fails) return *std::move(result);
  R failed = fail(ErrorCode::io, "injected failure after the mutation");
  if (result) add_flags(failed, flags_of(*result));
  return failed;
}

template <typename Read>
auto WatchedFileSystem::run_read(const Read& read_call) -> decltype(read_call()) {
  maybe_stall();
  const bool fails = plan_ ? plan_(false) != Fault::none : chance(faults_.read_error);
  if (fails) return fail(ErrorCode::io, "injected read failure");
  auto result = [&] {
    if (!excludes_reads_) return read_call();
    const ReaderLock lock(read_mutex_);
    return read_call();
  }();
  maybe_stall();
  return result;
}

void WatchedFileSystem::queue_delayed(std::function<void(int64_t expires_ns)> apply) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  const int64_t wait_ms = 1 + static_cast<int64_t>(draw()) % faults_.max_delay_ms;
  MutexLock lock(delayed_mutex_);
  if (faults_.manual_delay) {
    delayed_.push_back({INT64_MAX, now_ns + faults_.late_apply_bound_ms * kNsPerMs, std::move(apply)});
    return;
  }
  if (delayed_.size() >= kMaxDelayedCalls || stop_) return;  // drop the mutation
  delayed_.push_back(
      {now_ns + wait_ms * kNsPerMs, now_ns + faults_.late_apply_bound_ms * kNsPerMs / 2, std::move(apply)});
  delayed_changed_.notify_all();
}

void WatchedFileSystem::run_delayed_calls() {
  while (true) {
    std::function<void(int64_t)> due;
    int64_t expires_ns = 0;
    {
      MutexLock lock(delayed_mutex_);
      applying_ = false;
      delayed_changed_.notify_all();
      if (stop_) return;
      const int64_t now_ns = Clock::system().monotonic_ns();
      std::erase_if(delayed_, [&](const DelayedCall& call) { return call.expires_ns < now_ns; });
      int64_t next_ns = now_ns + 1'000 * kNsPerMs;
      for (auto call = delayed_.begin(); call != delayed_.end(); ++call) {
        if (call->due_ns <= now_ns) {
          due = std::move(call->apply);
          expires_ns = call->expires_ns;
          delayed_.erase(call);
          break;
        }
        next_ns = std::min(next_ns, call->due_ns);
      }
      applying_ = static_cast<bool>(due);
      if (!due) delayed_changed_.wait_until(delayed_mutex_, Deadline::at_ns(next_ns));
    }
    if (!due) continue;
    due(expires_ns);
    applied_count_.fetch_add(1);
  }
}

size_t WatchedFileSystem::apply_delayed() {
  std::deque<DelayedCall> calls;
  {
    MutexLock lock(delayed_mutex_);
    calls.swap(delayed_);
  }
  const int64_t now_ns = Clock::system().monotonic_ns();
  std::erase_if(calls, [&](const DelayedCall& call) { return call.expires_ns < now_ns; });
  for (const DelayedCall& call : calls) call.apply(call.expires_ns);
  return calls.size();
}

void WatchedFileSystem::cancel_delayed() {
  MutexLock lock(delayed_mutex_);
  delayed_.clear();
  while (applying_) delayed_changed_.wait_until(delayed_mutex_, Deadline::in_ms(100));
}

// Mutations. Their closures copy the arguments, because a delayed mutation runs after the call has returned.

FlaggedResult<void> WatchedFileSystem::create(const Context& ctx, PathView path) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(ctx, {{target}},
                                     [this, target](const Context& c) { return inner_->create(c, target); });
}

FlaggedResult<void> WatchedFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(
      ctx, {{target}}, [this, target, mode, hints](const Context& c) { return inner_->mkdir(c, target, mode, hints); });
}

FlaggedResult<void> WatchedFileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(
      ctx, {{target}}, [this, target, mode](const Context& c) { return inner_->ensure_parent_dirs(c, target, mode); });
}

FlaggedResult<void> WatchedFileSystem::remove(const Context& ctx, PathView path, const VersionCondition& condition) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(
      ctx, {{target}}, [this, target, condition](const Context& c) { return inner_->remove(c, target, condition); });
}

FlaggedResult<void> WatchedFileSystem::remove_all(const Context& ctx, PathView path,
                                                  const VersionCondition& condition) {
  const Path target(path);
  const auto partial = [this, target](const Context& c) {
    const Result<std::vector<FileInfo>> entries = inner_->read_dir(c, target);
    if (!entries) return;
    // Remove only one child. Removing several would expose intermediate states that the oracle does not record.
    if (entries->empty()) return;
    if (const Result<Path> child = Path::join(target, entries->front().name)) (void)inner_->remove_all(c, *child);
  };
  return mutate<FlaggedResult<void>>(
      ctx, {{target, true}},
      [this, target, condition](const Context& c) { return inner_->remove_all(c, target, condition); }, partial);
}

Result<WriteResult> WatchedFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                             WriteFlag flag, const WriteOptions& options) {
  const Path target(path);
  return mutate<Result<WriteResult>>(
      ctx, {{target}}, [this, target, bytes = std::string(data), offset, flag, options](const Context& c) {
        return inner_->write(c, target, bytes, offset, flag, options);
      });
}

FlaggedResult<bool> WatchedFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                         std::string_view replacement,
                                                         const VersionCondition& condition) {
  const Path target(path);
  return mutate<FlaggedResult<bool>>(
      ctx, {{target}},
      [this, target, old = std::string(expected), next = std::string(replacement), condition](const Context& c) {
        return inner_->compare_and_write(c, target, old, next, condition);
      });
}

FlaggedResult<bool> WatchedFileSystem::compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                                          const VersionCondition& condition) {
  const Path target(path);
  return mutate<FlaggedResult<bool>>(ctx, {{target}},
                                     [this, target, old = std::string(expected), condition](const Context& c) {
                                       return inner_->compare_and_remove(c, target, old, condition);
                                     });
}

FlaggedResult<void> WatchedFileSystem::truncate(const Context& ctx, PathView path, uint64_t size,
                                                const VersionCondition& condition) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(ctx, {{target}}, [this, target, size, condition](const Context& c) {
    return inner_->truncate(c, target, size, condition);
  });
}

FlaggedResult<void> WatchedFileSystem::touch(const Context& ctx, PathView path) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(ctx, {{target}},
                                     [this, target](const Context& c) { return inner_->touch(c, target); });
}

FlaggedResult<void> WatchedFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  const Path target(path);
  return mutate<FlaggedResult<void>>(ctx, {{target}},
                                     [this, target, mode](const Context& c) { return inner_->chmod(c, target, mode); });
}

FlaggedResult<void> WatchedFileSystem::rename(const Context& ctx, PathView from, PathView to,
                                              const VersionCondition& condition) {
  const Path source(from);
  const Path target(to);
  return mutate<FlaggedResult<void>>(
      ctx, {{source, true}, {target, true}},
      [this, source, target, condition](const Context& c) { return inner_->rename(c, source, target, condition); });
}

FlaggedResult<void> WatchedFileSystem::replace(const Context& ctx, PathView from, PathView to) {
  const Path source(from);
  const Path target(to);
  return mutate<FlaggedResult<void>>(ctx, {{source}, {target}}, [this, source, target](const Context& c) {
    return inner_->replace(c, source, target);
  });
}

Result<WriteResult> WatchedFileSystem::copy(const Context& ctx, PathView from, PathView to) {
  const Path source(from);
  const Path target(to);
  return mutate<Result<WriteResult>>(
      ctx, {{target}}, [this, source, target](const Context& c) { return inner_->copy(c, source, target); });
}

// Reads.

Result<Bytes> WatchedFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return run_read([&] { return inner_->read(ctx, path, offset, size); });
}

Result<FileContent> WatchedFileSystem::read_range(const Context& ctx, PathView path, const ReadRange& range) {
  return run_read([&] { return inner_->read_range(ctx, path, range); });
}

FlaggedResult<std::vector<FileInfo>> WatchedFileSystem::read_dir(const Context& ctx, PathView path,
                                                                 const ReadDirOptions& options) {
  return run_read([&] {
    FlaggedResult<std::vector<FileInfo>> entries = inner_->read_dir(ctx, path, options);
    if (entries) add_versions(ctx, path, *entries);
    return entries;
  });
}

// Adds file versions to a listing, as an object store does. A version may be newer than the listing. That is harmless,
// because the mutation that changed the file also invalidates the listing.
void WatchedFileSystem::add_versions(const Context& ctx, PathView dir, std::vector<FileInfo>& entries) {
  if (!faults_.recursive_listing || inner_->traits().guarantees.listings_include_versions) return;
  for (FileInfo& entry : entries) {
    const Result<Path> path = Path::join(dir, entry.name);
    if (entry.kind != FileKind::file || !path) continue;
    const Result<std::string> version = inner_->version(ctx, *path);
    if (version && !version->empty()) entry.version_hash = hash64(*version);
  }
}

FlaggedResult<std::vector<DirectoryListing>> WatchedFileSystem::read_dirs_below(const Context& ctx, PathView path,
                                                                                const ListingRange& range) {
  return run_read([&] {
    if (inner_->traits().costs.lists_subtrees) return inner_->read_dirs_below(ctx, path, range);
    FlaggedResult<std::vector<DirectoryListing>> found =
        emulate_read_dirs_below(ctx, *inner_, path, range.max_requests);
    if (!found) return found;
    for (DirectoryListing& listing : *found) add_versions(ctx, listing.path, listing.entries);
    return found;
  });
}

Result<std::vector<FileInfo>> WatchedFileSystem::read_internal_dir(const Context& ctx, PathView path,
                                                                   const ReadDirOptions& options) {
  return run_read([&] { return inner_->read_internal_dir(ctx, path, options); });
}

Result<FileInfo> WatchedFileSystem::stat(const Context& ctx, PathView path) {
  return run_read([&] { return inner_->stat(ctx, path); });
}

Result<bool> WatchedFileSystem::exists(const Context& ctx, PathView path) {
  return run_read([&] { return inner_->exists(ctx, path); });
}

Result<Path> WatchedFileSystem::resolve(const Context& ctx, PathView path) {
  return run_read([&] { return inner_->resolve(ctx, path); });
}

FlaggedResult<std::string> WatchedFileSystem::version(const Context& ctx, PathView path) {
  return run_read([&] { return inner_->version(ctx, path); });
}

Result<std::vector<TreeEntry>> WatchedFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return run_read([&] { return inner_->tree(ctx, path, options); });
}

Result<GlobPage> WatchedFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                         const GlobOptions& options) {
  return run_read([&] { return inner_->glob(ctx, path, pattern, options); });
}

Result<void> WatchedFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                     const GrepSink& sink) {
  return run_read([&] { return inner_->grep(ctx, path, options, sink); });
}

}  // namespace ragfs::stress
