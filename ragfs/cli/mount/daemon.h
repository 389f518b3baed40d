// Daemon: continues a command in the background. The original process waits until the command is ready or has failed,
// so its caller gets the errors and the exit code of the start.
// Thread safety: not synchronized. Call fork() before any thread is started.
#pragma once

#include <sys/types.h>

#include <functional>
#include <string>

#include "ragfs/base/file_io.h"
#include "ragfs/cli/exit_code.h"
#include "ragfs/error.h"

namespace ragfs::cli {

class Daemon {
 public:
  // Returns in both processes. The child has a new session. Errors: those of opening `log_file`, and of fork(2).
  static Result<Daemon> fork(std::string log_file);

  bool is_parent() const { return child_ != 0; }
  const std::string& log_file() const { return log_file_; }

  // For the parent. Returns ok after detach(), or else the child's exit code. Errors: io if the child was killed.
  Result<ExitCode> wait_until_ready() const;

  // Points standard input to /dev/null, and both outputs to the log file. Call it again after log rotation.
  void redirect_streams() const;
  // Redirects the streams only during `work`. A helper process that it starts then keeps no pipe of the caller open.
  void run_redirected(const std::function<void()>& work) const;
  // Gives up the caller's streams and working directory, and lets the parent exit. False if it no longer waits.
  bool detach();

 private:
  Daemon() = default;

  std::string log_file_;
  pid_t child_ = 0;
  OwnedFd ready_pipe_;  // this process's end
};

}  // namespace ragfs::cli
