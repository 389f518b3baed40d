// Client: the object behind Python's RAGFSBindingClient. It does not depend on Python.
//
// Owns an Instance, and the adapters that give it the interface of upstream RAGFS: mounts, locks, reader and writer.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <atomic>
#include <memory>

#include "openviking/client/client_error.h"
#include "openviking/client/client_locks.h"
#include "openviking/client/client_mounts.h"
#include "openviking/client/client_reader.h"
#include "openviking/client/client_writer.h"
#include "openviking/client/options.h"
#include "ragfs/runtime/admin/admin.h"
#include "ragfs/runtime/admin/control_socket.h"
#include "ragfs/runtime/instance.h"

namespace ragfs::openviking {

class MetricsEndpoint;

class Client {
 public:
  // Starts the cache, the control socket and, if configured, the metrics endpoint. The client has no mounts yet; add
  // them through mounts().
  static ClientResult<std::unique_ptr<Client>> open(Options options);
  // Releases all lock sets and calls close().
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  ClientMounts& mounts() { return mounts_; }
  ClientLocks& locks() { return locks_; }
  ClientReader& reader() { return reader_; }
  ClientWriter& writer() { return writer_; }
  const Instance& instance() const { return *instance_; }
  const Options& options() const { return options_; }

  // Closes the control socket and the cache, and stops renewing locks in the background. File operations continue to
  // work. Idempotent.
  void close();

 private:
  Client(Options options, std::unique_ptr<Instance> instance);

  const Options options_;
  const std::unique_ptr<Instance> instance_;
  const Admin admin_;
  std::unique_ptr<ControlSocket> control_;  // may be nullptr
  ClientMounts mounts_;
  ClientLocks locks_;
  ClientReader reader_;
  ClientWriter writer_;
  std::shared_ptr<MetricsEndpoint> metrics_;  // may be nullptr
  std::atomic<bool> closed_{false};
};

}  // namespace ragfs::openviking
