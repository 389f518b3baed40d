// HostChannel: calls an engine in a separate host process, and restarts that process when it exits.
//
// A supervisor thread starts a host (HostSession), pings it, kills it if a request is pending for too long, and starts
// the next one with exponential backoff. While there is no host, calls fail immediately.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <thread>

#include "ragfs/base/sync.h"
#include "ragfs/providers/plugin/channel.h"
#include "ragfs/providers/plugin/host_session.h"

namespace ragfs::engine {

class HostChannel final : public Channel {
 public:
  // `config` must be valid. `incarnation` and `stats` must outlive the channel.
  HostChannel(EngineConfig config, EngineIncarnation& incarnation, EngineStats& stats);
  ~HostChannel() override;

  Result<std::string> call(Op op, std::span<ChannelItem> items, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  std::vector<std::string> warnings(Deadline deadline) override;
  Result<void> wait_for_start(Deadline deadline) override;
  Abilities abilities() const override;
  std::string engine_version() const override;
  void append_metrics(std::vector<ProviderMetric>& out) const override;
  Result<void> close(Deadline deadline) override;

 private:
  Result<std::shared_ptr<HostSession>> session() const;
  // Returns the message of the reply.
  Result<std::string> call_without_items(Op op, Deadline deadline);
  void supervise();
  // Starts one host and monitors it until it exits or the channel closes. Returns false if it did not start.
  bool run_host();
  void monitor(HostSession& session);
  // Errors: config if the engine lacks an ability that has already been reported to the cache.
  Result<void> check_abilities(const HostSession& session);
  void log(std::string_view line) const;

  const EngineConfig config_;
  EngineIncarnation& incarnation_;
  EngineStats& stats_;

  mutable Mutex mutex_;
  CondVar changed_;
  std::shared_ptr<HostSession> session_ RAGFS_GUARDED_BY(mutex_);
  std::optional<Abilities> abilities_ RAGFS_GUARDED_BY(mutex_);
  std::string engine_version_ RAGFS_GUARDED_BY(mutex_);
  std::optional<Error> last_failure_ RAGFS_GUARDED_BY(mutex_);
  bool first_start_done_ RAGFS_GUARDED_BY(mutex_) = false;  // whether it succeeded or failed
  bool closing_ RAGFS_GUARDED_BY(mutex_) = false;
  std::thread supervisor_;
};

}  // namespace ragfs::engine
