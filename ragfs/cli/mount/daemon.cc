#include "ragfs/cli/mount/daemon.h"

#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <utility>
#include <vector>

namespace ragfs::cli {
namespace {

OwnedFd open_daemon_log(const std::string& file) {
  return {PosixFiles::system(), ::open(file.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOCTTY, 0600)};
}

}  // namespace

Result<Daemon> Daemon::fork(std::string log_file) {
  // If the caller has closed a standard stream, another file would get its number, and be replaced by the redirection.
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(stream, F_GETFD) < 0) (void)::open("/dev/null", O_RDWR);
  }
  if (!open_daemon_log(log_file)) return std::unexpected(error_from_errno(errno, log_file));
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return std::unexpected(error_from_errno(errno, "pipe"));
  OwnedFd read_end(PosixFiles::system(), ends[0]);
  OwnedFd write_end(PosixFiles::system(), ends[1]);
  std::signal(SIGCHLD, SIG_DFL);  // an inherited SIG_IGN would discard the exit code
  Daemon daemon;
  daemon.log_file_ = std::move(log_file);
  daemon.child_ = ::fork();
  if (daemon.child_ < 0) return std::unexpected(error_from_errno(errno, "fork"));
  daemon.ready_pipe_ = std::move(daemon.is_parent() ? read_end : write_end);
  if (!daemon.is_parent()) ::setsid();
  return daemon;
}

Result<ExitCode> Daemon::wait_until_ready() const {
  if (char ready = 0; ::read(ready_pipe_.get(), &ready, 1) == 1) return ExitCode::ok;
  int status = 0;
  if (::waitpid(child_, &status, 0) == child_ && WIFEXITED(status)) return static_cast<ExitCode>(WEXITSTATUS(status));
  return fail(ErrorCode::io,
              fmt::format("signal {} ended the background process; see {}", WTERMSIG(status), log_file_));
}

void Daemon::redirect_streams() const {
  if (const OwnedFd null(PosixFiles::system(), ::open("/dev/null", O_RDONLY | O_CLOEXEC)); null) {
    ::dup2(null.get(), STDIN_FILENO);
  }
  if (const OwnedFd log = open_daemon_log(log_file_)) {
    for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) ::dup2(log.get(), stream);
  }
}

void Daemon::run_redirected(const std::function<void()>& work) const {
  std::vector<std::pair<int, OwnedFd>> saved;
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    saved.emplace_back(stream, OwnedFd(PosixFiles::system(), ::fcntl(stream, F_DUPFD_CLOEXEC, 0)));
  }
  redirect_streams();
  work();
  for (const auto& [stream, copy] : saved) ::dup2(copy.get(), stream);
}

bool Daemon::detach() {
  redirect_streams();
  const OwnedFd pipe = std::move(ready_pipe_);
  return ::chdir("/") == 0 && ::write(pipe.get(), "", 1) == 1;
}

}  // namespace ragfs::cli
