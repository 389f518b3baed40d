// WriteBack: uploads changes in the background when no program is waiting for them. It periodically uploads the files
// that stay open for writing, and retries the uploads that have failed. It holds a reference to the node of each such
// file, so that the node and its changes remain even if the kernel forgets the node.
//
// Thread safety: call stop() and drain() from one thread; the other methods may be called from any thread.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <unordered_map>

#include "ragfs/base/backoff.h"
#include "ragfs/base/periodic_task.h"
#include "ragfs/fuse/resolver.h"

namespace ragfs::fuse {

class WriteBack {
 public:
  // The arguments must outlive the object.
  WriteBack(const ExportedTree& tree, NodeTable& nodes, Resolver& resolver)
      : tree_(tree), nodes_(nodes), resolver_(resolver) {}
  ~WriteBack() { stop(); }

  // Starts the background uploads. Without this call, only drain() uploads. Errors: io.
  Result<void> start();
  // Interrupts the uploads in progress, and starts no more. It cannot be undone, and further calls do nothing.
  void stop();
  // Uploads all pending changes at the end of the mount. The data of a file that cannot be uploaded is kept in the
  // staging directory, and the result is the number of such files. No other thread may use any File during this call.
  size_t drain();

  // Schedules the next background upload of the file `node`, or stops tracking the file if it is closed and has no
  // pending changes. Call this after an open for writing and after its close, with the file's path locked.
  void update(const Node& node);
  // Call this before opening a file for writing.
  // Errors: io if 1,000 closed files are already waiting for their upload; the open must then be refused.
  Result<void> check_backlog() const;

 private:
  // The interval between the uploads of an open file. A change should reach the storage within 30 s, and this interval
  // leaves half of that time for the upload itself.
  static constexpr int64_t kIntervalMs = 15'000;
  // While a program overwrites a file with a long copy, the periodic uploads are postponed, so that the backend keeps
  // the old content instead of a partial copy. This constant limits that delay. A file that still grows fast after this
  // time may be a busy log, whose lines must be stored.
  static constexpr int64_t kMaxReplacementMs = 300'000;
  static constexpr size_t kMaxThreads = 16;

  struct Entry {
    // The time of the next upload. It is never() while the file is queued or being uploaded.
    Deadline due;
    uint64_t size = 0;  // the file's size in bytes at the start of the current interval
    // Until this time, periodic uploads may be postponed while a copy overwrites the file, so that the backend keeps
    // the old content instead of a partial copy.
    Deadline old_content_until = Deadline::in_ms(kMaxReplacementMs);
    bool is_closed = false;
    Backoff retries{/*first_ms=*/1'000, /*max_ms=*/kIntervalMs};
  };

  Deadline queue_due_files();
  std::optional<NodeId> take_queued();
  void upload_queued();
  void upload(NodeId id);
  bool is_being_copied(const Node& node) const;
  void erase(NodeId id);

  const ExportedTree& tree_;
  NodeTable& nodes_;
  Resolver& resolver_;
  mutable Mutex mutex_;
  bool is_started_ RAGFS_GUARDED_BY(mutex_) = false;
  std::unordered_map<NodeId, Entry> entries_ RAGFS_GUARDED_BY(mutex_);
  size_t closed_entries_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::deque<NodeId> queue_ RAGFS_GUARDED_BY(mutex_);
  PeriodicTask timer_{"ragfs-fuse-due", [this] { return queue_due_files(); }};
  ThreadPool pool_{{.name = "ragfs-fuse-put", .max_threads = kMaxThreads}, [this] { upload_queued(); }};
};

}  // namespace ragfs::fuse
