// WatchedFileSystem: wraps the backend below the cache, reports each change to the oracle, and injects faults.
//
// Mutations are serialized. After each one, all paths that it may have affected are read from the backend and recorded
// in the oracle. Nothing else may modify the backend.
//
// Some backends expose intermediate states that the oracle does not record: a rename in S3 takes many requests, and a
// write to a local directory changes its times twice. For those backends, reads also wait for a running mutation.
// Thread safety: all methods except set_plan() may be called from any thread.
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

// Fault rates, per million calls, and related options.
struct BackendFaults {
  uint32_t read_error = 0;       // a read, stat or listing fails with io
  uint32_t fail_before = 0;      // a mutation fails with io and has no effect
  uint32_t fail_after = 0;       // a mutation takes effect (remove_all only partly) and fails with io
  uint32_t timeout_lost = 0;     // a mutation times out and has no effect
  uint32_t timeout_delayed = 0;  // a mutation times out and takes effect later
  uint32_t slow = 0;             // a call sleeps for up to max_slow_us before or after its effect
  int64_t max_slow_us = 300;
  bool manual_delay = false;         // only apply_delayed() applies delayed mutations
  int64_t max_delay_ms = 4;          // maximum delay of a delayed mutation
  int64_t late_apply_bound_ms = 60;  // reported in the traits; must be far above max_delay_ms

  bool recursive_listing = false;  // emulate an object store: recursive listings that include versions

  bool any_timeouts() const { return timeout_delayed > 0 || timeout_lost > 0 || manual_delay; }
  bool any() const { return any_timeouts() || read_error > 0 || fail_before > 0 || fail_after > 0; }
};

class WatchedFileSystem final : public FileSystemWrapper {
 public:
  // The fault injected into one call; see BackendFaults.
  enum class Fault : uint8_t { none, fail_before, fail_after, timeout_lost, timeout_delayed };

  WatchedFileSystem(std::shared_ptr<FileSystem> backend, Oracle& oracle, const BackendFaults& faults, uint64_t seed);
  ~WatchedFileSystem() override;

  // The wrapped backend. Calls to it bypass the faults and the oracle.
  FileSystem& backend() { return *inner_; }
  // Records the current state of every tracked path in the oracle.
  void observe_all();
  // Discards queued delayed mutations and waits for one that is being applied. Disable faults first.
  void cancel_delayed();
  void set_faults_enabled(bool on) { faults_enabled_.store(on); }
  // Makes `plan` decide the fault of every call, instead of the random rates. A read fails with io for any fault other
  // than none. `plan` may block. Call this before any file system call.
  void set_plan(std::function<Fault(bool is_mutating)> plan) { plan_ = std::move(plan); }
  // Simulates an external edit. The old content stays acceptable until Oracle::expire_old_versions().
  void edit(PathView path, std::string_view data);
  // Injects `fault` into the next mutation, regardless of the rates.
  void inject_next(Fault fault) { next_fault_.store(fault); }
  // Applies all delayed mutations that have not expired, and returns their number.
  size_t apply_delayed();
  uint64_t delayed_writes() const { return applied_count_.load(); }

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override;
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override;
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  Result<bool> exists(const Context& ctx, PathView path) override;
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override;
  Result<Path> resolve(const Context& ctx, PathView path) override;
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override;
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
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override {
    return FileSystem::try_read_dir(ctx, path, options);
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    return FileSystem::try_stat(ctx, path);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return FileSystem::sync(ctx, path); }

 private:
  // A path or subtree that a mutation may change. Its ancestors are always included.
  struct Touched {
    Path path;
    bool subtree = false;
  };
  struct DelayedCall {
    int64_t due_ns = 0;
    int64_t expires_ns = 0;  // the call is dropped after this time, to honor late_apply_bound_ms
    std::function<void(int64_t expires_ns)> apply;
  };

  uint32_t draw();
  Fault draw_fault();
  bool chance(uint32_t per_million) { return faults_enabled_.load() && per_million > 0 && draw() < per_million; }
  void maybe_stall();
  // Runs `change` under the oracle's change mutex and records its effects. `is_external` marks an external edit.
  void apply(const std::vector<Touched>& touched, const std::function<void()>& change, bool is_external = false);
  void observe(size_t index, uint64_t from, uint64_t to);
  // Runs one mutation with fault injection. If given, `partial` replaces `change` for Fault::fail_after.
  template <typename R>
  R mutate(const Context& ctx, std::vector<Touched> touched, const std::function<R(const Context&)>& change,
           const std::function<void(const Context&)>& partial = {});
  template <typename Read>
  auto run_read(const Read& read_call) -> decltype(read_call());
  void add_versions(const Context& ctx, PathView dir, std::vector<FileInfo>& entries);
  void queue_delayed(std::function<void(int64_t expires_ns)> apply);
  void run_delayed_calls();

  Oracle& oracle_;
  const BackendFaults faults_;
  FileSystemTraits traits_;
  const bool excludes_reads_;
  SharedMutex read_mutex_;          // if excludes_reads_: shared by reads, exclusive for a mutation
  const Context observer_context_;  // for the reads that feed the oracle
  std::function<Fault(bool is_mutating)> plan_;
  std::atomic<uint64_t> random_state_;
  std::atomic<bool> faults_enabled_{true};
  std::atomic<Fault> next_fault_{Fault::none};
  std::atomic<uint64_t> applied_count_{0};

  Mutex delayed_mutex_;
  CondVar delayed_changed_;
  std::deque<DelayedCall> delayed_ RAGFS_GUARDED_BY(delayed_mutex_);
  bool applying_ RAGFS_GUARDED_BY(delayed_mutex_) = false;
  bool stop_ RAGFS_GUARDED_BY(delayed_mutex_) = false;
  Thread delay_thread_;  // declared last, because it uses the other members
};

}  // namespace ragfs::stress
