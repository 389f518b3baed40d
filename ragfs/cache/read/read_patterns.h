// ReadPatterns: remembers which files recent requests have read after their first one, and predicts those of the next.
//
// A pattern belongs to one key, which stands for a kind of request and its first file. The other files are its
// "followers". A follower is predicted if two of the pattern's last four requests have read it.
// Bounds: 1,024 patterns, of which the least recently used is replaced, with 48 paths of up to 512 bytes each.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <unordered_map>
#include <vector>

#include "ragfs/base/sync.h"
#include "ragfs/path.h"

namespace ragfs {

// A call that needs a check: the read of a file, or the stat of a missing path.
struct CheckedCall {
  enum class Kind : uint8_t { read, stat };
  Path path;
  Kind kind = Kind::read;

  friend bool operator==(const CheckedCall&, const CheckedCall&) = default;
};

class ReadPatterns {
 public:
  static constexpr size_t kMaxFollowers = 16;  // of one request, and of one prediction

  // One request of a pattern.
  struct Visit {
    uint64_t key = 0;
    uint64_t number = 0;
  };
  // A call, as the last request that made it has found it.
  struct Step {
    CheckedCall call;
    size_t position = 0;  // among the calls of that request
    bool is_missing = false;
  };
  struct Prediction {
    Visit visit;
    bool is_first_missing = false;
    std::vector<Step> followers;  // by position
  };

  // Call this once for each request.
  Prediction begin(uint64_t key);
  void add_follower(const Visit& visit, const Step& step, bool is_first_missing);

 private:
  struct Follower {
    Step step;
    unsigned readers = 0;  // bit n: the n-th request before the pattern's newest one has made this call
  };
  struct Pattern {
    uint64_t newest_visit = 0;
    uint64_t last_use = 0;
    bool is_first_missing = false;
    std::vector<Follower> followers;
  };

  Pattern& find_or_add(const Visit& visit) RAGFS_REQUIRES(mutex_);

  Mutex mutex_;
  uint64_t uses_ RAGFS_GUARDED_BY(mutex_) = 0;
  std::unordered_map<uint64_t, Pattern> patterns_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
