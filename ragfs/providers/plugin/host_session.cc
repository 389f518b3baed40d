#include "ragfs/providers/plugin/host_session.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/providers/plugin/get_batcher.h"
#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::engine {
namespace {

constexpr int kHostSocket = 3;
constexpr int kHostArena = 4;
constexpr int kFirstSpareFd = 10;  // above the host's descriptors, so that dup2() cannot overwrite a source
constexpr int kReapMs = 2;
constexpr int64_t kKillTimeoutMs = 1'000;  // for a killed process to exit
constexpr int64_t kCancelPollMs = 50;

int poll_timeout_ms(Deadline deadline) {
  constexpr int64_t kMaxMs = 1'000;
  return static_cast<int>(std::min<int64_t>(kMaxMs, deadline.remaining_ns() / kNsPerMs + 1));
}

// Waits for `events`. Returns false at the deadline.
bool wait_for(int fd, short events, Deadline deadline) {
  while (true) {
    pollfd entry{fd, events, 0};
    const int ready = ::poll(&entry, 1, poll_timeout_ms(deadline));
    if (ready > 0) return true;
    if (deadline.expired()) return false;
  }
}

// Starts `command` with the two descriptors as kHostSocket and kHostArena. Returns 0 or an errno.
int spawn_host(const std::vector<std::string>& command, int socket_fd, int arena_fd, pid_t* pid) {
  std::vector<char*> argv;
  for (const std::string& word : command) argv.push_back(const_cast<char*>(word.c_str()));
  argv.push_back(nullptr);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0);
  ::posix_spawn_file_actions_adddup2(&actions, 2, 1);  // keep the SDK's output off our standard output
  ::posix_spawn_file_actions_adddup2(&actions, socket_fd, kHostSocket);
  ::posix_spawn_file_actions_adddup2(&actions, arena_fd, kHostArena);
  // A separate process group keeps terminal signals away from the host. This process stops the host itself.
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  sigset_t none;
  sigemptyset(&none);
  ::posix_spawnattr_setsigmask(&attributes, &none);
  ::posix_spawnattr_setpgroup(&attributes, 0);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETPGROUP);
  const int error = ::posix_spawnp(pid, argv[0], &actions, &attributes, argv.data(), environ);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);
  return error;
}

ErrorCode code_of_hello(int32_t status) {
  if (status == RAGFS_ENGINE_INVALID_ARGUMENT) return ErrorCode::config;
  return status == RAGFS_ENGINE_TIMEOUT ? ErrorCode::timeout : ErrorCode::unavailable;
}

}  // namespace

HostSession::HostSession(EngineStats& stats, std::shared_ptr<Arena> arena, std::function<void()> ended)
    : stats_(stats),
      arena_(std::move(arena)),
      on_end_(std::move(ended)),
      handover_fd_(::eventfd(0, EFD_CLOEXEC)),
      packet_(sizeof(FrameHeader) + kMaxBodyBytes, '\0'),
      get_batcher_(std::make_unique<GetBatcher>(*this)) {}

HostSession::~HostSession() {
  (void)end(Deadline::in_ms(0));
  if (watcher_.joinable()) watcher_.join();
  if (socket_ >= 0) ::close(socket_);
  if (handover_fd_ >= 0) ::close(handover_fd_);
}

Result<std::shared_ptr<HostSession>> HostSession::start(const EngineConfig& config, EngineStats& stats,
                                                        Deadline deadline, std::function<void()> ended,
                                                        const std::function<bool()>& cancelled) {
  RAGFS_ASSIGN_OR_RETURN(auto arena, Arena::create(config.arena_bytes));
  std::unique_ptr<HostSession> owned(new HostSession(stats, std::move(arena), std::move(ended)));
  std::shared_ptr<HostSession> session = std::move(owned);
  if (session->handover_fd_ < 0) return fail(ErrorCode::unavailable, "cannot create an eventfd for the engine host");
  RAGFS_RETURN_IF_ERROR(session->spawn(config));
  RAGFS_RETURN_IF_ERROR(session->handshake(config, deadline, cancelled));
  auto started = session->watcher_.start("ragfs-host-io", [raw = session.get()] { raw->watch(); });
  if (!started) return fail(ErrorCode::unavailable, started.error().message);
  return session;
}

