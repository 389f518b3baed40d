#include "ragfs/backends/local/temp_files.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/backends/local/silly_rename.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/process.h"
#include "ragfs/base/random.h"
#include "ragfs/clock.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr std::string_view kPrefix = ".ragfs-tmp-";
// OpenViking's snapshots leave out all names that start with this one, but its locks read only this exact name.
constexpr std::string_view kOuterPrefix = kDirectoryLock;
constexpr size_t kMachineDigits = 8;
constexpr size_t kPidDigits = 8;
constexpr size_t kSerialDigits = 16;
constexpr size_t kPidOffset = kPrefix.size() + kMachineDigits + 1;
constexpr size_t kSerialOffset = kPidOffset + kPidDigits + 1;
constexpr size_t kNameBytes = kSerialOffset + kSerialDigits;
constexpr int kMaxNameAttempts = 4;  // a name is taken only if two random instance IDs collide

bool is_hex(std::string_view text) { return text.find_first_not_of("0123456789abcdef") == std::string_view::npos; }

std::string_view without_outer_prefix(std::string_view name) {
  if (name.starts_with(kOuterPrefix)) name.remove_prefix(kOuterPrefix.size());
  return name;
}

std::string machine_token() { return fmt::format("{:08x}", static_cast<uint32_t>(hash64(pid_scope()))); }

}  // namespace

bool is_unsupported(int result) {
  return result == -EINVAL || result == -ENOSYS || result == -EOPNOTSUPP || result == -EPERM;
}

TempNames::TempNames() : machine_(machine_token()), instance_id_(static_cast<uint32_t>(random_u64())) {}

std::string TempNames::next() {
  return fmt::format("{}{}{}-{:08x}-{:08x}{:08x}", kOuterPrefix, kPrefix, machine_, static_cast<uint32_t>(pid_),
                     instance_id_, counter_.fetch_add(1, std::memory_order_relaxed));
}

std::string TempNames::fixed(uint64_t id) { return fmt::format("{}00000000-00000000-{:016x}", kPrefix, id); }

bool TempNames::is_temp(std::string_view name) noexcept {
  name = without_outer_prefix(name);
  return name.size() == kNameBytes && name.starts_with(kPrefix) && name[kPidOffset - 1] == '-' &&
         name[kSerialOffset - 1] == '-' && is_hex(name.substr(kPrefix.size(), kMachineDigits)) &&
         is_hex(name.substr(kPidOffset, kPidDigits)) && is_hex(name.substr(kSerialOffset));
}

bool TempNames::in_path(PathView path) noexcept {
  const std::string_view text = path.text();
  for (size_t found = text.find(kPrefix); found != std::string_view::npos; found = text.find(kPrefix, found + 1)) {
    const size_t start = text.rfind('/', found) + 1;
    if (is_temp(text.substr(start, text.find('/', found) - start))) return true;
  }
  return false;
}

bool TempNames::is_stale(std::string_view name, int64_t mtime_ns, int64_t now_ns, int64_t stale_age_ns) const {
  name = without_outer_prefix(name);
  if (name.substr(kPrefix.size(), kMachineDigits) == machine_) {
    const std::string digits(name.substr(kPidOffset, kPidDigits));
    const auto pid = static_cast<pid_t>(std::strtoul(digits.c_str(), nullptr, 16));
    if (pid > 0 && pid != pid_ && has_exited(pid)) return true;
  }
  return now_ns - mtime_ns > stale_age_ns;
}

bool TempCleaner::is_stale(int dir_fd, const char* name) const {
  struct stat status = {};
  return TempNames::is_temp(name) && files_.fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
         names_.is_stale(name, to_ns(status.st_mtim), Clock::system().wall_ns(), stale_age_ms_ * 1'000'000);
}

bool TempCleaner::clean(int dir_fd, const char* name) const {
  const OwnedFd dir = open_subdirectory(files_, dir_fd, name);
  if (!dir) return false;
  bool removed_any = false;
  DirReader reader(files_, dir.get());
  while (const char* const entry = reader.next()) {
    if (is_stale(dir.get(), entry)) removed_any = files_.unlinkat(dir.get(), entry, 0) == 0 || removed_any;
  }
  return removed_any;
}

void TempCleaner::mark(PathView dir) {
  ForkSafeLock lock(mutex_);
  if (dirs_.size() < kMaxDirectories) dirs_.emplace(dir.text());
  count_.store(dirs_.size());
}

