#include "ragfs/base/process.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>

#include <cerrno>
#include <fstream>
#include <sstream>

namespace ragfs {

std::string boot_id() {
  std::string boot;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot;
  return boot;
}

std::string pid_scope() {
  const std::string boot = boot_id();
  struct stat pid_namespace = {};
  if (boot.empty() || ::stat("/proc/self/ns/pid", &pid_namespace) != 0) return "";
  return fmt::format("{}/{}", boot, pid_namespace.st_ino);
}

// A killed process remains a zombie until it is reaped. In a container without an init process, it never is.
bool has_exited(pid_t pid) {
  if (::kill(pid, 0) != 0 && errno == ESRCH) return true;
  std::ifstream file(fmt::format("/proc/{}/stat", pid));
  std::string status;
  std::getline(file, status);
  const size_t name_end = status.rfind(')');  // the state follows the program's name
  return name_end != std::string::npos && status.compare(name_end, 3, ") Z") == 0;
}

uint64_t start_time_of(const std::string& process) {
  constexpr int kSkippedFields = 19;  // between the program's name and the start time
  std::ifstream file(fmt::format("/proc/{}/stat", process));
  std::string text;
  std::getline(file, text);
  std::istringstream fields(text.substr(text.rfind(')') + 1));
  for (int i = 0; i < kSkippedFields; ++i) fields >> text;
  uint64_t ticks = 0;
  fields >> ticks;
  return ticks;
}

}  // namespace ragfs
