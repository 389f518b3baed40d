// WatchedFileSystem: a backend that tells the oracle each change, and that fails on command.
//
// It stands under the cache. Changes are applied one at a time, so their order is known; after each, everything that it
// may have changed is looked at in the backend itself and told to the oracle. Faults: calls that are slow, that fail
// without effect, that fail after all of the effect, that remove half of a tree, and mutations that time out and land
// later (within late_apply_bound_ms) or never.
//
// Where directories are made of keys, as in S3, a rename is many steps that a reader may see half done, which the
// oracle does not know; and a write to a directory of the host changes its times twice. There no read runs beside a
// change.
//
// Not for: backends that something else changes too. Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "tools/stress/oracle.h"
#include "tools/stress/random.h"

namespace ragfs::stress {

// Chances per million calls.
struct BackendFaults {
  uint32_t read_error = 0;       // io, from a read, stat or listing
  uint32_t fail_before = 0;      // a mutation fails with io and did nothing
  uint32_t fail_after = 0;       // a mutation fails with io and did everything (a recursive one: half)
  uint32_t timeout_lost = 0;     // a mutation times out and never lands
  uint32_t timeout_delayed = 0;  // a mutation times out and lands later
  uint32_t slow = 0;             // a call waits before and after its effect
  int64_t slow_most_us = 300;
  bool manual_delay = false;         // late calls land by land_now() alone
  int64_t late_most_ms = 4;          // longest time until a late call lands
  int64_t late_apply_bound_ms = 60;  // what the traits promise; far above late_most_ms

  bool recursive_listing = false;  // one question tells of many directories, as of a store far away

  bool any_late() const { return timeout_delayed > 0 || timeout_lost > 0 || manual_delay; }
  bool any() const { return any_late() || read_error > 0 || fail_before > 0 || fail_after > 0; }
};

class WatchedFileSystem final : public FileSystemWrapper {
 public:
  // What becomes of a mutation.
  enum class Fault : uint8_t { none, fail_before, fail_after, timeout_lost, timeout_delayed };

  WatchedFileSystem(std::shared_ptr<FileSystem> backend, Oracle& oracle, const BackendFaults& faults, uint64_t seed);
  ~WatchedFileSystem() override;

  // Changes behind the cache and without faults: the state before the run.
  FileSystem& backend() { return *inner_; }
  // Looks at every tracked path.
  void observe_all();
  // Waits until no late call is left. Faults are to be off, or new ones come.
  void stop_late_calls();
  // Faults on or off, for the quiet part at the end of a run.
  void set_faults_enabled(bool on) { faulty_.store(on); }
  // Asked for the fate of every call from now on; with `changes` false of a question, which can only fail_before. It
  // may keep the call waiting. Before any call.
  void set_plan(std::function<Fault(bool changes)> plan) { plan_ = std::move(plan); }
  // Writes the file behind the cache: what it was counts as right until Oracle::end_older().
  void edit(PathView path, std::string_view data);
  // The next mutation has this fate, whatever the chances. For tests that need one certain fault.
  void inject_next(Fault fate) { forced_.store(fate); }
  // Lands the calls that wait for it; how many.
  size_t apply_delayed();
  uint64_t delayed_writes() const { return landed_.load(); }

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override;
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  // Not forwarded, so that no call bypasses the oracle and the injected faults.
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return FileSystem::read_many(ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return FileSystem::stat_many(ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return FileSystem::read_dir_many(ctx, paths);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return FileSystem::write_many(ctx, items);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return FileSystem::copy_many(ctx, items);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override { return FileSystem::try_read(ctx, path); }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    return FileSystem::try_stat(ctx, path);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return FileSystem::sync(ctx, path); }

 private:
  // What a change may have touched, besides the ancestors: a path, or all below it.
  struct Touched {
    Path path;
    bool subtree = false;
  };
  struct LateCall {
    int64_t due_ns = 0;
    int64_t last_ns = 0;  // past it the call never lands: the promise of the traits
    std::function<void(int64_t last_ns)> apply;
  };

  uint32_t draw();
  Fault draw_fate();
  bool chance(uint32_t per_million) { return faulty_.load() && per_million > 0 && draw() < per_million; }
  void wait_a_little();
  // Runs `change` as one step and tells the oracle. `edited`: behind the cache.
  void apply(const std::vector<Touched>& touched, const std::function<void()>& change, bool edited = false);
  void observe(size_t index, uint64_t from, uint64_t to);
  // One mutation with its faults. `half`, when given, is what a failed recursive call did.
  template <typename R>
  R mutate(const Context& ctx, std::vector<Touched> touched, const std::function<R(const Context&)>& change,
           const std::function<void()>& half = {});
  template <typename Question>
  auto ask(const Question& question) -> decltype(question());
  void add_versions(const Context& ctx, PathView dir, std::vector<FileInfo>& entries);
  void queue_late(std::function<void(int64_t last_ns)> apply);
  void land_late_calls();

  Oracle& oracle_;
  const BackendFaults faults_;
  FileSystemTraits traits_;
  const bool takes_turns_;
  SharedMutex turns_;    // readers: questions; writer: a change
  const Context quiet_;  // for the oracle's own looks
  std::function<Fault(bool changes)> plan_;
  std::atomic<uint64_t> draws_;
  std::atomic<bool> faulty_{true};
  std::atomic<Fault> forced_{Fault::none};
  std::atomic<uint64_t> landed_{0};

  Mutex late_mutex_;
  CondVar late_changed_;
  std::deque<LateCall> late_ RAGFS_GUARDED_BY(late_mutex_);
  bool landing_ RAGFS_GUARDED_BY(late_mutex_) = false;
  bool stop_ RAGFS_GUARDED_BY(late_mutex_) = false;
  Thread lander_;  // last: it uses all of the above
};

}  // namespace ragfs::stress
