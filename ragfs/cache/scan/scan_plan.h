// ScanPlan: the ranges of keys and the listings that the scans of one mount should cover, and how much each is used.
//
// A cached object starts as a range of one key. A page replaces the ranges that it covers by a single one, so that a
// range soon stands for one request. An item is "pending" until the current scan has covered it.
// The plan only affects which reads wait for the backend, never what they return.
// Bounds: kMaxItems ranges and as many listings; the least used are dropped.
// Thread-safety: not thread-safe.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/fs/key_lister.h"

namespace ragfs {

// Returns a key just below `key`, after which a listing can start. Valid UTF-8 stays valid.
std::string key_before(std::string key);

class ScanPlan {
 public:
  static constexpr size_t kMaxItems = 32'768;
  static constexpr std::string_view kAboveAllKeys = "\xff";

  struct Usage {
    double uses = 0;         // decays with each scan
    int64_t used_at_ns = 0;  // or when the item was added
    bool is_cached = false;  // false: no entry is known, but the provider may have some from another process
    uint64_t scan = 0;       // the last one that covered the item; 0 = none
  };
  struct Range : Usage {
    std::string after;  // it has the keys above this one, up to and including its own key in the map
  };
  struct Listing : Usage {
    size_t requests = 1;  // of a read_dir()
  };

  // Adds a cached file or directory, given its KeyLister::key_of().
  void add_key(const std::string& key, bool is_directory, double uses, int64_t now_ns);
  void add_listing(const Path& directory, double uses, int64_t now_ns);

  // Makes all items pending, and drops those that have been unused for long.
  void begin_scan(int64_t now_ns);
  // Records the page above `after`. `explores`: keep all of it, even if it has no cached key. Returns the resulting
  // range, or nullptr. Such pointers are valid until the next change.
  const std::pair<const std::string, Range>* cover_page(const std::string& after, const KeyPage& page, size_t uses,
                                                        bool explores, int64_t now_ns);
  void cover_listing(const Path& directory, bool was_used, int64_t now_ns);
  void set_listing_requests(const Path& directory, size_t requests) { listings_[directory].requests = requests; }
  void remove_listing(const Path& directory) { listings_.erase(directory); }

  // The first pending range that ends above `key`, or nullptr.
  const std::pair<const std::string, Range>* next_pending(const std::string& key) const;
  // Moves `after` past the ranges that the current scan has covered.
  std::string skip_covered(std::string after) const;
  // The last keys of at most `count` pending ranges that should come first, in ascending order.
  std::vector<std::string> most_used_ranges(size_t count) const;
  // The pending listings and their requests, the most used first.
  std::vector<std::pair<Path, size_t>> pending_listings() const;
  size_t pending_cached_ranges() const;

 private:
  std::map<std::string, Range> ranges_;
  std::map<Path, Listing> listings_;
  uint64_t scan_ = 1;
  int64_t began_ns_ = 0;  // of that scan
};

}  // namespace ragfs
