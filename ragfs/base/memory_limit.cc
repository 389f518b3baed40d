#include "ragfs/base/memory_limit.h"

#include <algorithm>
#include <fstream>
#include <sstream>

namespace ragfs {
namespace {

constexpr uint64_t kNoLimit = UINT64_MAX;

// Returns the number in `file`, or kNoLimit if the file is unreadable or contains "max".
uint64_t read_limit_file(const std::string& file) {
  std::ifstream in(file);
  uint64_t limit = 0;
  return in >> limit ? limit : kNoLimit;
}

// Returns the lowest limit of the cgroup at `path` and its ancestors. In a container, `path` may be the host's path and
// not exist; the container's own cgroup is then mounted at `root`.
uint64_t cgroup_limit(const std::string& root, std::string path, const char* file) {
  uint64_t limit = read_limit_file(root + "/" + file);
  while (!path.empty() && path != "/") {
    limit = std::min(limit, read_limit_file(root + path + "/" + file));
    path.resize(path.rfind('/'));
  }
  return limit;
}

uint64_t physical_memory_bytes(const std::string& proc) {
  std::ifstream in(proc + "/meminfo");
  std::string name;
  uint64_t kib = 0;
  std::string rest_of_line;
  while (in >> name >> kib) {
    if (name == "MemTotal:") return kib * 1024;
    std::getline(in, rest_of_line);
  }
  return kNoLimit;
}

bool has_memory_controller(const std::string& controllers) {
  std::istringstream list(controllers);
  for (std::string controller; std::getline(list, controller, ',');) {
    if (controller == "memory") return true;
  }
  return false;
}

}  // namespace

uint64_t memory_limit_bytes(const std::string& proc, const std::string& cgroups) {
  uint64_t limit = physical_memory_bytes(proc);
  std::ifstream in(proc + "/self/cgroup");
  // Each line is "HIERARCHY:CONTROLLERS:/PATH" in cgroup v1, or "0::/PATH" in cgroup v2.
  for (std::string line; std::getline(in, line);) {
    const size_t first_colon = line.find(':');
    const size_t second_colon = first_colon == std::string::npos ? first_colon : line.find(':', first_colon + 1);
    if (second_colon == std::string::npos || line.compare(second_colon + 1, 1, "/") != 0) continue;
    const std::string controllers = line.substr(first_colon + 1, second_colon - first_colon - 1);
    const std::string path = line.substr(second_colon + 1);
    if (controllers.empty()) limit = std::min(limit, cgroup_limit(cgroups, path, "memory.max"));
    if (has_memory_controller(controllers)) {
      limit = std::min(limit, cgroup_limit(cgroups + "/memory", path, "memory.limit_in_bytes"));
    }
  }
  return limit;
}

}  // namespace ragfs
