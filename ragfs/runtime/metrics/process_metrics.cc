// The process_* series that Prometheus defines for client libraries. prometheus-cpp has no collector for them.
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <optional>
#include <sstream>

#include "ragfs/runtime/metrics/metrics_page.h"

namespace ragfs {
namespace {

// Returns when the system was booted, in Unix seconds. Unlike a difference of two clocks, it does not vary by call.
std::optional<double> boot_time_s() {
  std::ifstream file("/proc/stat");
  for (std::string line; std::getline(file, line);) {
    if (line.starts_with("btime ")) return std::strtod(line.c_str() + line.find(' '), nullptr);
  }
  return std::nullopt;
}

void add_proc_stat_metrics(MetricsPage& page) {
  // Field numbers of proc(5). The command name, field 2, may contain any character, so fields are counted from its end.
  constexpr size_t kFirstAfterName = 3, kThreads = 20, kStartTicks = 22, kVirtualBytes = 23, kResidentPages = 24;
  std::string text;
  std::getline(std::ifstream("/proc/self/stat"), text, '\0');
  std::istringstream after_name(text.substr(text.rfind(')') + 1));
  const std::vector<std::string> fields(std::istream_iterator<std::string>(after_name), {});
  if (kFirstAfterName + fields.size() <= kResidentPages) return;
  const auto field = [&](size_t number) { return std::strtod(fields[number - kFirstAfterName].c_str(), nullptr); };
  page.add("process_threads", field(kThreads));
  page.add("process_virtual_memory_bytes", field(kVirtualBytes));
  page.add("process_resident_memory_bytes", field(kResidentPages) * static_cast<double>(::sysconf(_SC_PAGESIZE)));
  if (const std::optional<double> boot_s = boot_time_s()) {
    page.add("process_start_time_seconds", *boot_s + field(kStartTicks) / static_cast<double>(::sysconf(_SC_CLK_TCK)));
  }
}

std::optional<double> count_open_descriptors() {
  // Since Linux 6.2 the directory's size is the count. That takes constant time, and needs no free descriptor.
  struct stat status = {};
  if (::stat("/proc/self/fd", &status) == 0 && status.st_size > 0) return static_cast<double>(status.st_size);
  std::error_code error;
  double count = -1;  // the iterator lists its own descriptor
  for (std::filesystem::directory_iterator at("/proc/self/fd", error), end; !error && at != end; at.increment(error)) {
    ++count;
  }
  return error ? std::nullopt : std::optional(count);
}

}  // namespace

void add_process_metrics(MetricsPage& page) {
  if (timespec cpu{}; ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu) == 0) {
    page.add("process_cpu_seconds_total", static_cast<double>(cpu.tv_sec) + static_cast<double>(cpu.tv_nsec) / 1e9);
  }
  add_proc_stat_metrics(page);
  if (const std::optional<double> count = count_open_descriptors()) page.add("process_open_fds", *count);
  if (rlimit limit{}; ::getrlimit(RLIMIT_NOFILE, &limit) == 0) {
    page.add("process_max_fds", static_cast<double>(limit.rlim_cur));
  }
  if (rlimit limit{}; ::getrlimit(RLIMIT_AS, &limit) == 0) {
    page.add("process_virtual_memory_max_bytes", static_cast<double>(limit.rlim_cur));
  }
}

}  // namespace ragfs