Result<void> HostSession::spawn(const EngineConfig& config) {
  const DeferFork defer_fork;  // until the host's end of the socket is closed here
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
    return fail(ErrorCode::unavailable, "cannot create a socket for the engine host", errno);
  }
  socket_ = ends[0];
  socket_guard_ = close_on_fork(socket_);
  const int host_socket = ::fcntl(ends[1], F_DUPFD_CLOEXEC, kFirstSpareFd);
  const int arena = ::fcntl(arena_->fd(), F_DUPFD_CLOEXEC, kFirstSpareFd);
  ::close(ends[1]);
  const int error = spawn_host(config.command, host_socket, arena, &pid_);
  ::close(host_socket);
  ::close(arena);
  if (error == 0) return {};
  pid_ = 0;
  return fail(ErrorCode::unavailable, fmt::format("{}: cannot be started", config.command[0]), error);
}

Result<void> HostSession::handshake(const EngineConfig& config, Deadline deadline,
                                    const std::function<bool()>& cancelled) {
  std::string body;
  for (const std::string& option : config.options) body.append(option).push_back('\0');
  FrameHeader header;
  header.op = static_cast<uint16_t>(Op::hello);
  header.timeout_ms = deadline.remaining_ns() / kNsPerMs;
  RAGFS_RETURN_IF_ERROR(send_frame(make_frame(header, body), deadline));
  while (!wait_for(socket_, POLLIN, Deadline::earlier(deadline, Deadline::in_ms(kCancelPollMs)))) {
    if (cancelled()) return fail(ErrorCode::unavailable, "the start of the engine host was cancelled");
    if (deadline.expired()) return fail(ErrorCode::timeout, "the engine host did not reply in time");
  }
  const ssize_t got = ::recv(socket_, packet_.data(), packet_.size(), 0);
  if (got <= 0) {
    return fail(ErrorCode::unavailable, fmt::format("{} exited during startup", fmt::join(config.command, " ")));
  }
  const auto frame = read_frame({packet_.data(), static_cast<size_t>(got)});
  if (!frame || !frame->is_reply() || frame->op() != Op::hello || frame->body.size() < sizeof(HelloReply)) {
    return fail(ErrorCode::config,
                fmt::format("{} uses an incompatible protocol version", fmt::join(config.command, " ")));
  }
  HelloReply hello;
  std::memcpy(&hello, frame->body.data(), sizeof hello);
  const std::string message(frame->body.substr(sizeof hello));
  if (frame->header.status != RAGFS_ENGINE_OK) return fail(code_of_hello(frame->header.status), message);
  engine_version_ = message;
  std::ranges::replace(engine_version_, '\n', ' ');
  abilities_ = {.native_ttl = hello.native_ttl != 0,
                .whole_values = hello.whole_values != 0,
                .outlives_process = hello.outlives_process != 0,
                .atomic_put = hello.atomic_put,
                .max_batch_keys = std::clamp(hello.max_batch_keys, 1U, kMaxItems),
                .max_value_bytes = hello.max_value_bytes};
  return {};
}

Result<void> HostSession::send_frame(std::string_view frame, Deadline deadline) {
  while (true) {
    if (::send(socket_, frame.data(), frame.size(), MSG_NOSIGNAL | MSG_DONTWAIT) >= 0) return {};
    if (errno == EINTR) continue;
    if (errno != EAGAIN) return fail(ErrorCode::unavailable, "the engine host has exited", errno);
    if (!wait_for(socket_, POLLOUT, deadline)) {
      return fail(ErrorCode::timeout, "the engine host is not accepting requests");
    }
  }
}

Result<std::shared_ptr<HostSession::Request>> HostSession::send(Op op, std::span<const ChannelItem> items,
                                                                Deadline space_deadline, Deadline deadline) {
  auto request = prepare();
  RAGFS_RETURN_IF_ERROR(send(request, op, items, space_deadline, deadline));
  return request;
}

Result<void> HostSession::send(const std::shared_ptr<Request>& request, Op op, std::span<const ChannelItem> items,
                               Deadline space_deadline, Deadline deadline) {
  auto done = try_to_send(request, op, items, space_deadline, deadline);
  if (!done) {
    request->failure = done.error();
    request->completed.set();
  }
  return done;
}

