// YuanrongWorker: a private openYuanrong DataSystem worker on loopback ports, started from the wheel.
//
// The destructor kills the worker and its coordinator, and deletes its directory.
// Thread safety: none.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/providers/plugin/engine_config.h"
#include "tests/redis/redis_server.h"

namespace ragfs::engine_test {

class YuanrongWorker {
 public:
  struct Options {
    const YuanrongWorker* cluster_of = nullptr;  // join this worker's cluster; nullptr = start a new cluster
    int memory_mb = 64;
    std::vector<std::string> flags = {};  // additional command-line flags
  };
  explicit YuanrongWorker(Options options);
  YuanrongWorker() : YuanrongWorker(Options{}) {}
  ~YuanrongWorker();
  YuanrongWorker(const YuanrongWorker&) = delete;
  YuanrongWorker& operator=(const YuanrongWorker&) = delete;

  std::string address() const { return "127.0.0.1:" + std::to_string(port_); }
  uint16_t port() const { return port_; }
  // The cluster's coordinator. With 0.8, the first worker serves the etcd protocol there.
  std::string metadata_address() const { return "127.0.0.1:" + std::to_string(metadata_port_); }
  std::string socket_dir() const { return dir_ / "u"; }  // clients get the shared memory through this socket
  void start();                                          // reuses the port and the directory
  void kill();                                           // SIGKILL
  void pause();                                          // SIGSTOP
  void resume();
  bool running() const { return pid_ > 0; }

  YuanrongSection section() const;  // selects this worker and its SDK
  // A provider for this worker, with a unique key prefix.
  engine::EngineConfig config(bool in_process = false) const;

 private:
  std::vector<std::string> command_of(const std::string& program, const std::vector<std::string>& flags) const;
  std::vector<std::string> flags_of_version() const;

  const Options options_;
  redis_test::TempDir dir_;
  const uint16_t port_;
  const uint16_t metadata_port_;
  const std::string master_;  // address of the first worker of the cluster
  pid_t coordinator_ = 0;     // belongs to the first worker, and outlives its restarts
  pid_t pid_ = 0;
};

}  // namespace ragfs::engine_test
