// WriteBack: uploads the changes that no program is waiting for: those of files that stay open, and those whose upload
// has failed. It holds a reference to each such node, so the kernel cannot make the mount forget them.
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

  // Without this call, only drain() uploads. Errors: io.
  Result<void> start();
  // Interrupts the uploads in progress, and starts no more. Final and idempotent.
  void stop();
  // Uploads or keeps all pending changes, and returns the number of files that were kept. No other thread may use them.
  size_t drain();

  // Call this after a writer has opened or closed `node`, with its path locked.
  void update(const Node& node);
  // Errors: io if so many closed files wait for their upload that no further file may be changed.
  Result<void> check_backlog() const;

 private:
  static constexpr int64_t kIntervalMs = 15'000;         // half of the promised 30 s is left for the upload
  static constexpr int64_t kMaxReplacementMs = 300'000;  // after that, a file that grows fast may be a busy log
  static constexpr size_t kMaxThreads = 16;

  struct Entry {
    Deadline due;                                                     // never() while it is queued or being uploaded
    uint64_t size = 0;                                                // at the start of the interval
    Deadline old_content_until = Deadline::in_ms(kMaxReplacementMs);  // see is_being_copied()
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