Result<void> HostSession::try_to_send(const std::shared_ptr<Request>& request, Op op,
                                      std::span<const ChannelItem> items, Deadline space_deadline, Deadline deadline) {
  if (ended_) return fail(ErrorCode::unavailable, "the engine host has exited");
  std::vector<uint64_t> sizes;
  if (has_values(op)) {
    for (const ChannelItem& item : items) sizes.push_back(op == Op::get ? item.capacity : item.put_bytes());
  }
  auto blocks = arena_->allocate(sizes, space_deadline);
  if (!blocks) return fail(ErrorCode::would_block, "the memory shared with the engine host is full");
  request->blocks = *std::move(blocks);
  request->sent_at_ns = Clock::system().monotonic_ns();
  std::vector<WireItem> wire(items.size());
  std::vector<std::string_view> keys(items.size());
  for (size_t i = 0; i < items.size(); ++i) {
    const ChannelItem& item = items[i];
    keys[i] = item.key;
    wire[i] = {.ttl_ms = item.ttl_ms,
               .flags = item.preferred ? RAGFS_ENGINE_PREFERRED : 0,
               .key_size = static_cast<uint32_t>(item.key.size())};
    if (!has_values(op)) continue;
    wire[i].offset = request->blocks[i].offset;
    if (op == Op::get) {
      wire[i].capacity = static_cast<uint32_t>(request->blocks[i].size);
      continue;
    }
    wire[i].size = static_cast<uint32_t>(item.put_bytes());
    char* to = arena_->at(wire[i].offset);
    for (const std::string_view part : item.parts) to = std::copy(part.begin(), part.end(), to);
  }
  FrameHeader header;
  header.op = static_cast<uint16_t>(op);
  header.timeout_ms = std::max<int64_t>(1, deadline.is_never() ? INT32_MAX : deadline.remaining_ns() / kNsPerMs);
  header.count = static_cast<uint32_t>(items.size());
  {
    const MutexLock lock(mutex_);
    if (pending_.size() >= kMaxPending) {
      return fail(ErrorCode::would_block, "too many requests to the engine host are pending");
    }
    request->id = header.id = ++last_id_;
    pending_.emplace(request->id, request);
  }
  auto done = send_frame(make_frame(header, request_body(wire, keys)), deadline);
  if (ended_ && done) {  // fail_pending() may have run before this request was added
    fail_pending();
    return done;
  }
  if (done) return done;
  // Sending failed. Return the error only if the request is still pending, because send() then completes it.
  const MutexLock lock(mutex_);
  if (pending_.erase(request->id) == 0) return {};  // fail_pending() has already completed the request
  return done;
}

Result<void> HostSession::receive(Request& request, std::span<ChannelItem> items, Deadline deadline, size_t first) {
  if (!wait(request, deadline)) return fail(ErrorCode::timeout, "the engine did not reply in time");
  if (request.failure) return std::unexpected(*request.failure);
  if (request.results.size() < first + items.size()) {
    return fail(ErrorCode::invalid_data, "the engine host returned too few results");
  }
  for (size_t i = 0; i < items.size(); ++i) {
    const WireResult& result = request.results[first + i];
    const Arena::Block& block = request.blocks.empty() ? Arena::Block{} : request.blocks[first + i];
    items[i].status = result.status;
    items[i].engine_code = result.engine_code;
    items[i].size = result.size;
    const bool has_value = items[i].capacity > 0 && result.status == RAGFS_ENGINE_OK;  // only gets have a capacity
    if (!has_value) continue;
    if (result.size > block.size) {
      items[i].status = RAGFS_ENGINE_INVALID_DATA;
      continue;
    }
    items[i].value = Bytes::copy({arena_->at(block.offset), result.size});
  }
  return {};
}

bool HostSession::begin_reading() {
  const MutexLock lock(mutex_);
  return !std::exchange(reading_, true);
}

bool HostSession::end_reading() {
  const MutexLock lock(mutex_);
  reading_ = !pending_.empty();
  return !reading_;
}

