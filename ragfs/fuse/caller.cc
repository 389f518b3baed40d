#include "ragfs/fuse/caller.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

#include "ragfs/base/file_io.h"

namespace ragfs::fuse {
namespace {

constexpr uint64_t signal_bit(int number) { return uint64_t{1} << (number - 1); }

// The signals that do not kill a process: by default, they are ignored or only stop it.
constexpr uint64_t kHarmlessSignals = signal_bit(SIGCHLD) | signal_bit(SIGCONT) | signal_bit(SIGURG) |
                                      signal_bit(SIGWINCH) | signal_bit(SIGSTOP) | signal_bit(SIGTSTP) |
                                      signal_bit(SIGTTIN) | signal_bit(SIGTTOU);

// Returns the start of the file, or "" if it cannot be read.
std::string read_proc(const std::string& path) {
  std::array<char, 16 << 10> buffer = {};
  const OwnedFd file(PosixFiles::system(), ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const ssize_t size = file ? ::read(file.get(), buffer.data(), buffer.size()) : 0;
  return {buffer.data(), size > 0 ? static_cast<size_t>(size) : 0};
}

// Returns the number in the line of `text` that starts with `name` and a colon, or 0 if there is no such line. The
// first line of `text` is not searched.
uint64_t proc_field(const std::string& text, std::string_view name, int base = 10) {
  const std::string label = fmt::format("\n{}:", name);
  const size_t at = text.find(label);
  return at == std::string::npos ? 0 : std::strtoull(text.c_str() + at + label.size(), nullptr, base);
}

// Returns whether the mount with the ID `mount_id` has the device number `device`. The inode number alone does not
// identify a file, because two mounts of one tree have the same inode numbers.
// Each line of mountinfo starts with "ID PARENT MAJOR:MINOR".
bool is_mount_of(pid_t thread, uint64_t mount_id, dev_t device) {
  std::ifstream mounts(fmt::format("/proc/{}/mountinfo", thread));
  uint64_t id = 0;
  uint64_t parent = 0;
  for (std::string found, rest; mounts >> id >> parent >> found; std::getline(mounts, rest)) {
    if (id == mount_id) return found == fmt::format("{}:{}", major(device), minor(device));
  }
  return false;
}

// Returns whether `fdinfo`, the text of a file in /proc/PID/fdinfo, describes a writable descriptor of the given file.
// We use fdinfo instead of the links in /proc/PID/fd, because reading it sends no request to any file system. It has
// the field `ino` since Linux 5.14.
bool can_write_file(pid_t thread, const std::string& fdinfo, dev_t device, uint64_t inode_number) {
  return proc_field(fdinfo, "ino") == inode_number &&
         (proc_field(fdinfo, "flags", /*base=*/8) & O_ACCMODE) != O_RDONLY &&
         is_mount_of(thread, proc_field(fdinfo, "mnt_id"), device);
}

}  // namespace

bool proc_shows_callers() { return read_proc("/proc/self/status").contains(fmt::format("\nNSpid:\t{}\n", ::getpid())); }

// Looks in /proc for a pending signal that kills `thread`. This also detects a killed process that is already closing
// its files, because the fatal signal stays pending then.
FatalSignal fatal_signal_of(pid_t thread) {
  const std::string status = read_proc(fmt::format("/proc/{}/status", thread));
  if (!status.contains("\nSigCgt:")) return FatalSignal::unknown;
  const auto signals = [&](std::string_view name) { return proc_field(status, name, /*base=*/16); };
  const uint64_t pending = signals("SigPnd") | signals("ShdPnd");
  const uint64_t survived = kHarmlessSignals | signals("SigBlk") | signals("SigIgn") | signals("SigCgt");
  return (pending & ~survived) != 0 ? FatalSignal::pending : FatalSignal::none;
}

Process process_of(pid_t thread) {
  const std::string status = read_proc(fmt::format("/proc/{}/status", thread));
  return {.id = static_cast<pid_t>(proc_field(status, "Tgid")), .is_exiting = status.contains("\nFDSize:\t0\n")};
}

bool has_writable_descriptor(pid_t thread, dev_t device, uint64_t inode_number) {
  constexpr int kMaxDescriptors = 256;
  std::error_code error;
  std::filesystem::directory_iterator it(fmt::format("/proc/{}/fdinfo", thread), error);
  for (int i = 0; i < kMaxDescriptors && !error && it != std::filesystem::end(it); ++i, it.increment(error)) {
    if (can_write_file(thread, read_proc(it->path()), device, inode_number)) return true;
  }
  return false;
}

}  // namespace ragfs::fuse
