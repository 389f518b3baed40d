// MooncakeCluster: a private Mooncake master and segment owners, started from the wheel.
//
// Mooncake clients listen on all addresses, so every process, including the provider's host, runs in an isolated
// network namespace. The destructor kills the processes.
// Thread safety: none.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "ragfs/config.h"
#include "ragfs/providers/plugin/engine_config.h"
#include "tests/redis/redis_server.h"

namespace ragfs::engine_test {

class MooncakeCluster {
 public:
  // `offload` lets segment owners move evicted objects to an SSD. A read protects an object for `lease_ttl_s`.
  explicit MooncakeCluster(bool offload = false, int lease_ttl_s = 2);
  ~MooncakeCluster();
  MooncakeCluster(const MooncakeCluster&) = delete;
  MooncakeCluster& operator=(const MooncakeCluster&) = delete;

  // Starts a process that contributes a 64 MiB segment.
  void add_owner();
  void add_etcd();  // listens on 127.0.0.1:2379 in the namespace
  void start();     // these five methods control the master
  void kill();
  void pause();
  void resume();
  bool running() const { return master_ > 0; }

  // A provider with a unique key prefix, whose host contributes a segment of this size (0 = none).
  engine::EngineConfig config(uint64_t segment_bytes = uint64_t{64} << 20) const;
  // Like config(), with a 16 MiB segment that offloads to `directory` once per interval. The default directory is
  // dir()/ssd. Requires `offload`.
  engine::EngineConfig config_with_ssd(const std::string& directory = {}, int interval_s = 1) const;
  // Like config(), but uses the native plugin with the stand-in library from tests/plugins/mooncake_library.
  engine::EngineConfig library_config(bool in_process, uint64_t segment_bytes = uint64_t{64} << 20) const;
  // A value for mooncake.python: a script that runs the wheel's interpreter in the namespace.
  std::string python() const;
  // Wraps `command` so that it runs in the namespace.
  std::vector<std::string> inside(const std::vector<std::string>& command) const;
  const redis_test::TempDir& dir() const { return dir_; }

 private:
  bool is_listening(uint16_t port) const;
  engine::EngineConfig config_of(const MooncakeSection& section) const;

  const bool offload_;
  const int lease_ttl_s_;
  redis_test::TempDir dir_;
  pid_t namespace_ = 0;  // a process that keeps the namespace alive
  pid_t master_ = 0;
  pid_t owner_ = 0;
  pid_t etcd_ = 0;
};

}  // namespace ragfs::engine_test
