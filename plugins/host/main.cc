// ragfs-engine-host PLUGIN: loads an engine plugin and serves it to the parent process.
//
// Descriptor 3 is a socket to the parent, and descriptor 4 is the shared memory for values. The first frame is a hello
// with the options. The host exits when the socket closes or on SIGTERM, and gives the engine a limited time to stop.
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "plugins/host/host_server.h"
#include "plugins/host/plugin.h"
#include "plugins/host/wire.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/sleep.h"
#include "ragfs/base/thread.h"

namespace ragfs::engine {
namespace {

constexpr int kSocket = 3;
constexpr int kArena = 4;
constexpr int64_t kCloseTimeoutMs = 3'000;
constexpr int kExitHung = 3;  // exit status if the engine did not stop in time

struct Arena {
  char* memory = nullptr;
  uint64_t size = 0;
};

Arena map_arena() {
  struct stat status{};
  if (::fstat(kArena, &status) != 0 || status.st_size <= 0) return {};
  void* memory = ::mmap(nullptr, static_cast<size_t>(status.st_size), PROT_READ | PROT_WRITE, MAP_SHARED, kArena, 0);
  if (memory == MAP_FAILED) return {};
  return {static_cast<char*>(memory), static_cast<uint64_t>(status.st_size)};
}

bool read_hello(FrameHeader* header, std::string* body) {
  std::string packet(sizeof(FrameHeader) + kMaxBodyBytes, '\0');
  const ssize_t got = TEMP_FAILURE_RETRY(::recv(kSocket, packet.data(), packet.size(), 0));
  const auto frame = read_frame({packet.data(), got > 0 ? static_cast<size_t>(got) : 0});
  if (!frame || frame->op() != Op::hello) return false;
  *header = frame->header;
  *body = frame->body;
  return true;
}

std::vector<std::string> parse_options(std::string_view body) {
  std::vector<std::string> out;
  while (!body.empty()) {
    const size_t end = body.find('\0');
    out.emplace_back(body.substr(0, end));
    body.remove_prefix(end == std::string_view::npos ? body.size() : end + 1);
  }
  return out;
}

void send_hello_reply(const FrameHeader& request, int32_t status, const HelloReply& hello, std::string_view message) {
  FrameHeader header;
  header.op = request.op | kReplyBit;
  header.id = request.id;
  header.status = status;
  std::string body(reinterpret_cast<const char*>(&hello), sizeof hello);
  body += message;
  const std::string frame = make_frame(header, body);
  (void)!::send(kSocket, frame.data(), frame.size(), MSG_NOSIGNAL);
}

int32_t status_of(const Error& error) {
  if (error.code == ErrorCode::config) return RAGFS_ENGINE_INVALID_ARGUMENT;
  return error.code == ErrorCode::timeout ? RAGFS_ENGINE_TIMEOUT : RAGFS_ENGINE_UNAVAILABLE;
}

int serve(const std::string& file) {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGUSR1);  // sent by the two threads below to end sigwait()
  ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  const Arena arena = map_arena();
  FrameHeader request;
  std::string body;
  if (arena.memory == nullptr || !read_hello(&request, &body)) {
    std::fputs("ragfs-engine-host: no socket or shared memory; this program must be started by ragfs\n", stderr);
    return 2;
  }
  auto plugin = Plugin::open(file, parse_options(body));
  if (!plugin) {
    send_hello_reply(request, status_of(plugin.error()), {}, plugin.error().message);
    return 1;
  }
  const ragfs_engine_v1_abilities& reported = (*plugin)->abilities();
  const ragfs_engine_v1& table = (*plugin)->table();
  if (table.register_memory != nullptr) (void)table.register_memory((*plugin)->handle(), arena.memory, arena.size);
  const HelloReply hello{kWireVersion,
                         reported.native_ttl,
                         reported.atomic_put,
                         reported.whole_values,
                         reported.outlives_process,
                         reported.max_batch_keys,
                         reported.max_value_bytes};
  send_hello_reply(request, RAGFS_ENGINE_OK, hello, std::string(table.name) + "\n" + table.engine);

  HostServer server({.socket_fd = kSocket, .arena = arena.memory, .arena_bytes = arena.size}, **plugin);
  const pid_t self = ::getpid();
  OneShotEvent stopped;
  Thread("ragfs-host", [&server, &stopped, self] {
    server.run();
    stopped.set();
    ::kill(self, SIGUSR1);
  }).detach();
  Thread("ragfs-hangup",
         [self] {  // detects a disconnect even if every worker hangs in the engine
           pollfd watched{
               .fd = kSocket, .events = POLLRDHUP, .revents = 0};  // reported even if frames are still queued
           while (::poll(&watched, 1, -1) <= 0) sleep_until(Deadline::in_ms(200));
           ::kill(self, SIGUSR1);
         })
      .detach();
  int signal = 0;
  ::sigwait(&signals, &signal);
  server.stop();
  // The engine may be destroyed only when no call is running. If a worker hangs, exit without destroying it.
  const Deadline deadline = Deadline::in_ms(kCloseTimeoutMs);
  if (!stopped.wait_until(deadline)) return kExitHung;
  return (*plugin)->close(deadline) ? 0 : kExitHung;
}

}  // namespace
}  // namespace ragfs::engine

int main(int argc, char** argv) {
  if (argc != 2 || argv[1][0] == '-') {
    std::fputs("usage: ragfs-engine-host PLUGIN.so   (started by ragfs)\n", stderr);
    return 2;
  }
  // Skip exit handlers, because an SDK's handler may hang. The kernel releases all resources.
  ::_exit(ragfs::engine::serve(argv[1]));
}
