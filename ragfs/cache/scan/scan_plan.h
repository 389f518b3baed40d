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
  // A range or listing leaves the plan this long after one of its entries was last read or stored.
  static constexpr int64_t kInUseMs = 15 * 60'000;
  static constexpr std::string_view kAboveAllKeys = "\xff";

  struct Usage {
    // Estimates how much this range of keys or this listing is read. An entry adds about 1 for each period between two
    // scans in which it is read. Each scan reduces the total by a quarter.
    double uses = 0;
    // The time at which the plan last learned that an entry here was read or stored. If that has never happened, it is
    // the time at which the range or listing was added to the plan.
    int64_t used_at_ns = 0;
    // True if this process knows of a cached entry here. Even if it is false, another process may have stored entries
    // in the provider.
    bool is_cached = false;
    uint64_t scan = 0;  // the number of the last scan that covered this range or listing; 0 = none
  };
  struct Range : Usage {
    // The range contains the object keys above `after`, up to and including the key under which `ranges_` stores it.
    std::string after;
  };
  struct Listing : Usage {
    size_t requests = 1;  // the number of requests that a read_dir() of this directory is expected to send
  };

  // Adds a cached file or directory to the plan. `key` is the result of KeyLister::key_of() for its path.
  void add_key(const std::string& key, bool is_directory, double uses, int64_t now_ns);
  void add_listing(const Path& directory, double uses, int64_t now_ns);

  // Starts a new scan, which has to list all planned ranges and listings again. First drops those that are no longer
  // in use.
  void begin_scan(int64_t now_ns);
  // Records that the current scan has listed `page`, whose keys start above `after`, and merges the planned ranges of
  // keys within it into one range. `uses` is the number of the page's files and directories for which a reader has used
  // the result of the previous scan.
  // With `explores`, the whole page becomes a range, even if it has no cached key.
  // Returns the merged range, or nullptr if there is none. Pointers to ranges are valid until the plan is next changed.
  const std::pair<const std::string, Range>* cover_page(const std::string& after, const KeyPage& page, size_t uses,
                                                        bool explores, int64_t now_ns);
  void cover_listing(const Path& directory, bool was_used, int64_t now_ns);
  void set_listing_requests(const Path& directory, size_t requests) { listings_[directory].requests = requests; }
  void remove_listing(const Path& directory) { listings_.erase(directory); }

  // Returns the first range that ends above `key` and that the current scan has not listed yet, or nullptr.
  const std::pair<const std::string, Range>* next_pending(const std::string& key) const;
  // Skips the ranges that directly follow `after` and that the current scan has already covered. Returns the key after
  // which the next page should start.
  std::string skip_covered(std::string after) const;
  // Selects at most `count` frequently read ranges of keys that the current scan has not listed yet, and should prefer.
  // Returns their last keys, in ascending order.
  std::vector<std::string> most_used_ranges(size_t count) const;
  // Returns the planned directories that the current scan has not listed yet, each with its expected number of
  // requests. The most frequently read listing comes first.
  std::vector<std::pair<Path, size_t>> pending_listings() const;
  size_t pending_cached_ranges() const;

 private:
  std::map<std::string, Range> ranges_;
  std::map<Path, Listing> listings_;
  uint64_t scan_ = 1;
  int64_t began_ns_ = 0;  // the time at which the current scan began
};

}  // namespace ragfs