bool HostSession::receive_one() {
  const ssize_t got = TEMP_FAILURE_RETRY(::recv(socket_, packet_.data(), packet_.size(), 0));
  const auto frame = read_frame({packet_.data(), got > 0 ? static_cast<size_t>(got) : 0});
  if (!frame || !frame->is_reply()) {  // disconnect or protocol violation
    ::shutdown(socket_, SHUT_RDWR);
    return false;
  }
  deliver(*frame);
  return true;
}

bool HostSession::wait(Request& request, Deadline deadline) {
  if (request.completed.is_set()) return true;
  if (begin_reading()) {
    bool open = true;
    while (open && !request.completed.is_set() && wait_for(socket_, POLLIN, deadline)) open = receive_one();
    constexpr uint64_t kOne = 1;
    if (!end_reading()) (void)!::write(handover_fd_, &kOne, sizeof kOne);
  }
  return request.completed.wait_until(deadline);
}

void HostSession::watch() {
  bool open = true;
  while (open) {
    std::array<pollfd, 2> fds = {{{socket_, 0, 0}, {handover_fd_, POLLIN, 0}}};  // the socket is polled only for hangup
    (void)::poll(fds.data(), fds.size(), -1);
    if (fds[1].revents != 0) {  // a handover: this thread now has the reader role
      uint64_t count = 0;
      (void)!::read(handover_fd_, &count, sizeof count);
    } else if (!begin_reading()) {
      sleep_until(Deadline::in_ms(1));  // the host has hung up, but a caller is still reading; retry in 1 ms
      continue;
    }
    do {
      open = receive_one();
    } while (open && !end_reading());
  }
  ended_ = true;
  fail_pending();
  on_end_();
}

void HostSession::deliver(const Frame& frame) {
  std::shared_ptr<Request> request;
  {
    const MutexLock lock(mutex_);
    const auto found = pending_.find(frame.header.id);
    if (found == pending_.end()) return;
    request = std::move(found->second);
    pending_.erase(found);
  }
  if (request.use_count() == 1) stats_.add(Event::late_replies);  // the caller has timed out
  request->header = frame.header;
  if (auto reply = read_reply(frame)) {
    request->results = std::move(reply->results);
    request->message = reply->message;
  }
  request->completed.set();
}

void HostSession::fail_pending() {
  std::map<uint64_t, std::shared_ptr<Request>> lost;
  {
    const MutexLock lock(mutex_);
    lost.swap(pending_);
  }
  for (auto& [id, request] : lost) {
    request->failure = Error{ErrorCode::unavailable, "the engine host exited during the call"};
    request->completed.set();
  }
}

int64_t HostSession::oldest_pending_ns() const {
  const MutexLock lock(mutex_);
  return pending_.empty() ? 0 : Clock::system().monotonic_ns() - pending_.begin()->second->sent_at_ns;
}

size_t HostSession::pending_count() const {
  const MutexLock lock(mutex_);
  return pending_.size();
}

bool HostSession::reap(Deadline deadline) {
  while (true) {
    const pid_t ended = ::waitpid(pid_, &status_, WNOHANG);
    // ECHILD also means that the host has exited: the application has reaped it, or ignores SIGCHLD.
    reaped_ = ended == pid_ || (ended < 0 && errno != EINTR);
    if (reaped_ || deadline.expired()) return reaped_;
    sleep_until(Deadline::in_ms(kReapMs));  // poll, because older kernels lack pidfd
  }
}

Result<void> HostSession::end(Deadline deadline) {
  ::shutdown(socket_, SHUT_RDWR);
  const MutexLock lock(reap_mutex_);
  if (reaped_ || pid_ <= 0) return {};
  if (reap(deadline)) {
    if (WIFEXITED(status_) && WEXITSTATUS(status_) == 0) return {};
    return fail(ErrorCode::unavailable, fmt::format("the engine host exited with an error (wait status {})", status_));
  }
  ::kill(pid_, SIGKILL);
  return fail(ErrorCode::timeout, reap(Deadline::in_ms(kKillTimeoutMs))
                                      ? "the engine host had to be killed"
                                      : "the engine host did not exit after SIGKILL and was abandoned");
}

}  // namespace ragfs::engine
