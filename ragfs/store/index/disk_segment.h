// DiskSegment: the in-memory state of one disk: its index and its queue of offload tasks.
//
//   an object is evicted from memory   tasks.offer(); reads are served from the queue
//   the writer starts a bucket         tasks.take()
//   the bucket is durable              index.insert(), then tasks.complete()
//   the write fails                    tasks.nack()
//   startup                            index.insert_recovered()
//   a key is put or erased             tasks.remove() and index.remove(), whatever the state of the task
//   a task times out                   tasks.expire(), on the control thread
//   the disk is fenced                 unmount()
//
// Unmounting is permanent, so a delayed call, for example from a write that hung, has no effect.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>

#include "ragfs/store/index/disk_index.h"
#include "ragfs/store/index/offload_queue.h"

namespace ragfs {

struct DiskSegment {
  // The limits apply to the task queue.
  DiskSegment(uint64_t max_bytes, size_t max_records, const Clock& clock = Clock::system())
      : tasks(max_bytes, max_records, clock) {}

  // Disables the index and ends all tasks. Returns the number of tasks. Call index.free_memory() afterwards.
  size_t unmount() {
    index.disable();
    return tasks.release();
  }

  DiskIndex index;
  OffloadQueue tasks;
};

}  // namespace ragfs