bool TempCleaner::unmark(PathView dir) {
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
  fd_.close();  // first, to avoid a silly rename
  // If the unlink fails, the file stays hidden and a later write removes it once it is stale.
  if (!temp_name_.empty()) (void)retry_interrupted([&] { return files_.unlinkat(dir_fd_, temp_name_.c_str(), 0); });
}

int TempFile::try_rename(const char* name, bool exclusive) {
  const unsigned flags = exclusive ? RENAME_NOREPLACE : 0;
  const int result =
      retry_interrupted([&] { return files_.renameat2(dir_fd_, temp_name_.c_str(), dir_fd_, name, flags); });
  if (result == 0) temp_name_.clear();
  return result == -EXDEV ? -EOPNOTSUPP : result;  // within one directory, it can mean nothing else
}

int TempFile::rename_exclusively(const char* name, FileSystemKind kind) {
  // The SMB client checks RENAME_NOREPLACE itself, and then lets the server replace the file.
  int result = kind == FileSystemKind::local ? try_rename(name, /*exclusive=*/true) : -EOPNOTSUPP;
  if (!is_unsupported(result)) return result;
  // linkat also fails if `name` exists.
  result = retry_interrupted([&] { return files_.linkat(dir_fd_, temp_name_.c_str(), dir_fd_, name); });
  if (result == 0 && files_.unlinkat(dir_fd_, temp_name_.c_str(), 0) == 0) temp_name_.clear();
  if (!is_unsupported(result)) return result;
  // There are no hard links either, as on many FUSE file systems. O_EXCL still selects one winner, but readers can see
  // an incomplete file for a moment.
  OwnedFd reserved(files_, retry_interrupted([&] {
                     return files_.openat(dir_fd_, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, kNewFileMode);
                   }));
  if (!reserved) return reserved.get();
  // Elsewhere, a rename over the open file could free the name for a second winner.
  if (kind == FileSystemKind::local) result = try_rename(name, /*exclusive=*/false);
  if (is_unsupported(result)) result = copy_to(std::move(reserved));
  if (result < 0) (void)files_.unlinkat(dir_fd_, name, 0);
  return result;
}

int TempFile::copy_to(OwnedFd reserved) {
  struct stat status = {};
  int result = reopen();
  if (result == 0) result = stat_fd(files_, fd_.get(), status);
  if (result == 0) result = copy_bytes(files_, fd_.get(), reserved.get(), static_cast<uint64_t>(status.st_size));
  if (result == 0) fd_ = std::move(reserved);
  return result;
}

int TempFile::reopen() {
  if (!fd_) fd_ = open_entry(files_, {.dir_fd = dir_fd_, .name = temp_name_}, O_RDONLY);
  return std::min(fd_.get(), 0);
}

int TempFile::close_and_replace(const char* name) {
  if (const int closed = close(); closed < 0) return closed;
  const auto rename = [&] { return try_rename(name, /*exclusive=*/false); };
  if (file_system_kind(files_, dir_fd_) != FileSystemKind::smb) return rename();
  return replace_in_steps(files_, dir_fd_, name, rename);
}

int copy_bytes(PosixFiles& files, int from, int to, uint64_t size) {
  constexpr size_t kChunkBytes = size_t{64} << 20;
  constexpr size_t kBufferBytes = size_t{256} << 10;
  off_t offset = 0;
  std::string buffer;  // allocated only if copy_file_range does not support these files
  while (static_cast<uint64_t>(offset) < size) {
    if (offset > 0 && is_interrupted()) return -ETIMEDOUT;
    const uint64_t remaining = size - static_cast<uint64_t>(offset);
    if (buffer.empty()) {
      const ssize_t copied = files.copy_file_range(from, &offset, to, std::min<uint64_t>(remaining, kChunkBytes));
      if (copied > 0 || copied == -EINTR) continue;
      if (copied == 0) return -ENODATA;
      const bool unsupported = copied == -EXDEV || is_unsupported(static_cast<int>(copied));
      if (!unsupported) return static_cast<int>(copied);
      buffer.resize(std::min<uint64_t>(remaining, kBufferBytes));
    }
    const ssize_t bytes_read =
        pread_fully(files, from, buffer.data(), std::min<uint64_t>(remaining, buffer.size()), offset);
    if (bytes_read < 0) return static_cast<int>(bytes_read);
    if (bytes_read == 0) return -ENODATA;
    const WriteProgress progress =
        write_fully(files, to, std::string_view(buffer.data(), static_cast<size_t>(bytes_read)));
    if (progress.error != 0) return progress.error;
    offset += bytes_read;
  }
  return 0;
}

}  // namespace ragfs
