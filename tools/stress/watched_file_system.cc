#include "tools/stress/watched_file_system.h"

#include <optional>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/clock.h"
#include "ragfs/fs/walk.h"
#include "tools/stress/scratch.h"

namespace ragfs::stress {
namespace {

constexpr size_t kMaxLateCalls = 256;

}  // namespace

WatchedFileSystem::WatchedFileSystem(std::shared_ptr<FileSystem> backend, Oracle& oracle, const BackendFaults& faults,
                                     uint64_t seed)
    : FileSystemWrapper(std::move(backend)),
      oracle_(oracle),
      faults_(faults),
      traits_(inner_->traits()),
      takes_turns_(traits_.implicit_directories || (traits_.directory_times && !traits_.process_local)),
      draws_(seed) {
  if (faults_.any_late()) traits_.late_apply_bound_ms = faults_.late_apply_bound_ms;
  traits_.recursive_listing = traits_.recursive_listing || faults_.recursive_listing;
  traits_.listings_include_versions = traits_.listings_include_versions || faults_.recursive_listing;
  if (!faults_.manual_delay) lander_ = Thread([this] { land_late_calls(); });
}

WatchedFileSystem::~WatchedFileSystem() {
  {
    MutexLock lock(late_mutex_);
    stop_ = true;
    late_changed_.notify_all();
  }
  if (lander_.joinable()) lander_.join();
}

uint32_t WatchedFileSystem::draw() {
  return static_cast<uint32_t>(Random(draws_.fetch_add(1, std::memory_order_relaxed)).below(1'000'000));
}

void WatchedFileSystem::wait_a_little() {
  if (!chance(faults_.slow)) return;
  const int64_t us = static_cast<int64_t>(draw()) % faults_.slow_most_us;
  rest(Deadline::in_ns(us * 1'000));
}

void WatchedFileSystem::observe(size_t index, uint64_t from, uint64_t to) {
  const Path& path = oracle_.path(index);
  const Result<FileInfo> info = inner_->stat(quiet_, path);
  const bool is_dir = info && info->is_dir();
  const Result<Bytes> content = !info    ? std::unexpected(info.error())
                                : is_dir ? fail(ErrorCode::is_a_directory, "")
                                         : inner_->read(quiet_, path, 0, 0);
  const Result<std::vector<FileInfo>> listing = !info     ? std::unexpected(info.error())
                                                : !is_dir ? fail(ErrorCode::not_a_directory, "")
                                                          : inner_->read_dir(quiet_, path);
  if (auto state = PathState::of_content(content)) oracle_.changed(index, Aspect::content, *std::move(state), from, to);
  if (auto state = PathState::of_entry(info)) oracle_.changed(index, Aspect::entry, *std::move(state), from, to);
  if (auto state = PathState::of_listing(listing, false)) {
    if (is_dir) state->text = std::to_string(listing->size()) + " entries";
    oracle_.changed(index, Aspect::listing, *std::move(state), from, to);
  }
}

void WatchedFileSystem::apply(const std::vector<Touched>& touched, const std::function<void()>& change, bool edited) {
  MutexLock lock(oracle_.changes());
  const uint64_t from = oracle_.advance();
  if (takes_turns_) {
    const WriterLock alone(turns_);
    change();
  } else {
    change();
  }
  const uint64_t to = edited ? UINT64_MAX : oracle_.advance();
  for (const Touched& one : touched) {
    size_t index = oracle_.find(one.path.text());
    if (index == Oracle::kNotTracked) continue;
    const size_t end = one.subtree ? oracle_.subtree_end(index) : index + 1;
    for (size_t at = index; at < end; ++at) observe(at, from, to);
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
  apply({{Path(path)}}, [&] { (void)inner_->write(quiet_, path, data, 0, WriteFlag::create); }, true);
}

WatchedFileSystem::Fault WatchedFileSystem::draw_fate() {
  if (plan_) return plan_(true);
  const Fault forced = forced_.exchange(Fault::none);
  if (forced != Fault::none) return forced;
  if (chance(faults_.fail_before)) return Fault::fail_before;
  if (chance(faults_.timeout_lost)) return Fault::timeout_lost;
  if (chance(faults_.timeout_delayed)) return Fault::timeout_delayed;
  return chance(faults_.fail_after) ? Fault::fail_after : Fault::none;
}

template <typename R>
R WatchedFileSystem::mutate(const Context& ctx, std::vector<Touched> touched,
                            const std::function<R(const Context&)>& change, const std::function<void()>& half) {
  wait_a_little();
  const Fault fate = draw_fate();
  if (fate == Fault::fail_before) return fail(ErrorCode::io, "injected: nothing was done");
  if (fate == Fault::timeout_lost) return fail(ErrorCode::timeout, "injected: lost");
  if (fate == Fault::timeout_delayed) {
    queue_late([this, ctx, touched = std::move(touched), change](int64_t last_ns) {
      apply(touched, [&] {
        // Once more: other changes may have held it up.
        if (Clock::system().monotonic_ns() <= last_ns) (void)change(ctx);
      });
    });
    return fail(ErrorCode::timeout, "injected: lands later");
  }
  const bool fails = fate == Fault::fail_after;
  std::optional<R> result;
  apply(touched, [&] {
    if (fails && half) {
      half();
    } else {
      result = change(ctx);
    }
  });
  wait_a_little();
  if (!fails) return *std::move(result);
  R failed = fail(ErrorCode::io, "injected: something was done");
  if (result) add_flags(failed, flags_of(*result));
  return failed;
}

template <typename Question>
auto WatchedFileSystem::ask(const Question& question) -> decltype(question()) {
  wait_a_little();
  const bool fails = plan_ ? plan_(false) != Fault::none : chance(faults_.read_error);
  if (fails) return fail(ErrorCode::io, "injected: unreadable");
  auto answer = [&] {
    if (!takes_turns_) return question();
    const ReaderLock lock(turns_);
    return question();
  }();
  wait_a_little();
  return answer;
}

void WatchedFileSystem::queue_late(std::function<void(int64_t last_ns)> apply) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  const int64_t wait_ms = 1 + static_cast<int64_t>(draw()) % faults_.late_most_ms;
  MutexLock lock(late_mutex_);
  if (faults_.manual_delay) {
    late_.push_back({INT64_MAX, now_ns + faults_.late_apply_bound_ms * kNsPerMs, std::move(apply)});
    return;
  }
  if (late_.size() >= kMaxLateCalls || stop_) return;  // it is lost then
  late_.push_back({now_ns + wait_ms * kNsPerMs, now_ns + faults_.late_apply_bound_ms * kNsPerMs / 2, std::move(apply)});
  late_changed_.notify_all();
}

void WatchedFileSystem::land_late_calls() {
  while (true) {
    std::function<void(int64_t)> due;
    int64_t last_ns = 0;
    {
      MutexLock lock(late_mutex_);
      landing_ = false;
      late_changed_.notify_all();
      if (stop_) return;
      const int64_t now_ns = Clock::system().monotonic_ns();
      std::erase_if(late_, [&](const LateCall& call) { return call.last_ns < now_ns; });
      int64_t next_ns = now_ns + 1'000 * kNsPerMs;
      for (auto call = late_.begin(); call != late_.end(); ++call) {
        if (call->due_ns <= now_ns) {
          due = std::move(call->apply);
          last_ns = call->last_ns;
          late_.erase(call);
          break;
        }
        next_ns = std::min(next_ns, call->due_ns);
      }
      landing_ = static_cast<bool>(due);
      if (!due) late_changed_.wait_until(late_mutex_, Deadline::at_ns(next_ns));
    }
    if (!due) continue;
    due(last_ns);
    landed_.fetch_add(1);
  }
}

size_t WatchedFileSystem::apply_delayed() {
  std::deque<LateCall> calls;
  {
    MutexLock lock(late_mutex_);
    calls.swap(late_);
  }
  const int64_t now_ns = Clock::system().monotonic_ns();
  std::erase_if(calls, [&](const LateCall& call) { return call.last_ns < now_ns; });
  for (const LateCall& call : calls) call.apply(call.last_ns);
  return calls.size();
}

void WatchedFileSystem::stop_late_calls() {
  MutexLock lock(late_mutex_);
  late_.clear();
  while (landing_) late_changed_.wait_until(late_mutex_, Deadline::in_ms(100));
}

// --- mutations. Closures own their arguments: they may run after the call has returned. ---

FlaggedResult<void> WatchedFileSystem::create(const Context& ctx, PathView path) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(ctx, {{at}}, [this, at](const Context& c) { return inner_->create(c, at); });
}

FlaggedResult<void> WatchedFileSystem::mkdir(const Context& ctx, PathView path, uint32_t mode) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(ctx, {{at}},
                                     [this, at, mode](const Context& c) { return inner_->mkdir(c, at, mode); });
}

FlaggedResult<void> WatchedFileSystem::ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(
      ctx, {{at}}, [this, at, mode](const Context& c) { return inner_->ensure_parent_dirs(c, at, mode); });
}

