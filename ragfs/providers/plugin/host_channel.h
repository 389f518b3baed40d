// HostChannel: calls an engine in a separate host process, and restarts that process when it exits.
//
// A supervisor thread starts a host (HostSession), pings it, kills it if a request is pending for too long, and starts
// the next one with exponential backoff. While there is no host, calls fail immediately.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>

#include "ragfs/base/sync.h"
#include "ragfs/base/thread.h"
#include "ragfs/providers/plugin/channel.h"
#include "ragfs/providers/plugin/host_session.h"

namespace ragfs::engine {

class HostChannel final : public Channel {
 public:
  // Returns options in addition to EngineConfig::options. Called before each host starts, when no host is running.
  using StartOptions = std::function<std::vector<std::string>()>;

  // `config` must be valid. `stats` must outlive the channel.
  HostChannel(EngineConfig config, EngineStats& stats, StartOptions start_options = {});
  ~HostChannel() override;

  Result<std::string> call(Op op, std::span<ChannelItem> items, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  std::vector<std::string> warnings(Deadline deadline) override;
  Result<void> wait_for_start(Deadline deadline) override;
  Abilities abilities() const override;
  std::string engine_version() const override;
  void append_metrics(std::vector<ProviderMetric>& out) const override;
  Result<void> close(Deadline deadline) override;

  // Returns the message of the reply. Errors: unavailable, timeout, full.
  Result<std::string> call_without_items(Op op, Deadline deadline);
  // Lets the host exit, and waits until a new one has connected. Errors: those of its start; timeout (the restart
  // continues).
  Result<void> restart(Deadline deadline);

 private:
  Result<std::shared_ptr<HostSession>> session() const;
  void supervise();
  // Starts one host and monitors it until it exits or the channel closes. Returns false if it did not start.
  bool run_host();
  // `options` are the EngineConfig::current_options() with which the host was started.
  void monitor(HostSession& session, const std::vector<std::string>& options);
  // The cache reads the engine's features and limits (Abilities) only once, so a later host must still provide them.
  // Errors: config if it does not.
  Result<void> check_abilities(const HostSession& session);
  void log(std::string_view line) const;

  const EngineConfig config_;
  EngineStats& stats_;
  const StartOptions start_options_;

  mutable Mutex mutex_;
  CondVar changed_;
  std::shared_ptr<HostSession> session_ RAGFS_GUARDED_BY(mutex_);
  std::optional<Abilities> abilities_ RAGFS_GUARDED_BY(mutex_);
  std::string engine_version_ RAGFS_GUARDED_BY(mutex_);
  std::optional<Error> last_failure_ RAGFS_GUARDED_BY(mutex_);
  // Numbers of attempts to start a host. restart() uses them to wait for an attempt that began after its call.
  uint64_t starts_begun_ RAGFS_GUARDED_BY(mutex_) = 0;
  uint64_t starts_done_ RAGFS_GUARDED_BY(mutex_) = 0;  // whether they succeeded or failed
  bool restart_requested_ RAGFS_GUARDED_BY(mutex_) = false;
  bool closing_ RAGFS_GUARDED_BY(mutex_) = false;
  Thread supervisor_;
};

}  // namespace ragfs::engine
