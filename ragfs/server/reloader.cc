#include "ragfs/server/reloader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "ragfs/base/log.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::server {

Reloader::Reloader(Instance& instance, HttpServer& server, Config running)
    : instance_(instance), server_(server), running_(std::move(running)), secret_files_(running_) {}

void Reloader::reload(const Result<Config>& loaded) {
  std::string reason;
  if (loaded) {
    ConfigChanges changes = merge_reloadable(running_, *loaded);
    const Result<void> applied = apply(changes.next);
    if (applied) {
      report(changes, *loaded);
      running_ = std::move(changes.next);
      return;
    }
    reason = applied.error().message;
  } else {
    reason = loaded.error().message;
  }
  reopen_logs();
  std::ranges::replace(reason, '\n', ' ');  // the loader reports one problem per line
  instance_.log()->write(LogLevel::error,
                         fmt::format("action=reload_failed - {}. All previous settings, tokens and certificates stay "
                                     "in use. Correct the file and send SIGHUP again.",
                                     reason));
}

Result<void> Reloader::apply(const Config& next) {
  RAGFS_RETURN_IF_ERROR(next.validate());
  RAGFS_RETURN_IF_ERROR(secret_files_.check());
  // The ring also follows its file without a reload, so this need not be undone if a later step fails.
  if (const KeyRing* keys = instance_.keys()) {
    RAGFS_RETURN_IF_ERROR(keys->reload());
  }
  RAGFS_ASSIGN_OR_RETURN(const auto log, open_log(next));
  RAGFS_RETURN_IF_ERROR(server_.reload(next.server, next.log.format));
  instance_.log()->adopt(*log);
  return {};
}

void Reloader::reopen_logs() {
  for (const Result<void>& reopened : {instance_.log()->reopen(), server_.reopen_access_log()}) {
    if (reopened) continue;
    instance_.log()->write(LogLevel::error, fmt::format("action=log_reopen_failed - {}; writing to the old file",
                                                        reopened.error().text()));
  }
}

void Reloader::report(const ConfigChanges& changes, const Config& loaded) const {
  Log& log = *instance_.log();
  for (const std::string& warning : loaded.warnings) log.write(LogLevel::warn, warning);
  std::vector<std::string> keys = changes.need_restart;
  for (std::string& key : secret_files_.need_restart()) keys.push_back(std::move(key));
  if (!keys.empty()) {
    log.write(LogLevel::warn,
              fmt::format("action=restart_needed keys={} - the previous values stay in use until a restart",
                          fmt::join(keys, ",")));
  }
  const std::string changed = fmt::format("{}", fmt::join(changes.reloaded, ","));
  log.write(LogLevel::info, "action=reloaded changed=" + (changed.empty() ? std::string("none") : changed));
}

}  // namespace ragfs::server
