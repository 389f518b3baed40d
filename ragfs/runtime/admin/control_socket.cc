#include "ragfs/runtime/admin/control_socket.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <list>
#include <nlohmann/json.hpp>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/thread.h"
#include "ragfs/runtime/admin/admin.h"
#include "ragfs/runtime/admin/control_wire.h"
#include "ragfs/runtime/admin/process_registry.h"
#include "ragfs/runtime/instance.h"

namespace ragfs {

struct ControlConnection {
  OwnedFd fd;
  ForkGuard fd_guard;
  Cancellation cancellation;      // requested when either side closes the connection
  std::atomic<bool> done{false};  // `thread` is about to end
  Thread thread;                  // last, so that it is joined first
};

namespace {

constexpr size_t kMaxControlConnections = 16;  // others wait in the listen backlog
constexpr size_t kMaxControlRequestBytes = 64 << 10;
constexpr int64_t kControlTransferTimeoutMs = 30'000;
constexpr int64_t kMaxControlTimeoutMs = 7LL * 86'400'000;
constexpr int kRegistryCheckMs = 2'000;
constexpr int kControlRetryMs = 20;
constexpr int kMaxRecordWrites = 16;

Result<Json> run_control_request(const Admin& admin, ControlConnection& connection) try {
  const int fd = connection.fd.get();
  RAGFS_ASSIGN_OR_RETURN(const auto request,
                         receive_message(fd, kMaxControlRequestBytes, Deadline::in_ms(kControlTransferTimeoutMs)));
  Context ctx;
  ctx.cancellation = &connection.cancellation;
  if (request.contains("timeout_ms")) {
    ctx.deadline =
        Deadline::in_ms(std::clamp<int64_t>(request.at("timeout_ms").get<int64_t>(), 0, kMaxControlTimeoutMs));
  }
  return admin.call(request.at("operation").get<std::string>(), request.at("arguments"), ctx);
} catch (const std::exception& error) {
  return fail(ErrorCode::internal, error.what());
}

void serve_control_connection(const Admin& admin, ControlConnection& connection) noexcept {
  try {
    Result<Json> result = run_control_request(admin, connection);
    const Json reply = result ? Json{{"result", *std::move(result)}}
                              : Json{{"kind", kind_name(result.error().code)}, {"error", result.error().text()}};
    (void)send_message(connection.fd.get(), reply, Deadline::in_ms(kControlTransferTimeoutMs));
  } catch (const std::bad_alloc&) {  // NOLINT(bugprone-empty-catch): the client reports the closed connection
  }
  connection.done = true;
  ::shutdown(connection.fd.get(), SHUT_RDWR);  // wakes the listening thread, which joins this one
}

std::vector<RecordedMount> recorded_mounts(const Instance& instance) {
  std::vector<RecordedMount> mounts;
  for (const MountStatus& mount : instance.mounts()) {
    const std::shared_ptr<const Backend> backend = mount.backend.lock();
    if (backend != nullptr) mounts.push_back({mount.path, mount.type, mount.detail, backend->traits().identity});
  }
  return mounts;
}

}  // namespace

class ControlSocket::Server {
 public:
  Server(const Admin& admin, std::string program) : admin_(admin) {
    const Config& config = admin.instance().config();
    process_ = {::getpid(), std::move(program), config.mounts.empty() ? "" : canonical_config_file(config.source), {}};
  }
  ~Server() { stop(); }
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  Result<void> start() {
    wake_ = OwnedFd(PosixFiles::system(), ::eventfd(0, EFD_CLOEXEC));
    if (!wake_) return std::unexpected(error_from_errno(errno, "eventfd"));
    RAGFS_RETURN_IF_ERROR(listen());
    return thread_.start("ragfs-control", [this] { run(); });
  }

  // Concurrent calls may finish in any order, so each one repeats until what it has written is still true.
  Result<void> write_record() {
    for (int attempt = 0; attempt < kMaxRecordWrites; ++attempt) {
      const std::string written_base = base();
      if (written_base.empty()) break;
      ProcessRecord record = process_;
      record.mounts = recorded_mounts(admin_.instance());
      const Result<void> written = write_process_record(written_base, record);
      record_outdated_ = !written;
      if (written_base != base()) {
        remove_registry_entry(written_base);
      } else if (!written || record.mounts == recorded_mounts(admin_.instance())) {
        return written;
      }
    }
    record_outdated_ = true;
    return {};
  }

  void stop() {
    if (stopping_.exchange(true)) return;
    if (thread_.joinable()) {
      ::eventfd_write(wake_.get(), 1);
      thread_.join();
    }
    unregister();
    for (const ControlConnection& connection : connections_) ::shutdown(connection.fd.get(), SHUT_RDWR);
    for (ControlConnection& connection : connections_) connection.cancellation.request();
    connections_.clear();
  }

 private:
  std::string base() const {
    const MutexLock lock(mutex_);
    return base_;
  }

  std::string exchange_base(std::string base) {
    const MutexLock lock(mutex_);
    return std::exchange(base_, std::move(base));
  }

  void unregister() {
    if (const std::string old = exchange_base(""); !old.empty()) remove_registry_entry(old);
    listener_.close();
    listener_guard_ = {};
  }

