// ScanPlan: the ranges of keys and the listings that the scans of one mount should cover, and how much each is used.
//
// A newly cached object is added as a range that contains only its key. When a scan lists a page, all ranges within
// that page are merged into one, so a range soon corresponds to one request. An *item* is a range or a listing. It is
// *pending* until the current scan has covered it.
// The plan affects only which reads must wait for the backend, and never what they return.
// Bounds: kMaxItems ranges and kMaxItems listings. Beyond that, the least used items are dropped.
// Thread-safety: not thread-safe.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/fs/key_lister.h"

namespace ragfs {

// Returns a key that sorts just below `key`, so that a listing that starts after the result includes `key`. If `key` is
// valid UTF-8, so is the result.
std::string key_before(std::string key);

class ScanPlan {
 public:
  static constexpr size_t kMaxItems = 32'768;
  static constexpr std::string_view kAboveAllKeys = "\xff";

  struct Usage {
    double uses = 0;         // the number of uses; each scan reduces it by a quarter
    int64_t used_at_ns = 0;  // the time of the last use or, without one, the time when the item was added
    bool is_cached = false;  // false: no entry is known, but another process may have stored some in the provider
    uint64_t scan = 0;       // the number of the last scan that covered the item; 0 = none
  };
  struct Range : Usage {
    std::string after;  // the range has the keys above `after`, up to and including its key in `ranges_`
  };
  struct Listing : Usage {
    size_t requests = 1;  // the number of requests that a read_dir() of this directory is expected to send
  };

  // Adds a cached file or directory to the plan. `key` is the result of KeyLister::key_of() for its path.
  void add_key(const std::string& key, bool is_directory, double uses, int64_t now_ns);
  void add_listing(const Path& directory, double uses, int64_t now_ns);

  // Starts a new scan: makes all items pending, and drops the items that have not been used for a long time.
  void begin_scan(int64_t now_ns);
  // Records that the current scan has listed `page`, which starts above `after`, and merges the ranges within it.
  // `uses` is the number of its objects that have served a read since their previous confirmation. With `explores`, the
  // whole page becomes a range, even if it has no cached key.
  // Returns the merged range, or nullptr if there is none. Pointers to ranges are valid until the plan is next changed.
  const std::pair<const std::string, Range>* cover_page(const std::string& after, const KeyPage& page, size_t uses,
                                                        bool explores, int64_t now_ns);
  void cover_listing(const Path& directory, bool was_used, int64_t now_ns);
  void set_listing_requests(const Path& directory, size_t requests) { listings_[directory].requests = requests; }
  void remove_listing(const Path& directory) { listings_.erase(directory); }

  // The first pending range that ends above `key`, or nullptr.
  const std::pair<const std::string, Range>* next_pending(const std::string& key) const;
  // Skips the ranges that directly follow `after` and that the current scan has already covered. Returns the key after
  // which the next page should start.
  std::string skip_covered(std::string after) const;
  // Selects at most `count` pending ranges that the scan should prefer. Returns their last keys, in ascending order.
  std::vector<std::string> most_used_ranges(size_t count) const;
  // Returns the pending listings, each with its expected number of requests. The most used listing comes first.
  std::vector<std::pair<Path, size_t>> pending_listings() const;
  size_t pending_cached_ranges() const;

 private:
  std::map<std::string, Range> ranges_;
  std::map<Path, Listing> listings_;
  uint64_t scan_ = 1;
  int64_t began_ns_ = 0;  // the time at which the current scan began
};

}  // namespace ragfs
