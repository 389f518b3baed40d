// Child: runs a function in a forked process and synchronizes with it through pipes.
//
// Create it before the test starts threads. The destructor kills the process if it is still running.
// Thread-safety: not thread-safe.
#pragma once

#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <functional>

namespace ragfs {

class Child {
 public:
  // `work` returns the exit status.
  explicit Child(const std::function<int(Child&)>& work) {
    if (::pipe(up_.data()) != 0 || ::pipe(down_.data()) != 0) return;
    pid_ = ::fork();
    if (pid_ == 0) ::_exit(work(*this));
  }
  ~Child() {
    if (pid_ > 0) (void)::kill(pid_, SIGKILL);
    (void)wait();
    for (const int fd : {up_[0], up_[1], down_[0], down_[1]}) ::close(fd);
  }
  Child(const Child&) = delete;
  Child& operator=(const Child&) = delete;

  pid_t pid() const { return pid_; }
  // Called in the child.
  void notify_parent() { (void)!::write(up_[1], "x", 1); }
  void wait_for_parent() { (void)take(down_[0]); }
  // Called in the parent. The wait returns false after 20 s.
  bool wait_for_notification() { return take(up_[0]); }
  void resume() { (void)!::write(down_[1], "x", 1); }
  // Returns the exit status, or the negated number of the signal that killed the process.
  int wait() {
    if (pid_ <= 0) return status_;
    int status = 0;
    (void)::waitpid(pid_, &status, 0);
    pid_ = 0;
    status_ = WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
    return status_;
  }

 private:
  static bool take(int fd) {
    constexpr int kTimeoutMs = 20'000;
    struct pollfd waits = {fd, POLLIN, 0};
    char byte = 0;
    return ::poll(&waits, 1, kTimeoutMs) == 1 && ::read(fd, &byte, 1) == 1;
  }
  std::array<int, 2> up_{-1, -1};
  std::array<int, 2> down_{-1, -1};
  pid_t pid_ = -1;
  int status_ = -1;
};

}  // namespace ragfs
