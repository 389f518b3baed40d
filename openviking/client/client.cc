#include "openviking/client/client.h"

#include <string>
#include <utility>

#include "openviking/client/client_metrics.h"
#include "openviking/client/module_log.h"
#include "ragfs/base/features.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/slack.h"
#include "ragfs/locks/borrowed_lock_status.h"
#include "ragfs/runtime/caching/upstream_cache.h"

namespace ragfs::openviking {

Client::Client(Options options, std::unique_ptr<Instance> instance)
    : options_(std::move(options)),
      instance_(std::move(instance)),
      admin_(*instance_),
      mounts_(*instance_, options_,
              [this] {
                if (control_ != nullptr) control_->update_mounts();
              }),
      locks_(*instance_),
      reader_(*instance_, options_.is_openviking),
      writer_(instance_->table(), instance_->locks(), locks_) {}

Client::~Client() {
  metrics_.reset();
  instance_->locks().shut_down();  // before the cache closes, because lock files may be removed through it
  close();
}

ClientResult<std::unique_ptr<Client>> Client::open(Options options) {
  if (options.log) {
    RAGFS_RETURN_IF_ERROR(configure_log(*options.log));
  }
  for (const std::string& warning : options.warnings) warn(warning);
  if (options.has_redis() && !feature::kRedis.built) return provider_init_error(feature::kRedis.missing_message());
  // The mounts and locks in the RAGFS_CONFIG file apply only to the ragfs command.
  Config config = options.config;
  config.mounts.clear();
  config.pathlock = options.pathlock;
  if (options.borrows_locks) {
    config.pathlock.provider = "memory";
    // Two mutations under one borrowed lock set do not conflict, so the second one waits for the first.
    config.pathlock.lock_timeout_secs = config.pathlock.lock_expire_secs;
  }
  auto instance = Instance::create(std::move(config), options.keys, options.has_redis() ? &*options.runtime : nullptr,
                                   module_log());
  if (!instance) return provider_init_error(instance.error().text());
  (*instance)->locks().wait_for_orphans();
  (*instance)->locks().follow(LockProtocol(options.lock_rules, (*instance)->config().pathlock.provider));
  if (options.borrows_locks) {
    (*instance)->locks().set_borrowed(std::make_shared<BorrowedLockStatus>(options.pathlock.provider));
  }
  if (options.runtime && options.runtime->enabled) {
    Result<void> opened = (*instance)->open_upstream_cache(*options.runtime);
    if (opened) opened = (*instance)->upstream_cache()->invalidate();  // the previous run may have failed to
    if (!opened && opened.error().code == ErrorCode::config) {
      return provider_init_error("cache provider unavailable: " + opened.error().message);
    }
  }
  std::unique_ptr<Client> client(new Client(std::move(options), *std::move(instance)));
  RAGFS_ASSIGN_OR_RETURN(auto metrics, serve_metrics(*client->instance_));
  client->metrics_ = std::move(metrics);
  if (auto control = ControlSocket::open(client->admin_, "Python module")) {
    client->control_ = *std::move(control);
  } else {
    warn(control.error().message);
  }
  return client;
}

void Client::close() {
  constexpr int64_t kTimeoutMs = 2'000;
  instance_->locks().stop_renewal();
  if (closed_.exchange(true)) return;
  if (const auto& borrowed = instance_->locks().borrowed()) borrowed->close();
  if (control_ != nullptr) control_->stop();
  mounts_.stop_caching();  // for later mounts
  (void)instance_->close(Deadline::in_ms(with_slack(kTimeoutMs)));
}

}  // namespace ragfs::openviking
