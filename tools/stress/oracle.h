// Oracle: records the history of each path in the backend and checks that reads through the cache are linearizable.
//
// WatchedFileSystem, below the cache, reports each backend change in order. Time is measured in sequence numbers from
// the oracle's own counter, not the cache's. Each change spans an interval of these numbers. During that interval both
// the old and the new state are valid, so a concurrent read may see either.
//
// A result is correct if the backend had that state at some time between the start and the end of the read. It follows
// that a read sees every completed mutation, that reads never go back in time, and that read, stat, exists, listings
// and tree agree with each other.
//
// A path has three aspects, which are tracked separately: content, directory entry (kind, size, mode and time) and
// listing. States that ended before all running reads began are pruned.
// Thread safety: after the last add(), all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/bytes.h"
#include "ragfs/file_system.h"
#include "ragfs/path.h"

namespace ragfs::stress {

enum class Aspect : uint8_t { content, entry, listing };
inline constexpr size_t kAspectCount = 3;

// A compact summary of one aspect of a path at one time.
struct PathState {
  uint64_t digest = 0;   // equal states have equal digests
  bool present = false;  // the path exists
  std::string text;      // for reports: the start of the content, the entry, or the listed names

  static PathState absent();
  // These convert a result of the backend or the cache. They return nullopt for an error that says nothing about the
  // path, such as io or timeout.
  static std::optional<PathState> of_content(const Result<Bytes>& content);
  static std::optional<PathState> of_entry(const Result<FileInfo>& entry);
  // Formatting `text` is expensive, so it is optional.
  static std::optional<PathState> of_listing(const Result<std::vector<FileInfo>>& entries, bool with_text);
};

// A state and the range of sequence numbers in which it was valid.
struct Version {
  uint64_t from = 0;
  uint64_t to = UINT64_MAX;
  PathState state;
};

// A result that the backend did not have at any time during the read, or an unexpected error.
struct Violation {
  std::string path;
  Aspect aspect = Aspect::content;
  std::string operation;
  uint64_t start = 0;
  uint64_t end = 0;
  std::string seen;
  std::string kind;               // "stale", "from the future", "unknown version" or "unexpected error"
  std::vector<Version> versions;  // the retained history of the aspect, oldest first
  std::vector<uint64_t> missed;   // if stale: the end of each change since the seen state, up to `start`

  std::string text() const;
};

class Oracle {
 public:
  static constexpr size_t kNotTracked = SIZE_MAX;
  static constexpr size_t kMaxReaders = 64;
  static constexpr size_t kTextBytes = 40;  // bytes of content kept for each version

  // Accepts the stale results for which `predicate` is true. It must not block. Call this before the first check.
  void allow_stale_if(std::function<bool(const Violation&)> predicate) { may_be_stale_ = std::move(predicate); }

  // Tracks `path` and its ancestors, and returns its index. Add all paths before any other use, in depth-first order,
  // so that each subtree has contiguous indexes.
  size_t add(PathView path);
  // Returns the index of `path`, or kNotTracked.
  size_t find(std::string_view path) const;
  const Path& path(size_t index) const { return paths_[index]->path; }
  size_t parent(size_t index) const { return paths_[index]->parent; }
  // Returns one past the last index of the subtree at `index`.
  size_t subtree_end(size_t index) const { return paths_[index]->end; }
  size_t size() const { return paths_.size(); }

  uint64_t now() const { return sequence_.load(std::memory_order_seq_cst); }
  uint64_t advance() { return sequence_.fetch_add(1, std::memory_order_seq_cst) + 1; }

  // A writer holds this mutex from before it changes the backend until it has recorded all effects. This orders the
  // changes. A failed check is repeated under the mutex, so it never relies on a partly recorded change.
  Mutex& change_mutex() const RAGFS_RETURN_CAPABILITY(change_mutex_) { return change_mutex_; }
  // Records that the aspect became `state` at some time in [from, to]. Requires change_mutex().
  // For an external edit, `to` is UINT64_MAX: the previous state stays valid until expire_old_versions().
  void record(size_t index, Aspect aspect, PathState state, uint64_t from, uint64_t to);
  // From now on, accepts only the newest state of each path.
  void expire_old_versions();

  // Registers a read and returns its start sequence number. `reader` is unique to the thread and below kMaxReaders.
  uint64_t begin_read(size_t reader);
  void end_read(size_t reader);
  // Checks the result of a read that ran during [start, end].
  std::optional<Violation> check(size_t index, Aspect aspect, const PathState& seen, uint64_t start,
                                 uint64_t end) const;
  // Like check(), but checks only whether the path exists.
  std::optional<Violation> check_presence(size_t index, bool present, uint64_t start, uint64_t end) const;
  // Like check(), for a byte range. The range must lie within the first kTextBytes of the file.
  std::optional<Violation> check_range(size_t index, std::string_view range, size_t offset, size_t size, uint64_t start,
                                       uint64_t end) const;
  // True if the path was absent or not a directory at some time in [start, end].
  bool was_not_directory(size_t index, uint64_t start, uint64_t end) const;

 private:
  struct TrackedPath {
    Path path;
    size_t parent = 0;
    size_t end = 0;
    mutable Mutex mutex;
    std::array<std::deque<Version>, kAspectCount> history RAGFS_GUARDED_BY(mutex);
  };
  uint64_t oldest_read_start() const;
  template <typename Match>
  bool had_state(size_t index, Aspect aspect, const Match& match, uint64_t start, uint64_t end) const;
  template <typename Match>
  std::optional<Violation> check_with(size_t index, Aspect aspect, const Match& match, std::string_view seen,
                                      uint64_t start, uint64_t end) const;

  mutable Mutex change_mutex_;
  std::vector<std::unique_ptr<TrackedPath>> paths_;
  std::function<bool(const Violation&)> may_be_stale_;
  std::unordered_map<std::string, size_t> index_;
  std::atomic<uint64_t> sequence_{1};
  std::array<std::atomic<uint64_t>, kMaxReaders> read_starts_{};  // 0 if the reader is idle
};

}  // namespace ragfs::stress
