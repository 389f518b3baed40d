#include "ragfs/fuse/caller.h"

#include <fmt/format.h>

#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <string>

namespace ragfs::fuse {
namespace {

constexpr uint64_t signal_bit(int number) { return uint64_t{1} << (number - 1); }

// By default, these are ignored or only stop the process.
constexpr uint64_t kHarmlessSignals = signal_bit(SIGCHLD) | signal_bit(SIGCONT) | signal_bit(SIGURG) |
                                      signal_bit(SIGWINCH) | signal_bit(SIGSTOP) | signal_bit(SIGTSTP) |
                                      signal_bit(SIGTTIN) | signal_bit(SIGTTOU);

}  // namespace

// The signal that has killed a process stays pending while that process closes its files.
// Unlike `status`, the file `stat` would block while the thread closes files in execve().
std::optional<bool> is_killed(pid_t thread) {
  std::ifstream status(fmt::format("/proc/{}/status", thread));
  if (!status) return std::nullopt;
  uint64_t pending = 0;
  uint64_t survived = kHarmlessSignals;
  for (std::string line; std::getline(status, line);) {
    const std::string name = line.substr(0, line.find(':') + 1);
    const uint64_t signals = std::strtoull(line.c_str() + name.size(), nullptr, 16);
    if (name == "SigPnd:" || name == "ShdPnd:") pending |= signals;
    if (name == "SigBlk:" || name == "SigIgn:" || name == "SigCgt:") survived |= signals;
  }
  return (pending & ~survived) != 0;
}

}  // namespace ragfs::fuse
