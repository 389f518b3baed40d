#include "ragfs/clients/s3/credential_process.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <utility>
#include <vector>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs::s3 {
namespace {

constexpr off_t kMaxOutputBytes = 1 << 20;
constexpr size_t kMaxQuotedErrorBytes = 500;
constexpr int kExitPollMs = 5;

// Returns a descriptor, or -1 and sets errno. The file will hold secrets, so it must not be on a disk.
int create_memory_file() {
  int fd = ::memfd_create("credential_process", MFD_CLOEXEC);
  if (fd >= 0 || (errno != ENOSYS && errno != EPERM)) return fd;
  char name[] = "/dev/shm/ragfs-credentials-XXXXXX";
  fd = ::mkostemp(name, O_CLOEXEC);
  if (fd >= 0) ::unlink(name);
  return fd;
}

// An in-memory file for one output stream. With a pipe, any process that inherited it would delay the end of the file.
class CapturedOutput {
 public:
  CapturedOutput() : fd_(create_memory_file()) {}
  ~CapturedOutput() {
    if (fd_ >= 0) ::close(fd_);
  }
  CapturedOutput(const CapturedOutput&) = delete;
  CapturedOutput& operator=(const CapturedOutput&) = delete;

  int fd() const { return fd_; }
  bool is_too_large() const { return size_bytes() > kMaxOutputBytes; }
  std::string text() const {
    std::string text(static_cast<size_t>(std::clamp<off_t>(size_bytes(), 0, kMaxOutputBytes)), '\0');
    text.resize(static_cast<size_t>(std::max<ssize_t>(::pread(fd_, text.data(), text.size(), 0), 0)));
    return text;
  }

 private:
  off_t size_bytes() const { return ::lseek(fd_, 0, SEEK_CUR); }  // the offset is shared with the writer

  const int fd_;
};

// Splits like Python's shlex.split(). Returns no words if a quote is not closed.
std::vector<std::string> split_command(std::string_view command) {
  std::vector<std::string> words;
  bool in_word = false;
  char quote = 0;
  for (size_t at = 0; at < command.size(); ++at) {
    const char c = command[at];
    if (quote == 0 && (c == ' ' || c == '\t')) {
      in_word = false;
      continue;
    }
    if (!std::exchange(in_word, true)) words.emplace_back();
    const char next = at + 1 < command.size() ? command[at + 1] : '\0';
    if (c == '\\' && next != '\0' && (quote == 0 || (quote == '"' && (next == '"' || next == '\\')))) {
      words.back() += command[++at];
    } else if (quote == 0 && (c == '"' || c == '\'')) {
      quote = c;
    } else if (c == quote) {
      quote = 0;
    } else {
      words.back() += c;
    }
  }
  if (quote != 0) words.clear();
  return words;
}

Result<pid_t> spawn_with_output(std::vector<std::string>& words, int out_fd, int error_fd) {
  std::vector<char*> argv;
  for (std::string& word : words) argv.push_back(word.data());
  argv.push_back(nullptr);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, out_fd, STDOUT_FILENO);
  ::posix_spawn_file_actions_adddup2(&actions, error_fd, STDERR_FILENO);
  // The command must not consume this process's standard input, which may be the content of a file to write.
  ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  sigset_t none;  // the command would otherwise inherit this thread's blocked signals
  ::sigemptyset(&none);
  ::posix_spawnattr_setsigmask(&attributes, &none);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
  pid_t pid = 0;
  const int error = ::posix_spawnp(&pid, argv[0], &actions, &attributes, argv.data(), environ);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);
  if (error != 0) return fail(ErrorCode::config, fmt::format("cannot run {}: {}", words[0], std::strerror(error)));
  return pid;
}

}  // namespace

Result<std::string> run_credential_process(const std::string& command, Deadline deadline) {
  std::vector<std::string> words = split_command(command);
  if (words.empty()) return fail(ErrorCode::config, "the command has an unclosed quote");
  const CapturedOutput output;
  const CapturedOutput errors;
  if (output.fd() < 0 || errors.fd() < 0) return std::unexpected(error_from_errno(errno, "memfd_create or /dev/shm"));
  RAGFS_ASSIGN_OR_RETURN(const pid_t pid, spawn_with_output(words, output.fd(), errors.fd()));
  const auto too_much_output = [&] { return fail(ErrorCode::config, words[0] + " printed more than 1 MiB"); };
  int status = 0;  // stays 0 if the application ignores SIGCHLD; the caller then relies on the output
  while (::waitpid(pid, &status, WNOHANG) == 0) {
    const bool too_large = output.is_too_large() || errors.is_too_large();
    if (too_large || deadline.expired() || should_abandon_wait()) {
      ::kill(pid, SIGKILL);
      while (::waitpid(pid, nullptr, 0) < 0 && errno == EINTR) continue;
      if (too_large) return too_much_output();
      return fail(ErrorCode::timeout, words[0] + " did not exit in time");
    }
    sleep_until(Deadline::in_ms(kExitPollMs));
  }
  if (output.is_too_large()) return too_much_output();
  if (status == 0) return output.text();
  std::string message = errors.text().substr(0, kMaxQuotedErrorBytes);
  while (message.ends_with('\n')) message.pop_back();
  const bool exited = WIFEXITED(status);
  return fail(ErrorCode::config, fmt::format("{} failed with {} {}: {}", words[0], exited ? "exit code" : "signal",
                                             exited ? WEXITSTATUS(status) : WTERMSIG(status), message));
}

}  // namespace ragfs::s3
