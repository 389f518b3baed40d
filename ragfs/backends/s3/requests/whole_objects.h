// WholeObjects: the large objects that a store has recently sent in full, although only a range was requested.
//
// Without it, a file that is read in parts would be downloaded once per part, if the cache is off or too small.
// Bounds: kMaxBytes besides the latest object, or kMaxBytesBeingRead while all of them are being read.
// An object is dropped after kUnusedMs without a read.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <list>
#include <optional>
#include <string>

#include "ragfs/base/periodic_task.h"
#include "ragfs/base/sync.h"
#include "ragfs/bytes.h"

namespace ragfs::s3 {

class WholeObjects {
 public:
  struct Object {
    std::string key;
    std::string version;  // FileMeta::version
    Bytes data;
    Deadline expiry = {};
  };

  // Replaces any object of the same key. Ignores a small object, and one without a version.
  void add(Object object);
  // The result may be outdated, so the caller must compare its version with the store's.
  std::optional<Object> find(const std::string& key);
  void remove(const std::string& key);

 private:
  static constexpr uint64_t kMinObjectBytes = 1 << 20;
  static constexpr uint64_t kMaxBytes = 128 << 20;
  static constexpr uint64_t kMaxBytesBeingRead = 1 << 30;
  static constexpr int64_t kReadPauseMs = 5'000;
  static constexpr int64_t kUnusedMs = 60'000;

  Deadline remove_unused();

  Mutex mutex_;
  std::list<Object> objects_ RAGFS_GUARDED_BY(mutex_);  // the least recently used first
  PeriodicTask expiry_{"ragfs-s3-gc", [this] { return remove_unused(); }};
};

}  // namespace ragfs::s3
