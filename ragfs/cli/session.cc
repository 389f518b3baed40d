#include "ragfs/cli/session.h"

#include <cmath>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/config/loader.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs::cli {
namespace {
constexpr int64_t kSessionCloseTimeoutMs = 5'000;
}  // namespace

Session::~Session() {
  if (instance_ == nullptr) return;
  if (!is_long_running_) {
    Progress progress(console_, "updating the backup:", /*total=*/0);
    Mirror::close(instance_->mirrors(), [&](uint64_t files) { progress.advance(files, /*bytes=*/0); });
  }
  const auto closed = instance_->close(Deadline::in_ms(kSessionCloseTimeoutMs));
  if (!closed) console_.warn("close", closed.error().text());
}

std::string Session::source() const {
  return options_.root.empty() ? config_file_of(options_) : describe_root(options_.root);
}

std::string Session::server_url() const {
  const bool has_tree = in_shell_ || !options_.root.empty() || !options_.config_file.empty();
  const char* from_environment = std::getenv("RAGFS_SERVER");
  return options_.server.empty() && !has_tree && from_environment != nullptr ? from_environment : options_.server;
}

std::string Session::command_prefix() const {
  return program_ + (options_.root.empty() ? " --config " : " --root ") + quote_for_shell(source());
}

Result<Config> Session::load(MountsNeeded mounts) const {
  RAGFS_ASSIGN_OR_RETURN(Config config, load_without_overrides(mounts));
  RAGFS_RETURN_IF_ERROR(apply_tree_choice(options_, config));
  if (!options_.log_format.empty()) config.log.format = options_.log_format;
  return config;
}

Result<Config> Session::load_without_overrides(MountsNeeded mounts) const {
  std::error_code ignored;
  const bool is_piped = options_.root.empty() && std::filesystem::is_fifo(config_file_of(options_), ignored);
  if (!piped_config_ && is_piped) piped_config_ = load_tree_config(options_, mounts);
  return piped_config_ && options_.root.empty() ? *piped_config_ : load_tree_config(options_, mounts);
}

Result<Instance*> Session::instance(const std::function<void(Config&)>& prepare) {
  if (instance_ != nullptr) return instance_.get();
  RAGFS_ASSIGN_OR_RETURN(auto config, load());
  config.is_long_running = in_shell_ || is_long_running_;
  // A single command would exit before it could use a prefetch.
  if (!config.is_long_running && !config.cache.prefetch.enabled) config.cache.prefetch.enabled = false;
  config.cache.waits_for_engine = waits_for_engine_;
  if (options_.timeout_s > 0 && !is_long_running_) config.pathlock.lock_timeout_secs = options_.timeout_s;
  if (prepare) prepare(config);
  RAGFS_ASSIGN_OR_RETURN(instance_, open_tree(options_, config, mirror_start_));
  return instance_.get();
}

Result<const Admin*> Session::admin() {
  RAGFS_ASSIGN_OR_RETURN(Instance * opened, instance());
  if (admin_ == nullptr) admin_ = std::make_unique<Admin>(*opened);
  return admin_.get();
}

void Session::report_config_warnings(std::string_view command) {
  if (std::exchange(warnings_reported_, true)) return;
  for (const std::string& warning : instance_->config().warnings) console_.warn(command, warning);
}

Context Session::context() const {
  Context context;
  if (options_.timeout_s > 0) context.deadline = Deadline::in_ms(std::llround(options_.timeout_s * 1000));
  context.bypass.cache = options_.bypass_cache;
  context.cancellation = &stop_flag();
  return context;
}

}  // namespace ragfs::cli
