// TreeProgress: the progress of a command that visits each file of a tree. Another thread counts them for the total.
//
// Thread safety: not synchronized.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <utility>

#include "ragfs/base/thread.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/file_system.h"

namespace ragfs::cli {

class TreeProgress {
 public:
  // `console` must outlive this object.
  TreeProgress(Console& console, std::string label) : progress_(console, std::move(label), /*total=*/0) {}
  ~TreeProgress() { stop_.request(); }
  TreeProgress(const TreeProgress&) = delete;
  TreeProgress& operator=(const TreeProgress&) = delete;

  // Adds the files below `root` to the total, once they are all counted. Does nothing unless the progress is shown.
  void count(std::shared_ptr<FileSystem> files, PathView root);
  void advance(uint64_t files, uint64_t bytes) {
    progress_.set_total(total_);
    progress_.advance(files, bytes);
  }
  void clear() { progress_.clear(); }

 private:
  Progress progress_;
  std::atomic<uint64_t> total_{0};
  Cancellation stop_;
  Thread counter_;
};

}  // namespace ragfs::cli
