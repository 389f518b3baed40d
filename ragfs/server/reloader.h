// Reloader: applies a newly loaded configuration to a running server, completely or not at all, and logs the outcome.
//
// docs/operations/server.md describes what can be reloaded.
// Thread-safety: not synchronized.
#pragma once

#include <string>

#include "ragfs/config.h"
#include "ragfs/config/reload.h"
#include "ragfs/error.h"
#include "ragfs/runtime/instance.h"
#include "ragfs/runtime/setup/secret_files.h"
#include "ragfs/server/http_server.h"

namespace ragfs::server {

class Reloader {
 public:
  // `running` is the configuration with which both were started. They must outlive the reloader.
  Reloader(Instance& instance, HttpServer& server, Config running);

  // `loaded` is the result of loading the configuration again. The logs are reopened even if it is rejected.
  void reload(const Result<Config>& loaded);
  // The settings in effect.
  const Config& config() const { return running_; }

 private:
  Result<void> apply(const Config& next);
  void reopen_logs();
  void report(const ConfigChanges& changes, const Config& loaded) const;

  Instance& instance_;
  HttpServer& server_;
  Config running_;
  const SecretFiles secret_files_;
};

}  // namespace ragfs::server
