#include "ragfs/config/storage_location.h"

#include <fmt/format.h>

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

}  // namespace ragfs
