// DirectChannel: calls an engine plugin in this process, on the caller's thread.
//
// This avoids the round trip to a host process but provides no isolation: a call lasts as long as the SDK blocks, and a
// crash in the SDK ends this process. The cache limits concurrent calls (sdk_concurrency). A background thread opens
// the plugin and retries while the engine is unreachable.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <thread>

#include "plugins/host/plugin.h"
#include "ragfs/base/sync.h"
#include "ragfs/providers/plugin/channel.h"

namespace ragfs::engine {

class DirectChannel final : public Channel {
 public:
  // `config` must be valid.
  explicit DirectChannel(EngineConfig config);
  ~DirectChannel() override;

  Result<std::string> call(Op op, std::span<ChannelItem> items, Deadline deadline) override;
  Result<void> health(Deadline deadline) override;
  std::vector<std::string> warnings(Deadline deadline) override;
  Result<void> wait_for_start(Deadline deadline) override;
  Abilities abilities() const override;
  std::string engine_version() const override;
  void append_metrics(std::vector<ProviderMetric>& out) const override;
  // Also waits for running calls.
  Result<void> close(Deadline deadline) override;

 private:
  // Counts a running call, so that close() can wait for it.
  class CallGuard;
  struct Shared;  // state shared with the opening thread, which outlives this object if the SDK hangs
  static void open_with_retries(const std::shared_ptr<Shared>& shared);

  const std::shared_ptr<Shared> shared_;
};

}  // namespace ragfs::engine
