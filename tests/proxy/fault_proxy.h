// Loopback TCP servers that simulate network faults.
//
// FaultProxy forwards to a server and injects faults into the responses. It does not parse the protocol; a fault
// applies to one chunk, which is the result of one recv() call.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "ragfs/base/sync.h"

namespace ragfs::redis_test {

class FaultProxy {
 public:
  enum class Fault : uint8_t {
    none,
    delay,    // delays every chunk by delay_ms
    hold,     // delays every chunk until another fault is set
    drop,     // drops one in `one_in` chunks
    cut,      // sends half of one in `one_in` chunks, then closes the connection
    reorder,  // swaps one in `one_in` chunks with the next
    silence,  // drops all responses
    refuse,   // closes new and existing connections
  };
  explicit FaultProxy(uint16_t server_port);
  ~FaultProxy();
  FaultProxy(const FaultProxy&) = delete;
  FaultProxy& operator=(const FaultProxy&) = delete;

  uint16_t port() const { return port_; }
  std::string endpoint(bool tls = false) const {
    return (tls ? "rediss://127.0.0.1:" : "redis://127.0.0.1:") + std::to_string(port_);
  }
  void set(Fault fault, int one_in = 1, int delay_ms = 0);
  uint64_t accepted() const { return accepted_.load(); }

 private:
  void serve();
  void relay(int client);
  // Forwards one chunk to the client and applies the current fault. Returns false to close the connection.
  bool forward(int client, std::string chunk, std::string& held);

  const uint16_t server_port_;
  uint16_t port_ = 0;
  int listener_;
  std::atomic<Fault> fault_{Fault::none};
  std::atomic<int> one_in_{1};
  std::atomic<int> delay_ms_{0};
  std::atomic<uint64_t> chunks_{0};
  std::atomic<uint64_t> accepted_{0};
  std::atomic<bool> stop_{false};
  Mutex mutex_;
  std::vector<std::thread> relays_ RAGFS_GUARDED_BY(mutex_);
  std::thread server_;
};

// A port on which connect() hangs. Its accept queue is full, so the kernel drops new SYN packets.
class BlackHole {
 public:
  BlackHole();
  ~BlackHole();
  BlackHole(const BlackHole&) = delete;
  BlackHole& operator=(const BlackHole&) = delete;
  uint16_t port() const { return port_; }

 private:
  static constexpr int kFillers = 3;
  uint16_t port_ = 0;
  int listener_;
  std::vector<int> fillers_;
};

// A server that sends a fixed response to any request and closes the connection.
class FixedResponseServer {
 public:
  explicit FixedResponseServer(std::string response);
  ~FixedResponseServer();
  FixedResponseServer(const FixedResponseServer&) = delete;
  FixedResponseServer& operator=(const FixedResponseServer&) = delete;
  uint16_t port() const { return port_; }

 private:
  void serve();
  const std::string response_;
  uint16_t port_ = 0;
  int listener_;
  std::atomic<bool> stop_{false};
  std::thread server_;
};

}  // namespace ragfs::redis_test
