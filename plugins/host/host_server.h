// HostServer: serves one engine to one client over a socket. Values are exchanged in shared memory (the arena).
//
// Each worker thread receives a frame (one request; see wire.h) and executes it itself. If no other worker is idle,
// it also takes the frames queued on the socket (up to kMaxFrames), and combines their gets into one engine call.
// Thread safety: call run() once. stop() may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "plugins/host/plugin.h"
#include "plugins/host/wire.h"
#include "ragfs/base/sync.h"

namespace ragfs::engine {

struct HostServerConfig {
  int socket_fd = -1;
  char* arena = nullptr;
  uint64_t arena_bytes = 0;
  // A call to a failed node occupies its worker beyond the caller's timeout, so this exceeds `sdk_concurrency`.
  uint32_t workers = 48;
};

class HostServer {
 public:
  HostServer(HostServerConfig config, Plugin& plugin);
  // Serves until the client disconnects or violates the protocol, or until stop().
  void run();
  void stop();

 private:
  struct Request {
    FrameHeader header;
    std::string body;
    RequestView view;  // points into `body`
  };
  void work();
  // Appends the next frame to `out`. Returns false if the connection is closed, or if `wait` is false and no frame is
  // queued.
  bool receive_frame(bool wait, std::vector<Request>& out);
  void handle(std::vector<Request>& requests);
  void handle_gets(std::vector<Request*>& gets);
  void handle_other(const Request& request);
  std::vector<ragfs_engine_v1_item> items_of(const Request& request) const;
  void send_reply(const Request& request, int32_t status, std::span<const ragfs_engine_v1_item> items,
                  std::string_view message);

  const HostServerConfig config_;
  Plugin& plugin_;
  std::atomic<bool> stopped_{false};

  std::atomic<uint32_t> idle_{0};  // workers waiting for a frame
  // The client reuses a request's part of the arena after the reply, and another worker may then get that part.
  // Only the client orders the two workers' accesses, which the C++ memory model does not cover. A release increment
  // before each reply and an acquire load after each request add the happens-before relation. The value is unused.
  std::atomic<uint64_t> arena_handoff_{0};
};

}  // namespace ragfs::engine
