// DiskSegment: what the store's directory knows of one disk of one node: its copies, and the tasks that make them.
//
// The directory says which objects there are outside of memory, the node moves their bytes. In one process the two meet
// by plain calls; they carry hashes and generations, so that they could as well be messages.
//
//   evicted from memory   tasks.offer      the object waits, and is read from there
//   the node writes       tasks.take       a bucket's worth of them
//   the bucket is there   copies.adopt     each copy is found, unless its key was changed meanwhile
//                         tasks.complete   its task has ended; or tasks.nack, when the write was given up
//   a start               copies.adopt_recovered, for what an earlier life left
//   a key is changed      tasks.remove, copies.remove: at once, whatever its task's state
//   a task takes too long tasks.expire     by the control thread, though the disk hangs
//   a fence, a close      unmount()
//
// One segment is one epoch of its disk: once unmounted it stays so, and who mounts the disk again begins another one
// with higher generations. So whatever comes late, from a write that hung or a reader that slept, changes nothing.
// A hit in memory does not come here. Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>

#include "ragfs/store/index/disk_copies.h"
#include "ragfs/store/index/offload_queue.h"

namespace ragfs {

struct DiskSegment {
  // Of the tasks: their records' bytes, and how many.
  DiskSegment(uint64_t most_bytes, size_t most_records, const Clock& clock = Clock::system())
      : tasks(most_bytes, most_records, clock) {}

  // Hides every copy at once, however many there are, and ends every task; how many tasks. Their memory is freed by
  // copies.sweep(), in the background.
  size_t unmount() {
    copies.hide();
    return tasks.release();
  }

  DiskCopies copies;
  OffloadQueue tasks;
};

}  // namespace ragfs
