// YuanrongWorker: a real openYuanrong DataSystem worker of a test's own, from the wheel, on loopback ports.
//
// Ended by its process id when the object goes, with its directory. Not for: anything but tests. Thread-safety: none.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "ragfs/providers/plugin/engine_config.h"
#include "tests/redis/redis_server.h"

namespace ragfs::engine_test {

class YuanrongWorker {
 public:
  struct Options {
    const YuanrongWorker* of = nullptr;  // whose cluster this one joins; nullptr = one of its own
    int memory_mb = 64;
    std::vector<std::string> flags = {};   // more of its command line
    std::vector<std::string> runner = {};  // a command that runs it, such as one of another network namespace
  };
  explicit YuanrongWorker(Options options);
  YuanrongWorker() : YuanrongWorker(Options{}) {}
  ~YuanrongWorker();
  YuanrongWorker(const YuanrongWorker&) = delete;
  YuanrongWorker& operator=(const YuanrongWorker&) = delete;

  std::string address() const { return "127.0.0.1:" + std::to_string(port_); }
  uint16_t port() const { return port_; }
  std::string metadata_address() const { return "127.0.0.1:" + std::to_string(metadata_port_); }  // as an etcd
  std::string socket_dir() const { return dir_ / "u"; }  // over which it hands out its shared memory
  void start();                                          // the same port and directory
  void kill();                                           // SIGKILL
  void pause();                                          // SIGSTOP
  void resume();
  bool running() const { return pid_ > 0; }

  // For a provider of this worker alone, whose keys nobody else of the tests has.
  engine::EngineConfig config(bool in_process = false) const;

 private:
  const Options options_;
  redis_test::TempDir dir_;
  const uint16_t port_;
  const uint16_t metadata_port_;
  const std::string master_;  // address of the first worker of the cluster
  pid_t pid_ = 0;
};

}  // namespace ragfs::engine_test
