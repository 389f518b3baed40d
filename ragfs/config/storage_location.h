// Detects mounts whose storage overlaps. They would have different cache keys and path locks for the same file.
//
// Thread-safety: the functions have no shared state; a LocationIndex is not synchronized.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/config.h"

namespace ragfs {

// The directory of a mount, with symlinks resolved, or its S3 endpoint, bucket and prefix. "" for other backends.
std::string storage_location(const MountConfig& mount);

// True if one storage_location() is strictly inside the other. Equal ones share their cache keys and do not count.
bool locations_overlap(std::string_view a, std::string_view b);

// Finds the overlaps among many locations without comparing each pair. Each location has a number of the caller.
class LocationIndex {
 public:
  void add(const std::string& location, size_t number);
  // Returns the number of a location for which locations_overlap() is true.
  std::optional<size_t> find_overlap(const std::string& location) const;
  // Returns the number, other than `own`, of an equal location.
  std::optional<size_t> find_equal(const std::string& location, size_t own) const;

 private:
  std::multimap<std::string, size_t, std::less<>> numbers_;
};

}  // namespace ragfs
