// RedisServer: runs a private redis-server on a loopback port and a Unix socket. The destructor kills the process and
// removes its temporary directory. This header also has the process helpers that other test servers use.
// Thread-safety: one thread at a time.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

namespace ragfs::redis_test {

// A temporary directory that the destructor removes.
class TempDir {
 public:
  explicit TempDir(const std::filesystem::path& parent = std::filesystem::temp_directory_path());
  ~TempDir();
  TempDir(const TempDir&) = delete;
  TempDir& operator=(const TempDir&) = delete;
  const std::string& path() const { return path_; }
  std::string operator/(const std::string& name) const { return path_ + "/" + name; }

 private:
  std::string path_;
};

// Returns an unused loopback TCP port. The port and port + 10000 stay reserved against other test processes until this
// process exits, so a server can be restarted on it.
uint16_t free_port();
// Starts a program with its output appended to the file `log`. Returns its process ID.
pid_t start_program(const std::vector<std::string>& arguments, const std::string& log);
// Kills the process with SIGKILL and reaps it.
void end_program(pid_t pid);
// Sends SIGSTOP and waits until all threads of the process have stopped.
void stop_program(pid_t pid);
// Runs a program to completion, appends its output to `*out`, and returns its exit status.
int run_program(const std::vector<std::string>& arguments, std::string* out = nullptr);

// Returns the path of a file that scripts/install_test_tools.sh installs below build/. Throws if it is missing.
std::string test_tool(const std::string& path);
inline std::string valkey_server() { return test_tool("servers/bin/valkey-server"); }
// Whether a program from start_program() has exited. Does not reap it.
bool has_exited(pid_t pid);
// The last lines of a log file, for error messages.
std::string log_tail(const std::string& log);

class RedisServer {
 public:
  struct Options {
    std::string program = "redis-server";
    std::vector<std::string> arguments;  // additional command-line arguments
    uint16_t port = 0;                   // 0 = any free port
    bool tls = false;                    // serve TLS instead of plain TCP
    std::string certificates_of;         // directory with existing certificates; "" = generate new ones
    bool sentinel = false;
    std::string sentinel_lines;  // content of sentinel.conf
  };
  explicit RedisServer(Options options);
  RedisServer() : RedisServer(Options{}) {}
  ~RedisServer();
  RedisServer(const RedisServer&) = delete;
  RedisServer& operator=(const RedisServer&) = delete;

  uint16_t port() const { return port_; }
  std::string endpoint() const;
  std::string unix_endpoint() const { return "unix://" + (dir_ / "s"); }
  const TempDir& dir() const { return dir_; }
  pid_t pid() const { return pid_; }

  void start();  // restarts on the same port and directory, and waits until the server is ready
  void start_without_waiting();
  void kill();   // SIGKILL
  void pause();  // SIGSTOP
  void resume();
  bool running() const { return pid_ > 0; }
  // Runs a command with redis-cli and returns its output without trailing newlines.
  std::string cli(const std::vector<std::string>& command) const;
  // Repeats `command` until its output contains `expected`. Returns false after 60 s.
  bool wait_for(const std::vector<std::string>& command, const std::string& expected) const;

 private:
  const Options options_;
  TempDir dir_;
  uint16_t port_;
  pid_t pid_ = 0;
};

// Creates ca.crt, server.crt and server.key (for 127.0.0.1 and localhost), and other.crt and other.key (for
// example.org) in `dir`.
void make_certificates(const std::string& dir);

}  // namespace ragfs::redis_test
