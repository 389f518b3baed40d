// HttpServer: accepts connections, serves the HTTP API for an Instance, and shuts down gracefully.
//
// Signal handling is left to the caller.
// Thread-safety: call reload() and stop() from one thread; url() may be called from any thread.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/tree/index_guard.h"

namespace ragfs::server {

class HttpServer {
 public:
  // `instance` must outlive the server. `version` is the program version that the status routes report.
  // Errors: already_exists if the address is in use; config if it cannot be bound, if it is not a loopback address and
  // tokens or TLS are missing, or if a configured file cannot be read.
  static Result<std::unique_ptr<HttpServer>> start(Instance& instance, const ServerConfig& config, std::string version,
                                                   IndexRisk accepted_risk = IndexRisk::none);
  // Runs every step of start() that can fail, but accepts no connection. Errors: those of start().
  static Result<void> check(Instance& instance, const ServerConfig& config);
  // Loads the tokens, the certificate and its key, as start() and reload() do. Errors: config.
  static Result<void> check_credentials(const ServerConfig& config);
  // Calls stop() with no time to wait.
  ~HttpServer();
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;

  // Returns the listening address, such as "http://127.0.0.1:8080".
  std::string url() const;

  // Reads the tokens and the certificate, opens the access log, and applies the reloadable settings of `config`. It
  // must not turn tokens or TLS on or off. Requests in progress continue, unless their token is revoked; its handles
  // are then closed too. Errors: config, or those of open(2); nothing has changed then.
  Result<void> reload(const ServerConfig& config, std::string_view log_format);
  // Errors: those of open(2); the old file then stays in use.
  Result<void> reopen_access_log();

  // Rejects new requests with 503, waits for those in progress, and closes all connections. Returns false if requests
  // remained at the deadline. Those are cancelled, but a call that is blocked in a backend delays the return.
  bool stop(Deadline deadline);

 private:
  struct Impl;
  explicit HttpServer(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace ragfs::server