FlaggedResult<void> WatchedFileSystem::remove(const Context& ctx, PathView path) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(ctx, {{at}}, [this, at](const Context& c) { return inner_->remove(c, at); });
}

FlaggedResult<void> WatchedFileSystem::remove_all(const Context& ctx, PathView path) {
  const Path at(path);
  const auto half = [this, ctx, at] {
    const Result<std::vector<FileInfo>> entries = inner_->read_dir(ctx, at);
    if (!entries) return;
    // One child: the backend shows each removal by itself, and the oracle hears of one step.
    if (entries->empty()) return;
    if (const Result<Path> child = Path::join(at, entries->front().name)) (void)inner_->remove_all(ctx, *child);
  };
  return mutate<FlaggedResult<void>>(
      ctx, {{at, true}}, [this, at](const Context& c) { return inner_->remove_all(c, at); }, half);
}

Result<WriteResult> WatchedFileSystem::write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                                             WriteFlag flag) {
  const Path at(path);
  return mutate<Result<WriteResult>>(ctx, {{at}},
                                     [this, at, bytes = std::string(data), offset, flag](const Context& c) {
                                       return inner_->write(c, at, bytes, offset, flag);
                                     });
}

FlaggedResult<bool> WatchedFileSystem::compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                                         std::string_view replacement) {
  const Path at(path);
  return mutate<FlaggedResult<bool>>(
      ctx, {{at}}, [this, at, old = std::string(expected), next = std::string(replacement)](const Context& c) {
        return inner_->compare_and_write(c, at, old, next);
      });
}

