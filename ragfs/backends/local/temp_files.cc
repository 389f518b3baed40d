#include "ragfs/backends/local/temp_files.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"

namespace ragfs {
namespace {

constexpr std::string_view kPrefix = ".ragfs-tmp-";
constexpr size_t kMachineDigits = 8;
constexpr size_t kPidDigits = 8;
constexpr size_t kSerialDigits = 16;
constexpr size_t kPidOffset = kPrefix.size() + kMachineDigits + 1;
constexpr size_t kSerialOffset = kPidOffset + kPidDigits + 1;
constexpr size_t kNameBytes = kSerialOffset + kSerialDigits;
constexpr int kMaxNameAttempts = 4;  // a name is taken only if two random instance IDs collide

bool is_hex(std::string_view text) { return text.find_first_not_of("0123456789abcdef") == std::string_view::npos; }

// A PID is meaningful only within one boot and one PID namespace.
std::string machine_token() {
  std::string boot;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot;
  struct stat pid_namespace = {};
  if (::stat("/proc/self/ns/pid", &pid_namespace) == 0) boot += fmt::format("/{}", pid_namespace.st_ino);
  return fmt::format("{:08x}", static_cast<uint32_t>(hash64(boot)));
}

}  // namespace

TempNames::TempNames() : machine_(machine_token()), instance_id_(static_cast<uint32_t>(random_u64())) {}

std::string TempNames::next() {
  return fmt::format("{}{}-{:08x}-{:08x}{:08x}", kPrefix, machine_, static_cast<uint32_t>(::getpid()), instance_id_,
                     counter_.fetch_add(1, std::memory_order_relaxed));
}

bool TempNames::is_temp(std::string_view name) noexcept {
  return name.size() == kNameBytes && name.starts_with(kPrefix) && name[kPidOffset - 1] == '-' &&
         name[kSerialOffset - 1] == '-' && is_hex(name.substr(kPrefix.size(), kMachineDigits)) &&
         is_hex(name.substr(kPidOffset, kPidDigits)) && is_hex(name.substr(kSerialOffset));
}

bool TempNames::in_path(PathView path) noexcept {
  std::string_view rest = path.text();
  while (true) {
    const size_t position = rest.find(kPrefix);
    if (position == std::string_view::npos) return false;
    const bool begins_name = position > 0 && rest[position - 1] == '/';
    rest.remove_prefix(position);
    if (begins_name && is_temp(rest.substr(0, rest.find('/')))) return true;
    rest.remove_prefix(kPrefix.size());
  }
}

bool TempNames::is_stale(std::string_view name, int64_t mtime_ns, int64_t now_ns, int64_t stale_age_ns) const {
  if (name.substr(kPrefix.size(), kMachineDigits) == machine_) {
    const std::string digits(name.substr(kPidOffset, kPidDigits));
    const auto pid = static_cast<pid_t>(std::strtoul(digits.c_str(), nullptr, 16));
    if (pid > 0 && ::kill(pid, 0) != 0 && errno == ESRCH) return true;
  }
  return now_ns - mtime_ns > stale_age_ns;
}

void StaleTempDirectories::add(PathView dir) {
  ForkSafeLock lock(mutex_);
  if (dirs_.size() < kMaxDirectories) dirs_.emplace(dir.text());
  count_.store(dirs_.size());
}

bool StaleTempDirectories::take(PathView dir) {
  if (count_.load() == 0) return false;
  ForkSafeLock lock(mutex_);
  const auto found = dirs_.find(dir.text());
  if (found == dirs_.end()) return false;
  dirs_.erase(found);
  count_.store(dirs_.size());
  return true;
}

TempFile::TempFile(PosixFiles& files, TempNames& names, int dir_fd, mode_t mode) : files_(files), dir_fd_(dir_fd) {
  for (int attempt = 0; attempt < kMaxNameAttempts; ++attempt) {
    temp_name_ = names.next();
    const int fd = retry_interrupted([&] {
      return files_.openat(dir_fd_, temp_name_.c_str(), O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, mode);
    });
    fd_ = OwnedFd(files_, fd);
    if (fd_) return;
    if (fd != -EEXIST) break;
  }
  temp_name_.clear();
}

TempFile::~TempFile() {
  // If the unlink fails, the file stays hidden and a later write removes it once it is stale.
  if (!temp_name_.empty()) (void)retry_interrupted([&] { return files_.unlinkat(dir_fd_, temp_name_.c_str(), 0); });
}

int TempFile::rename_to(const char* name, bool exclusive) {
  constexpr unsigned kNoReplace = 1;  // RENAME_NOREPLACE
  const int result = retry_interrupted(
      [&] { return files_.renameat2(dir_fd_, temp_name_.c_str(), dir_fd_, name, exclusive ? kNoReplace : 0); });
  if (result == -EINVAL && exclusive) {
    // The file system lacks RENAME_NOREPLACE. linkat also fails if `name` exists. The destructor removes the old name.
    return retry_interrupted([&] { return files_.linkat(dir_fd_, temp_name_.c_str(), dir_fd_, name); });
  }
  if (result == 0) temp_name_.clear();
  return result;
}

}  // namespace ragfs
