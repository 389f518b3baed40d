// StopSignals: lets a command clean up after SIGINT, SIGTERM or SIGHUP, before the process dies by that signal.
//
// While an object exists, the first signal only sets stop_flag(). A second signal ends the process at once, and so does
// a cleanup that takes more than 10 s. A signal that the parent process has set to be ignored stays ignored.
// Thread safety: create StopSignals on the main thread only; objects may nest. The functions may run on any thread.
#pragma once

#include <array>
#include <csignal>
#include <functional>

#include "ragfs/base/interrupt.h"

namespace ragfs::cli {

class StopSignals {
 public:
  StopSignals();
  ~StopSignals();
  StopSignals(const StopSignals&) = delete;
  StopSignals& operator=(const StopSignals&) = delete;

 private:
  static constexpr std::array kSignals = {SIGINT, SIGTERM, SIGHUP};
  std::array<struct sigaction, kSignals.size()> previous_ = {};
  const InterruptScope waits_;
};

// For Context::cancellation. Once set, it stays set.
const Cancellation& stop_flag();
inline bool stop_requested() { return stop_flag().is_requested(); }

// Returns the check for the InterruptScope of a thread that works for the command.
std::function<bool()> stop_check();

// Ends the process by the signal that has set stop_flag(). Returns if there was none.
void die_if_stop_requested();

}  // namespace ragfs::cli