FlaggedResult<bool> WatchedFileSystem::compare_and_remove(const Context& ctx, PathView path,
                                                          std::string_view expected) {
  const Path at(path);
  return mutate<FlaggedResult<bool>>(ctx, {{at}}, [this, at, old = std::string(expected)](const Context& c) {
    return inner_->compare_and_remove(c, at, old);
  });
}

FlaggedResult<void> WatchedFileSystem::truncate(const Context& ctx, PathView path, uint64_t size) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(ctx, {{at}},
                                     [this, at, size](const Context& c) { return inner_->truncate(c, at, size); });
}

FlaggedResult<void> WatchedFileSystem::touch(const Context& ctx, PathView path) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(ctx, {{at}}, [this, at](const Context& c) { return inner_->touch(c, at); });
}

FlaggedResult<void> WatchedFileSystem::chmod(const Context& ctx, PathView path, uint32_t mode) {
  const Path at(path);
  return mutate<FlaggedResult<void>>(ctx, {{at}},
                                     [this, at, mode](const Context& c) { return inner_->chmod(c, at, mode); });
}

FlaggedResult<void> WatchedFileSystem::rename(const Context& ctx, PathView from, PathView to) {
  const Path source(from);
  const Path target(to);
  return mutate<FlaggedResult<void>>(ctx, {{source, true}, {target, true}}, [this, source, target](const Context& c) {
    return inner_->rename(c, source, target);
  });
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

// --- reads ---

Result<Bytes> WatchedFileSystem::read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) {
  return ask([&] { return inner_->read(ctx, path, offset, size); });
}

