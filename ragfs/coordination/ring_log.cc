#include "ragfs/coordination/ring_log.h"

#include <fmt/format.h>
#include <sys/mman.h>

#include <new>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/ring_file.h"

namespace ragfs {
namespace {

std::string ring_id_text(const std::array<uint64_t, 2>& id) { return fmt::format("{:016x}{:016x}", id[0], id[1]); }

class SharedRingLog final : public InvalidationLog {
 public:
  SharedRingLog(std::unique_ptr<RingFile> file, const Clock& clock)
      : file_(std::move(file)), clock_(clock), id_(ring_id_text(file_->ring().id)) {}

  const std::string& id() const override { return id_; }
  const std::atomic<uint64_t>* shared_head() const override { return &file_->ring().head; }
  bool is_replaced() const override { return file_->ring().head.load() == Ring::kLost || file_->is_unlinked(); }

  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline deadline) override {
    deadline = Deadline::earlier(deadline, Deadline::in_ms(RingFile::kMaxLockWaitMs));
    LockBackoff backoff;
    do {
      // The mutex excludes the other threads of this process. The file lock does not, because they share one
      // descriptor. The mutex is released before each wait.
      const ForkSafeLock lock(mutex_);
      RAGFS_ASSIGN_OR_RETURN(const bool locked, file_->try_lock());
      if (!locked) continue;
      RAGFS_PAUSE_POINT("ring.locked");
      Result<LogReply> reply = file_->ring().exchange(after, entry, clock_.monotonic_ns());
      file_->unlock();
      return reply;
    } while (backoff.wait(deadline));
    return fail(ErrorCode::timeout,
                fmt::format("{} is locked by another process, which may be stopped", file_->path()));
  }

 private:
  const std::unique_ptr<RingFile> file_;
  const Clock& clock_;
  const std::string id_;
  Mutex mutex_;
};

class PrivateRingLog final : public InvalidationLog {
 public:
  explicit PrivateRingLog(const Clock& clock) : clock_(clock) {
    // Use mmap(), whose pages are zero and use no memory until they are written. The allocator would touch every page
    // to zero it.
    void* const memory = ::mmap(nullptr, sizeof(Ring), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) throw std::bad_alloc();
    ring_ = static_cast<Ring*>(memory);
    ring_->head.store(1);
  }
  ~PrivateRingLog() override { ::munmap(ring_, sizeof(Ring)); }
  PrivateRingLog(const PrivateRingLog&) = delete;
  PrivateRingLog& operator=(const PrivateRingLog&) = delete;

  const std::string& id() const override { return id_; }
  const std::atomic<uint64_t>* shared_head() const override { return &ring_->head; }
  bool is_replaced() const override { return false; }

  Result<LogReply> exchange(uint64_t after, const LogEntry* entry, Deadline) override {
    const ForkSafeLock lock(mutex_);
    return ring_->exchange(after, entry, clock_.monotonic_ns());
  }

 private:
  const Clock& clock_;
  const std::string id_ = ring_id_text({random_u64(), random_u64()});
  Ring* ring_ = nullptr;
  Mutex mutex_;
};

}  // namespace

Result<std::shared_ptr<InvalidationLog>> open_ring(const std::string& directory, uint64_t tree_hash, bool replace,
                                                   const Clock& clock) {
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<RingFile> file, RingFile::open(directory, tree_hash, replace));
  return std::make_shared<SharedRingLog>(std::move(file), clock);
}

std::shared_ptr<InvalidationLog> private_ring(const Clock& clock) { return std::make_shared<PrivateRingLog>(clock); }

}  // namespace ragfs
