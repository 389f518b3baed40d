// ControlSocket: serves the operations of an Admin on a Unix socket, to the user of this process and to root.
//
// It registers the process, so that the command line finds it (process_registry.h). If the files are deleted, for
// example at logout or by a cleaner of /tmp, it registers again within a few seconds. control_wire.h has the protocol.
// Each request runs on its own thread, and is cancelled when its client disconnects.
// In a child of fork(), the object does nothing: it neither serves nor removes the parent's socket.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <string>

#include "ragfs/base/fork_guard.h"
#include "ragfs/error.h"

namespace ragfs {

class Admin;

class ControlSocket {
 public:
  // `admin` must outlive the result. `program` names this process in the output of commands.
  // Errors: io if no directory is usable or the thread cannot start. The message is meant for a warning, because the
  // process can work without the socket.
  static Result<std::unique_ptr<ControlSocket>> open(const Admin& admin, std::string program);
  // Calls stop().
  ~ControlSocket();
  ControlSocket(const ControlSocket&) = delete;
  ControlSocket& operator=(const ControlSocket&) = delete;

  // Registers the current mounts. Call it after each mount and unmount.
  void update_mounts();
  // Removes the socket, cancels the requests in progress and waits for them. Only the first call has an effect.
  void stop();

 private:
  class Server;
  explicit ControlSocket(std::unique_ptr<Server> server);

  std::unique_ptr<Server> server_;  // nullptr in a child of fork()
  const ForkGuard fork_guard_;
};

}  // namespace ragfs
