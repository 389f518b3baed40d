// MooncakeCluster: a real Mooncake master, and owners of segments, of a test's own, from the wheel.
//
// The store's clients listen at all addresses, so all of it, the provider's host too, runs in a network namespace that
// has nothing but loopback. Ended by process ids when the object goes. Not for: anything but tests. Thread-safety:
// none.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "ragfs/config/config.h"
#include "ragfs/providers/engine/engine_config.h"
#include "tests/redis/redis_server.h"

namespace ragfs::engine_test {

class MooncakeCluster {
 public:
  // `offload`: owners may put what they evict on an SSD. `lease_ttl_s`: how long a read protects a value.
  explicit MooncakeCluster(bool offload = false, int lease_ttl_s = 2);
  ~MooncakeCluster();
  MooncakeCluster(const MooncakeCluster&) = delete;
  MooncakeCluster& operator=(const MooncakeCluster&) = delete;

  // A process that gives 64 MiB to the store, until the cluster goes.
  void add_owner();
  void start();  // the master
  void kill();
  void pause();
  void resume();
  bool running() const { return master_ > 0; }

  // For a provider with a segment of so many bytes in its host (0 = it has none); its keys are nobody else's.
  engine::EngineConfig config(uint64_t segment_bytes = uint64_t{64} << 20) const;
  // The same, with an SSD behind it that is written every second; only in a cluster with `offload`.
  engine::EngineConfig config_with_ssd() const;
  // The plug-in over libmooncake_store instead, on the library that tests/engines/mooncake_library makes.
  engine::EngineConfig library_config(bool in_process, uint64_t segment_bytes = uint64_t{64} << 20) const;
  // What a configuration names as mooncake.python: a script that starts the wheel's in the namespace.
  std::string python() const;
  // `command`, to be run in the namespace.
  std::vector<std::string> inside(const std::vector<std::string>& command) const;
  const redis_test::TempDir& dir() const { return dir_; }

 private:
  engine::EngineConfig config_of(const MooncakeSection& section) const;

  const bool offload_;
  const int lease_ttl_s_;
  redis_test::TempDir dir_;
  pid_t namespace_ = 0;  // a process that keeps it
  pid_t master_ = 0;
  pid_t owner_ = 0;
};

}  // namespace ragfs::engine_test
