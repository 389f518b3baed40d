// GrepSource: streams the matches of a search as JSON lines while the search runs.
//
// The search pushes matches and the connection pulls them, so the search has its own thread and a bounded buffer. If
// the buffer is full, the search waits, and fails after `stall_ms`. That wait does not count against the context's
// deadline. At most kMaxSearches sources exist at a time.
// Thread-safety: call next() from one thread at a time; abandon() may be called from any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/file_system.h"
#include "ragfs/fs/skipped_paths.h"
#include "ragfs/json/json.h"
#include "ragfs/server/http/http_message.h"

namespace ragfs::server {

struct GrepSummary {
  uint64_t count = 0;
  bool truncated = false;  // the search stopped at node_limit, and more matches exist or may exist
  SkippedPaths skipped;
  // The last line of a stream, with its newline.
  std::string line() const;
};

// Searches, and passes each match to `sink` as {"file": absolute path, "line", "content", "metadata"?}. Once node_limit
// is reached, the search looks for one more match to decide GrepSummary::truncated. It shortens `ctx.deadline` to limit
// that extra work. Errors: those of FileSystem::grep(); cancelled if `sink` returns false.
// Each match ends with a newline. A long one arrives in several pieces.
Result<GrepSummary> grep_lines(FileSystem& fs, Context& ctx, PathView root, GrepOptions options, const TextSink& sink);

class GrepSource final : public BodySource {
 public:
  static constexpr size_t kBufferBytes = 1 << 20;
  static constexpr int kMaxSearches = 8;

  // A SearchSlot permits one streaming search. It decrements the counter of running searches when destroyed.
  struct ReleaseSlot {
    void operator()(std::atomic<int>* running) const { running->fetch_sub(1); }
  };
  using SearchSlot = std::unique_ptr<std::atomic<int>, ReleaseSlot>;
  // Returns nullptr if kMaxSearches searches are running.
  static SearchSlot try_acquire_slot(std::atomic<int>& running);

  // Throws std::system_error if the thread cannot be started.
  GrepSource(FileSystem& fs, Context context, Path root, GrepOptions options, int64_t stall_ms, SearchSlot slot);
  // Cancels the search and joins its thread, which may block.
  ~GrepSource() override;

  Result<Bytes> next() override;
  void abandon() override;

 private:
  void run();
  Result<void> search();
  bool push(std::string_view piece);

  FileSystem& fs_;
  Context context_;
  const Path root_;
  const GrepOptions options_;
  const int64_t stall_ms_;
  const SearchSlot slot_;

  // context_.cancellation points to this flag, so it also stops a search that finds no match and never calls push().
  Cancellation cancellation_;
  Mutex mutex_;
  CondVar changed_;
  std::string buffer_ RAGFS_GUARDED_BY(mutex_);
  bool is_within_line_ RAGFS_GUARDED_BY(mutex_) = false;
  bool done_ RAGFS_GUARDED_BY(mutex_) = false;
  Result<void> outcome_ RAGFS_GUARDED_BY(mutex_);
  Thread thread_;
};

}  // namespace ragfs::server
