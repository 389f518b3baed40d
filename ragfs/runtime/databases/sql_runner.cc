#include "ragfs/runtime/databases/sql_runner.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <spawn.h>
#include <sqlite3.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <memory>
#include <utility>
#include <vector>

#include "ragfs/base/file_io.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"

namespace ragfs {
namespace {

constexpr int64_t kSqlBusyTimeoutMs = 5'000;
constexpr int64_t kSqlChildTimeoutMs = 120'000;
constexpr size_t kMaxSqlReplyBytes = 4'096;

// The child prints one line, whose first character is its result. The exit status cannot serve for that, because an
// application that ignores SIGCHLD never learns it. Python raises the plain DatabaseError only for a damaged file.
constexpr const char* kSqlChildProgram = R"(
import sqlite3, sys
try:
    database = sqlite3.connect(sys.argv[1], uri=True, timeout=int(sys.argv[2]) / 1000, isolation_level=None)
    database.executescript(sys.argv[3])
    database.close()
    print("+")
except sqlite3.Error as error:
    print("!" if type(error) is sqlite3.DatabaseError else "-", ascii(str(error))[1:-1], sep="")
)";

std::string uri_of_existing_database(const std::string& file) {
  std::string uri = "file:";
  for (const unsigned char c : file) uri += fmt::format("%{:02x}", c);
  return uri + "?mode=rw";
}

Result<void> run_sql_here(const Context& /*ctx*/, const std::string& file, const std::string& script) {
  sqlite3* opened = nullptr;
  int code = sqlite3_open_v2(file.c_str(), &opened, SQLITE_OPEN_READWRITE, nullptr);
  const std::unique_ptr<sqlite3, decltype(&sqlite3_close_v2)> database(opened, sqlite3_close_v2);
  if (code == SQLITE_OK) code = sqlite3_busy_timeout(opened, static_cast<int>(with_slack(kSqlBusyTimeoutMs)));
  if (code == SQLITE_OK) code = sqlite3_exec(opened, script.c_str(), nullptr, nullptr, nullptr);
  if (code == SQLITE_OK) return {};
  const bool is_damaged = code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
  return fail(is_damaged ? ErrorCode::invalid_data : ErrorCode::io, sqlite3_errmsg(opened));
}

Result<pid_t> spawn_sql_child(std::vector<std::string> words, int output_fd) {
  std::vector<char*> arguments;
  for (std::string& word : words) arguments.push_back(word.data());
  arguments.push_back(nullptr);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, output_fd, STDOUT_FILENO);
  ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  // Block the signals that stop a server's whole process group, because the server copies its last changes after them.
  sigset_t blocked;
  ::sigemptyset(&blocked);
  ::sigaddset(&blocked, SIGINT);
  ::sigaddset(&blocked, SIGTERM);
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  ::posix_spawnattr_setsigmask(&attributes, &blocked);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
  pid_t pid = 0;
  const int error = ::posix_spawn(&pid, arguments[0], &actions, &attributes, arguments.data(), environ);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);
  if (error == 0) return pid;
  return fail(ErrorCode::io, "cannot start Python: " + error_from_errno(error, words[0]).text());
}

// Returns the child's line without the newline, or "" if the child has ended without a complete line. Errors: timeout.
Result<std::string> read_sql_reply(int fd, Deadline deadline) {
  std::string reply;
  while (!reply.contains('\n') && reply.size() < kMaxSqlReplyBytes) {
    if (!wait_for_socket(fd, POLLIN, deadline)) return fail(ErrorCode::timeout, "SQLite did not finish in time");
    std::array<char, 512> buffer{};
    const ssize_t count = ::read(fd, buffer.data(), buffer.size());
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return std::string();
    reply.append(buffer.data(), static_cast<size_t>(count));
  }
  return reply.substr(0, reply.find('\n'));
}

Result<void> run_sql_in_child(const std::string& python, const Context& ctx, const std::string& file,
                              const std::string& script) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return std::unexpected(error_from_errno(errno, "pipe"));
  const OwnedFd reader(PosixFiles::system(), ends[0]);
  OwnedFd writer(PosixFiles::system(), ends[1]);
  // The options -I and -S keep the working directory and the installed packages out of the child's module path.
  const Result<pid_t> child =
      spawn_sql_child({python, "-I", "-S", "-c", kSqlChildProgram, uri_of_existing_database(file),
                       std::to_string(with_slack(kSqlBusyTimeoutMs)), script},
                      writer.get());
  writer.close();
  RAGFS_RETURN_IF_ERROR(child);
  const Deadline deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(kSqlChildTimeoutMs));
  const Result<std::string> reply = read_sql_reply(reader.get(), deadline);
  if (!reply) ::kill(*child, SIGKILL);
  while (::waitpid(*child, nullptr, 0) < 0 && errno == EINTR) continue;
  RAGFS_RETURN_IF_ERROR(reply);
  if (reply->empty()) return fail(ErrorCode::io, python + " ended without a result; see the standard error");
  if (*reply == "+") return {};
  return fail(reply->starts_with('!') ? ErrorCode::invalid_data : ErrorCode::io, reply->substr(1));
}

}  // namespace

SqlRunner sql_runner_in_process() { return run_sql_here; }

SqlRunner sql_runner_in_python(std::string python) { return std::bind_front(run_sql_in_child, std::move(python)); }

std::string sql_text_literal(std::string_view text) {
  std::string digits;
  for (const unsigned char c : text) digits += fmt::format("{:02x}", c);
  return fmt::format("CAST(x'{}' AS TEXT)", digits);
}

}  // namespace ragfs
