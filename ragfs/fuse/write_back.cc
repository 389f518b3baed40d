#include "ragfs/fuse/write_back.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "ragfs/base/check.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {

Result<void> WriteBack::start() {
  const MutexLock lock(mutex_);
  is_started_ = true;
  return timer_.wake();
}

void WriteBack::stop() {
  timer_.stop();
  pool_.stop();
}

void WriteBack::update(const Node& node) {
  const bool is_closed = !node.file->descriptors().has_writers();
  if (is_closed && !node.file->has_pending_changes()) return erase(node.id);

  const MutexLock lock(mutex_);
  const auto [found, is_new] = entries_.try_emplace(node.id);
  Entry& entry = found->second;
  if (is_new) nodes_.add_reference(node.id);
  if (entry.is_closed) --closed_entries_;
  if (is_closed) ++closed_entries_;
  entry.is_closed = is_closed;
  RAGFS_DCHECK(closed_entries_ <= entries_.size());
  if (entry.due.is_never()) entry.size = node.file->status().shown.size;
  const Deadline due = is_closed ? Deadline::in_ns(entry.retries.next_ns()) : Deadline::in_ms(kIntervalMs);
  entry.due = Deadline::earlier(entry.due, due);
  // An error is ignored: after stop(), the timer no longer runs, and drain() uploads the file instead.
  if (is_started_) (void)timer_.wake_at(entry.due);
}

void WriteBack::erase(NodeId id) {
  {
    const MutexLock lock(mutex_);
    const auto found = entries_.find(id);
    if (found == entries_.end()) return;
    if (found->second.is_closed) --closed_entries_;
    entries_.erase(found);
  }
  nodes_.forget(id, 1);
}

Result<void> WriteBack::check_backlog() const {
  // The number of closed files that wait for their upload is limited, because each of them holds a descriptor of its
  // staged file, and may hold data in memory.
  constexpr size_t kMaxClosedFiles = 1'000;
  const MutexLock lock(mutex_);
  if (closed_entries_ < kMaxClosedFiles) return {};
  return fail(ErrorCode::io,
              fmt::format("{} files wait for their upload, so no more are opened for writing; search the "
                          "log for upload_failed",
                          closed_entries_));
}

Deadline WriteBack::queue_due_files() {
  const MutexLock lock(mutex_);
  Deadline next;
  for (auto& [id, entry] : entries_) {
    if (entry.due.expired()) {
      entry.due = Deadline::never();
      if (std::ranges::count(queue_, id) == 0) queue_.push_back(id);
      (void)pool_.wake();
    }
    next = Deadline::earlier(next, entry.due);
  }
  return next;
}

std::optional<NodeId> WriteBack::take_queued() {
  const MutexLock lock(mutex_);
  if (queue_.empty() || timer_.stopping()) return std::nullopt;
  const NodeId id = queue_.front();
  queue_.pop_front();
  return id;
}

void WriteBack::upload_queued() {
  const InterruptScope until_stopped(timer_.cancellation());
  while (const std::optional<NodeId> id = take_queued()) upload(*id);
}

void WriteBack::upload(NodeId id) {
  // Retry only briefly, which is enough after a lost race with another writer. The upload holds the path's lock, so
  // programs that use the file wait during the retries, and also during an attempt that hangs.
  constexpr int64_t kRetryMs = 1'000;
  const Result<LockedNode> node = resolver_.lock_between_appends(id, /*thread=*/-1);
  if (!node) return;  // the file is closed and no longer known, or the mount is stopping
  node->file->drop_if_abandoned(node->path);
  // The result is ignored, because flush() itself logs a failure, and keeps the changes for the next attempt.
  if (!is_being_copied(*node)) (void)node->file->flush(node->path, FlushCause::implicit, Deadline::in_ms(kRetryMs));
  update(*node);
}

// Returns whether the file looks like the target of a running copy, so that its periodic upload should be skipped. Each
// upload sends the whole file, so periodic uploads would make the cost of a long copy quadratic. They would also
// replace the old content with only a part of the new content. A file that grows slowly never counts as a copy, because
// it may be a log, whose lines must be stored soon.
bool WriteBack::is_being_copied(const Node& node) const {
  constexpr uint64_t kMinFileBytes = 64 << 20;
  constexpr uint64_t kMinGrowthBytes = 4 << 20;
  const File::Status status = node.file->status();
  const uint64_t size = status.shown.size;
  const bool rewrites_file = tree_.traits(node.path).costs.partial_write == PartialWrite::rewrites_file;
  if (status.state == FileState::appended && !rewrites_file) return false;
  // Do not skip a cheap upload, unless it would replace the file's old content. An upload counts as cheap if the file
  // is small, or has doubled in size since its last upload. Uploads at each doubling have a total cost that is linear
  // in the size of the file.
  const bool is_cheap = size <= kMinFileBytes || size >= 2 * status.stored.size;
  if (is_cheap && !node.file->replaces_stored_data()) return false;
  const MutexLock lock(mutex_);
  const auto found = entries_.find(node.id);
  if (found == entries_.end() || found->second.is_closed) return false;
  if (is_cheap && found->second.old_content_until.expired()) return false;
  return size > found->second.size + kMinGrowthBytes;
}

size_t WriteBack::drain() {
  // The retry period for all files together. It must be well below the 90 s after which systemd kills a stopping
  // service.
  constexpr int64_t kRetryMs = 30'000;
  constexpr int64_t kPauseMs = 500;
  const Deadline deadline = Deadline::in_ms(kRetryMs);
  std::vector<Node> waiting = nodes_.within(PathView());
  std::erase_if(waiting, [](const Node& node) { return !node.file; });
  // The backends that are considered down, each with its last error. No upload is attempted for their remaining files,
  // whose data is left in the staging directory.
  std::unordered_map<const FileSystemTraits*, Error> outages;
  size_t failures = 0;
  // Each pass of this loop makes one attempt per file, so that a file that keeps failing cannot use up the retry period
  // before the other files are tried.
  while (!waiting.empty()) {
    for (const Node& node : std::exchange(waiting, {})) {
      node.file->drop_if_abandoned(node.path);
      if (!node.file->has_pending_changes()) continue;
      const FileSystemTraits& traits = tree_.traits(node.path);
      if (const auto outage = outages.find(&traits); outage != outages.end()) {
        node.file->on_failed_upload(node.path, outage->second);
        ++failures;
        continue;
      }
      const Result<void> flushed = node.file->flush(node.path, FlushCause::implicit, Deadline::at_ns(0));
      if (flushed) continue;
      const bool may_recover = is_transient(traits, flushed.error());
      if (may_recover && !deadline.expired()) {
        waiting.push_back(node);
        continue;
      }
      ++failures;
      const bool is_locked = errno_of(flushed.error()) == EBUSY;
      if (may_recover && !is_locked) outages.emplace(&traits, flushed.error());
    }
    if (!waiting.empty()) sleep_interruptibly(Deadline::in_ms(kPauseMs));
  }
  return failures;
}

}  // namespace ragfs::fuse
