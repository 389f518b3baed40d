#include "ragfs/fs/search/parallel_search.h"

#include <sched.h>

#include <algorithm>
#include <new>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/fs/search/grep.h"

namespace ragfs {

size_t max_search_threads() {
  constexpr size_t kMaxThreads = 12;  // one walk cannot supply more
  cpu_set_t cpus;
  if (::sched_getaffinity(0, sizeof cpus, &cpus) != 0) return kMaxThreads;  // too many for a cpu_set_t
  return std::min(static_cast<size_t>(CPU_COUNT(&cpus)), kMaxThreads);
}

ParallelSearch::ParallelSearch(WalkSource& source, const GrepOptions& options, const LinePattern& pattern,
                               const LineSearchOptions& line_options, size_t threads)
    : source_(source),
      options_(options),
      pattern_(pattern),
      line_options_(line_options),
      threads_(threads),
      pool_({.name = "ragfs-search", .max_threads = threads - 1}, [this] { run_worker(); }) {
  line_options_.max_buffered_bytes = kMaxTaskBytes;
  worker_ctx_.cancellation = &cancellation_;
}

ParallelSearch::~ParallelSearch() {
  const MutexLock lock(mutex_);
  cancellation_.request();
  task_added_.notify_all();
}

bool ParallelSearch::add(GrepFile file) {
  next_files_.reserve(kFilesPerTask);
  next_files_.push_back(std::move(file));
  if (next_files_.size() < kFilesPerTask) return false;
  submit();
  // If no thread can be started, take() runs all tasks.
  if (workers_ < threads_ - 1 && pool_.wake()) ++workers_;
  return true;
}

void ParallelSearch::submit() {
  {
    const MutexLock lock(mutex_);
    tasks_.push_back({.files = std::exchange(next_files_, {})});
  }
  task_added_.notify_one();
}

Result<std::vector<GrepFile>> ParallelSearch::take(bool drain) {
  constexpr int64_t kCancellationCheckMs = 10;
  if (drain && !next_files_.empty()) submit();
  while (true) {
    const bool should_stop = source_.ctx().should_stop() || is_interrupted();
    Task* task = nullptr;
    {
      const MutexLock lock(mutex_);
      if (tasks_.empty()) return {};
      if (should_stop) return fail_at(ErrorCode::timeout, tasks_.front().files.front().path);
      if (tasks_.front().is_done) {
        std::vector<GrepFile> files = std::move(tasks_.front().files);
        tasks_.pop_front();
        --started_;
        return files;
      }
      if (!drain && tasks_.size() < threads_ * kTasksPerThread) return {};
      if (started_ == tasks_.size()) {
        task_done_.wait_until(mutex_, Deadline::in_ms(kCancellationCheckMs));
        continue;
      }
      task = &tasks_[started_++];
    }
    run_task(*task, source_.ctx(), pattern_, budget_);
  }
}

void ParallelSearch::run_worker() try {
  const InterruptScope scope(cancellation_);
  const Result<LinePattern> pattern = LinePattern::compile(options_.pattern, options_.case_insensitive);
  if (!pattern) return;
  SearchBudget budget(worker_ctx_);
  while (Task* const task = wait_for_task()) run_task(*task, worker_ctx_, *pattern, budget);
} catch (const std::bad_alloc&) {
  return;  // the other threads run the tasks
}

ParallelSearch::Task* ParallelSearch::wait_for_task() {
  const MutexLock lock(mutex_);
  while (!cancellation_.is_requested() && started_ == tasks_.size()) task_added_.wait_until(mutex_, Deadline::never());
  return cancellation_.is_requested() ? nullptr : &tasks_[started_++];
}

void ParallelSearch::run_task(Task& task, const Context& ctx, const LinePattern& pattern, SearchBudget& budget) {
  try {
    std::vector<GrepMatch> matches;
    uint64_t bytes = 0;
    const GrepSink collect = [&](GrepMatch&& match) {
      bytes += match_bytes(matches.emplace_back(std::move(match)));
      return bytes <= kMaxTaskBytes;
    };
    for (GrepFile& file : task.files) {
      if (!budget.spend(0) || is_interrupted()) break;
      const std::optional<Bytes> content = read(ctx, file);
      if (!content) continue;
      const uint64_t max_matches = options_.first_match_only ? 1 : options_.node_limit.value_or(UINT64_MAX);
      LineSearch search(pattern, line_options_, "", max_matches, collect, budget);
      search.set_file_size(content->size());
      search.feed(content->view());
      search.finish();
      if (search.stopped() || !budget.ok()) break;
      file.matches = std::exchange(matches, {});
    }
  } catch (...) {  // NOLINT(bugprone-empty-catch): the grep repeats the file, and reports the failure in its turn
  }
  const MutexLock lock(mutex_);
  task.is_done = true;
  task_done_.notify_one();
}

std::optional<Bytes> ParallelSearch::read(const Context& ctx, const GrepFile& file) const {
  if (file.listed_bytes >= kMaxFileBytes) return std::nullopt;
  std::optional<Bytes> stored = source_.read_concurrently(ctx, file.path, kMaxFileBytes);
  if (!stored || stored->size() >= kMaxFileBytes) return std::nullopt;
  if (options_.decoder == nullptr) return stored;
  Result<Bytes> decoded = options_.decoder->decode(file.path, *stored);
  return decoded ? std::optional(*std::move(decoded)) : std::nullopt;
}

}  // namespace ragfs