Result<FileContent> WatchedFileSystem::read_file(const Context& ctx, PathView path) {
  return ask([&] { return inner_->read_file(ctx, path); });
}

FlaggedResult<std::vector<FileInfo>> WatchedFileSystem::read_dir(const Context& ctx, PathView path) {
  return ask([&] {
    FlaggedResult<std::vector<FileInfo>> entries = inner_->read_dir(ctx, path);
    if (entries) add_versions(ctx, path, *entries);
    return entries;
  });
}

// As a store far away tells them. One that is newer than its listing does no harm: what changed it refuses the listing.
void WatchedFileSystem::add_versions(const Context& ctx, PathView dir, std::vector<FileInfo>& entries) {
  if (!faults_.recursive_listing || inner_->traits().listings_include_versions) return;
  for (FileInfo& entry : entries) {
    const Result<Path> path = Path::join(dir, entry.name);
    if (entry.kind != FileKind::file || !path) continue;
    const Result<std::string> version = inner_->version(ctx, *path);
    if (version && !version->empty()) entry.version_hash = hash64(*version);
  }
}

FlaggedResult<std::vector<DirectoryListing>> WatchedFileSystem::read_dirs_below(const Context& ctx, PathView path,
                                                                                size_t max_requests) {
  return ask([&] {
    if (inner_->traits().recursive_listing) return inner_->read_dirs_below(ctx, path, max_requests);
    FlaggedResult<std::vector<DirectoryListing>> found = emulate_read_dirs_below(ctx, *inner_, path, max_requests);
    if (!found) return found;
    for (DirectoryListing& listing : *found) add_versions(ctx, listing.path, listing.entries);
    return found;
  });
}

Result<std::vector<FileInfo>> WatchedFileSystem::read_internal_dir(const Context& ctx, PathView path) {
  return ask([&] { return inner_->read_internal_dir(ctx, path); });
}

Result<FileInfo> WatchedFileSystem::stat(const Context& ctx, PathView path) {
  return ask([&] { return inner_->stat(ctx, path); });
}

Result<bool> WatchedFileSystem::exists(const Context& ctx, PathView path) {
  return ask([&] { return inner_->exists(ctx, path); });
}

Result<Path> WatchedFileSystem::resolve(const Context& ctx, PathView path) {
  return ask([&] { return inner_->resolve(ctx, path); });
}

FlaggedResult<std::string> WatchedFileSystem::version(const Context& ctx, PathView path) {
  return ask([&] { return inner_->version(ctx, path); });
}

Result<std::vector<TreeEntry>> WatchedFileSystem::tree(const Context& ctx, PathView path, const TreeOptions& options) {
  return ask([&] { return inner_->tree(ctx, path, options); });
}

Result<GlobPage> WatchedFileSystem::glob(const Context& ctx, PathView path, std::string_view pattern,
                                         const GlobOptions& options) {
  return ask([&] { return inner_->glob(ctx, path, pattern, options); });
}

Result<void> WatchedFileSystem::grep(const Context& ctx, PathView path, const GrepOptions& options,
                                     const GrepSink& sink) {
  return ask([&] { return inner_->grep(ctx, path, options, sink); });
}

}  // namespace ragfs::stress