  Result<void> listen_in(const std::string& directory) {
    RAGFS_ASSIGN_OR_RETURN(const std::string base, new_registry_entry(directory));
    {
      const DeferFork defer_fork;
      RAGFS_ASSIGN_OR_RETURN(OwnedFd listener, listen_at(socket_path_of(base)));
      listener_ = std::move(listener);
      listener_guard_ = close_on_fork(listener_.get());
    }
    exchange_base(base);
    return write_record();
  }

  Result<void> listen() {
    std::vector<std::string> problems;
    for (const std::string& directory : directories_) {
      unregister();
      const Result<void> listening = listen_in(directory);
      if (listening) return {};
      problems.push_back(listening.error().text());
    }
    unregister();
    return fail(ErrorCode::io,
                fmt::format("{}; set XDG_RUNTIME_DIR to a writable directory", fmt::join(problems, "; ")));
  }

  void run() noexcept {
    Deadline next_check = Deadline::in_ms(kRegistryCheckMs);
    while (!stopping_) {
      try {
        wait_and_accept();
        if (!next_check.expired()) continue;
        next_check = Deadline::in_ms(kRegistryCheckMs);
        // After a failure, the next check tries again.
        if (!is_registered(base())) (void)listen();
        if (record_outdated_) (void)write_record();
      } catch (const std::exception&) {  // out of memory or threads
        back_off();
      }
    }
  }

  void wait_and_accept() {
    connections_.remove_if([](const ControlConnection& each) { return each.done || !each.thread.joinable(); });
    // poll() ignores a negative descriptor, and reports a hangup even without any events.
    const bool accepts = connections_.size() < kMaxControlConnections;
    std::vector<pollfd> fds = {{wake_.get(), POLLIN, 0}, {accepts ? listener_.get() : -1, POLLIN, 0}};
    int timeout_ms = kRegistryCheckMs;
    for (const ControlConnection& connection : connections_) {
      fds.push_back({connection.cancellation.is_requested() ? -1 : connection.fd.get(), 0, 0});
      if (connection.cancellation.is_requested()) timeout_ms = kControlRetryMs;  // nothing signals its thread's end
    }
    if (::poll(fds.data(), fds.size(), timeout_ms) < 0) return back_off();
    size_t index = 2;
    for (ControlConnection& connection : connections_) {
      if (fds[index++].revents != 0) connection.cancellation.request();
    }
    if (fds[1].revents != 0 && !accept()) back_off();
  }

  // Returns false if accept() fails, for example because the process is out of descriptors.
  bool accept() {
    const DeferFork defer_fork;
    OwnedFd fd(PosixFiles::system(), ::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
    if (!fd) return false;
    // The file modes already keep others out, unless somebody has changed them.
    if (const std::optional<uid_t> user = peer_user(fd.get()); user != ::geteuid() && user != uid_t{0}) return true;
    // A client that has gone has only tested the socket, or has stopped waiting while this process was stopped.
    if (pollfd hangup{fd.get(), 0, 0}; ::poll(&hangup, 1, 0) > 0) return true;
    ControlConnection& connection = connections_.emplace_back();
    connection.fd = std::move(fd);
    connection.fd_guard = close_on_fork(connection.fd.get());
    connection.thread = Thread("ragfs-admin", [this, &connection] { serve_control_connection(admin_, connection); });
    return true;
  }

  void back_off() const { (void)wait_for_socket(wake_.get(), POLLIN, Deadline::in_ms(kControlRetryMs)); }

  const Admin& admin_;
  // Computed once, because getenv() on another thread would race with the setenv() of an embedding program.
  const std::vector<std::string> directories_ = registry_directories();
  ProcessRecord process_;  // without the mounts; constant
  OwnedFd wake_;           // an eventfd, signalled by stop()
  std::atomic<bool> stopping_{false};
  std::atomic<bool> record_outdated_{false};
  mutable Mutex mutex_;
  std::string base_ RAGFS_GUARDED_BY(mutex_);  // see process_registry.h; "" while the process is not registered
  // While thread_ runs, only it uses the next three.
  OwnedFd listener_;
  ForkGuard listener_guard_;
  std::list<ControlConnection> connections_;
  Thread thread_;
};

// A child of fork() leaks the server, because its destructor would wait for threads that do not exist there.
ControlSocket::ControlSocket(std::unique_ptr<Server> server)
    : server_(std::move(server)), fork_guard_([this] { abandon(&server_); }) {}

ControlSocket::~ControlSocket() { stop(); }

Result<std::unique_ptr<ControlSocket>> ControlSocket::open(const Admin& admin, std::string program) {
  auto server = std::make_unique<Server>(admin, std::move(program));
  if (const auto started = server->start(); !started) {
    return fail(ErrorCode::io, "`ragfs` commands cannot reach this process, because it has no control socket: " +
                                   started.error().message);
  }
  return std::unique_ptr<ControlSocket>(new ControlSocket(std::move(server)));
}

void ControlSocket::update_mounts() {
  if (server_ != nullptr) (void)server_->write_record();  // the listening thread repeats a failed write
}

void ControlSocket::stop() {
  if (server_ != nullptr) server_->stop();
}

}  // namespace ragfs
