// ParallelSearch: searches the next files of one grep on several threads, and returns them in their original order.
//
// It handles only the ordinary case: a small file that is read without error and has a moderate number of matches. Any
// other file comes back unsearched, and the grep searches it in its turn. Results, errors and limits are therefore
// those of a search on one thread, and the user's callbacks stay on the caller's thread.
// Bounds for each thread: one file of kMaxFileBytes, and kTasksPerThread tasks with kMaxTaskBytes of matches each.
// Thread safety: belongs to one thread, which also searches while it waits for the others.
#pragma once

#include <deque>
#include <optional>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/fs/search/line_search.h"
#include "ragfs/fs/walk_source.h"

namespace ragfs {

struct GrepFile {
  Path path;
  uint64_t listed_bytes = 0;                           // 0 if the listing has no sizes
  std::optional<std::vector<GrepMatch>> matches = {};  // set if it has been searched; they lack GrepMatch::file
};

// The number of threads that all searches of a mount should share: the CPUs of this thread's affinity, up to 12.
size_t max_search_threads();

class ParallelSearch {
 public:
  // `threads` includes the caller's and is at least 2. The references must outlive this object.
  ParallelSearch(WalkSource& source, const GrepOptions& options, const LinePattern& pattern,
                 const LineSearchOptions& line_options, size_t threads);
  // Cancels the remaining work and joins the threads.
  ~ParallelSearch();

  // Returns true if `file` has completed a task. Then call take() until it returns no files.
  bool add(GrepFile file);
  // Returns the next files. Returns none if they are not ready and more may be added, unless `drain` is set.
  // Errors: timeout (deadline, cancellation or interrupt).
  Result<std::vector<GrepFile>> take(bool drain);

 private:
  static constexpr size_t kFilesPerTask = 32;
  static constexpr size_t kTasksPerThread = 8;
  static constexpr uint64_t kMaxFileBytes = uint64_t{4} << 20;
  static constexpr uint64_t kMaxTaskBytes = uint64_t{512} << 10;

  struct Task {
    std::vector<GrepFile> files;  // belongs to the thread that runs the task
    bool is_done = false;         // guarded by mutex_
  };

  void submit();
  void run_worker();
  // Returns nullptr once the search is cancelled.
  Task* wait_for_task();
  void run_task(Task& task, const Context& ctx, const LinePattern& pattern, SearchBudget& budget);
  std::optional<Bytes> read(const Context& ctx, const GrepFile& file) const;

  WalkSource& source_;
  const GrepOptions& options_;
  const LinePattern& pattern_;
  LineSearchOptions line_options_;
  const size_t threads_;
  Cancellation cancellation_;
  Context worker_ctx_ = source_.ctx();  // a copy, because the grep's sink may shorten the deadline
  SearchBudget budget_{source_.ctx()};  // for the tasks that the caller runs
  std::vector<GrepFile> next_files_;
  size_t workers_ = 0;

  Mutex mutex_;
  CondVar task_added_;
  CondVar task_done_;
  std::deque<Task> tasks_ RAGFS_GUARDED_BY(mutex_);
  size_t started_ RAGFS_GUARDED_BY(mutex_) = 0;  // this many of the first tasks are running or done
  ThreadPool pool_;
};

}  // namespace ragfs
