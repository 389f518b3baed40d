#include "ragfs/config/storage_location.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "ragfs/path.h"

namespace ragfs {

std::string storage_location(const MountConfig& mount) {
  if (mount.type == "s3fs") {
    const auto path = Path::parse(fmt::format("/{}/{}/{}", mount.s3.endpoint, mount.s3.bucket, mount.s3.prefix));
    return path ? "s3:" + path->text() : "";
  }
  if (mount.type != "localfs") return "";
  std::error_code error;
  const auto real = std::filesystem::canonical(mount.local_dir, error);
  return error ? mount.local_dir : real.string();
}

bool locations_overlap(std::string_view a, std::string_view b) {
  if (a.size() > b.size()) std::swap(a, b);
  return !a.empty() && a != b && b.starts_with(a) && (a == "/" || b[a.size()] == '/');
}

void LocationIndex::add(const std::string& location, size_t number) {
  if (!location.empty()) numbers_.emplace(location, number);
}

std::optional<size_t> LocationIndex::find_overlap(const std::string& location) const {
  if (location.empty()) return std::nullopt;
  for (size_t slash = location.find('/'); slash != std::string::npos; slash = location.find('/', slash + 1)) {
    const auto outer = numbers_.lower_bound(std::string_view(location).substr(0, std::max<size_t>(slash, 1)));
    if (outer != numbers_.end() && locations_overlap(location, outer->first)) return outer->second;
  }
  const auto inner = location == "/" ? numbers_.upper_bound(location) : numbers_.lower_bound(location + "/");
  if (inner != numbers_.end() && locations_overlap(location, inner->first)) return inner->second;
  return std::nullopt;
}

std::optional<size_t> LocationIndex::find_equal(const std::string& location, size_t own) const {
  for (auto at = numbers_.lower_bound(location); at != numbers_.end() && at->first == location; ++at) {
    if (at->second != own) return at->second;
  }
  return std::nullopt;
}

}  // namespace ragfs
