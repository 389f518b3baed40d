#include "ragfs/providers/plugin/direct_channel.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/backoff.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/thread.h"

namespace ragfs::engine {
namespace {}  // namespace

struct DirectChannel::Shared {
  explicit Shared(EngineConfig from) : config(std::move(from)) {}
  // Closes an engine that finished opening after close() had timed out.
  ~Shared() {
    if (plugin != nullptr && active_calls == 0) (void)plugin->close(Deadline::in_ms(0));
  }
  const EngineConfig config;
  Mutex mutex;
  CondVar changed;
  std::unique_ptr<Plugin> plugin RAGFS_GUARDED_BY(mutex);
  std::optional<Error> last_failure RAGFS_GUARDED_BY(mutex);
  uint64_t starts RAGFS_GUARDED_BY(mutex) = 0;    // finished attempts to open the plugin
  uint64_t failures RAGFS_GUARDED_BY(mutex) = 0;  // those that failed
  uint32_t active_calls RAGFS_GUARDED_BY(mutex) = 0;
  bool closing RAGFS_GUARDED_BY(mutex) = false;
  bool opening RAGFS_GUARDED_BY(mutex) = true;  // open_with_retries() is still running
};

class DirectChannel::CallGuard {
 public:
  explicit CallGuard(Shared& shared) : shared_(shared) {
    const MutexLock lock(shared_.mutex);
    if (shared_.closing) {
      error_ = "the provider is closed";
    } else if (shared_.plugin == nullptr) {
      error_ = shared_.last_failure ? shared_.last_failure->message : "still connecting to the engine";
    } else {
      plugin_ = shared_.plugin.get();
      ++shared_.active_calls;
    }
  }
  ~CallGuard() {
    if (plugin_ == nullptr) return;
    const MutexLock lock(shared_.mutex);
    if (--shared_.active_calls == 0 && shared_.closing) shared_.changed.notify_all();
  }
  CallGuard(const CallGuard&) = delete;
  CallGuard& operator=(const CallGuard&) = delete;
  // nullptr if the engine is unavailable; error() then gives the reason.
  Plugin* plugin() const { return plugin_; }
  const std::string& error() const { return error_; }

 private:
  Shared& shared_;
  Plugin* plugin_ = nullptr;
  std::string error_;
};

DirectChannel::DirectChannel(EngineConfig config) : shared_(std::make_shared<Shared>(std::move(config))) {
  Thread("ragfs-engine", [shared = shared_] { open_with_retries(shared); }).detach();
}

DirectChannel::~DirectChannel() { (void)close(Deadline::in_ms(0)); }

void DirectChannel::open_with_retries(const std::shared_ptr<Shared>& shared) {
  Backoff backoff(shared->config.first_pause_ms, shared->config.max_pause_ms);
  while (true) {
    auto opened = Plugin::open(shared->config.plugin, shared->config.current_options());
    const MutexLock lock(shared->mutex);
    ++shared->starts;
    if (opened) {
      shared->plugin = std::move(*opened);
      shared->last_failure.reset();
    } else {
      ++shared->failures;
      shared->last_failure = opened.error();
    }
    const bool done = opened || opened.error().code == ErrorCode::config;
    shared->changed.notify_all();
    const Deadline until = Deadline::in_ns(backoff.next_ns());
    while (!done && !shared->closing && shared->changed.wait_until(shared->mutex, until)) {
    }
    if (done || shared->closing) {
      shared->opening = false;
      shared->changed.notify_all();
      return;
    }
  }
}

Result<std::string> DirectChannel::call(Op op, std::span<ChannelItem> items, Deadline deadline) {
  const CallGuard guard(*shared_);
  if (guard.plugin() == nullptr) return fail(ErrorCode::unavailable, guard.error());
  std::vector<ragfs_engine_v1_item> calls(items.size());
  std::vector<ByteBuffer> buffers;
  std::vector<std::string> joined(op == Op::get ? 0 : items.size());
  buffers.reserve(items.size());
  for (size_t i = 0; i < items.size(); ++i) {
    ragfs_engine_v1_item& call = calls[i];
    call.key = items[i].key.data();
    call.key_size = static_cast<uint32_t>(items[i].key.size());
    call.ttl_ms = items[i].ttl_ms;
    call.flags = items[i].preferred ? RAGFS_ENGINE_PREFERRED : 0;
    if (op == Op::get) {
      buffers.emplace_back(items[i].capacity);
      call.data = buffers.back().data();
      call.capacity = items[i].capacity;
    } else if (op != Op::erase) {
      for (const std::string_view part : items[i].parts) joined[i].append(part);
      call.data = joined[i].data();
      call.size = joined[i].size();
    }
  }
  guard.plugin()->call(op, calls, deadline);
  for (size_t i = 0; i < items.size(); ++i) {
    items[i].status = calls[i].status;
    items[i].engine_code = calls[i].engine_code;
    items[i].size = calls[i].size;
    if (op != Op::get || calls[i].status != RAGFS_ENGINE_OK) continue;
    const bool mostly_used = calls[i].size * 2 > calls[i].capacity;  // otherwise copy, to free the large buffer
    items[i].value =
        mostly_used ? std::move(buffers[i]).take(calls[i].size) : Bytes::copy({buffers[i].data(), calls[i].size});
  }
  // Each item has its own status. The result is only the text for those that failed (Channel::call()).
  return guard.plugin()->last_error();
}

Result<void> DirectChannel::health(Deadline deadline) {
  const CallGuard guard(*shared_);
  if (guard.plugin() == nullptr) return fail(ErrorCode::unavailable, guard.error());
  const int32_t status = guard.plugin()->health(deadline);
  if (status == RAGFS_ENGINE_OK) return {};
  return fail(status == RAGFS_ENGINE_TIMEOUT ? ErrorCode::timeout : ErrorCode::unavailable,
              guard.plugin()->last_error());
}

std::vector<std::string> DirectChannel::warnings(Deadline) {
  const CallGuard guard(*shared_);
  if (guard.plugin() == nullptr) return {};
  return guard.plugin()->warnings();
}

Result<void> DirectChannel::wait_for_start(Deadline deadline) {
  {
    const MutexLock lock(shared_->mutex);
    while (shared_->starts == 0 && shared_->changed.wait_until(shared_->mutex, deadline)) {
    }
    if (shared_->last_failure && shared_->last_failure->code == ErrorCode::config) {
      return std::unexpected(*shared_->last_failure);
    }
  }
  return {};
}

Abilities DirectChannel::abilities() const {
  const MutexLock lock(shared_->mutex);
  if (shared_->plugin == nullptr) return shared_->config.assumed;
  const ragfs_engine_v1_abilities& reported = shared_->plugin->abilities();
  return {.native_ttl = reported.native_ttl != 0,
          .whole_values = reported.whole_values != 0,
          .outlives_process = reported.outlives_process != 0,
          .atomic_put = reported.atomic_put,
          .max_batch_keys = std::clamp(reported.max_batch_keys, 1U, kMaxItems),
          .max_value_bytes = reported.max_value_bytes};
}

std::string DirectChannel::engine_version() const {
  const MutexLock lock(shared_->mutex);
  if (shared_->plugin == nullptr) return "";
  return fmt::format("{} {}", shared_->plugin->table().name, shared_->plugin->table().engine);
}

void DirectChannel::append_metrics(std::vector<ProviderMetric>& out) const {
  const MutexLock lock(shared_->mutex);
  // There is no host process here. `host_up` has the same name as in HostChannel and means that the plugin is open.
  out.push_back({"host_up", shared_->plugin != nullptr ? 1.0 : 0.0});
  out.push_back({"open_failures_total", static_cast<double>(shared_->failures)});
  out.push_back({"active_calls", static_cast<double>(shared_->active_calls)});
}

Result<void> DirectChannel::close(Deadline deadline) {
  std::unique_ptr<Plugin> plugin;
  {
    const MutexLock lock(shared_->mutex);
    shared_->closing = true;
    shared_->changed.notify_all();
    while (shared_->opening || shared_->active_calls > 0) {
      if (!shared_->changed.wait_until(shared_->mutex, deadline) && (shared_->opening || shared_->active_calls > 0)) {
        return fail(ErrorCode::timeout, "a call to the engine client is still running; the client was abandoned");
      }
    }
    plugin = std::move(shared_->plugin);
  }
  if (plugin == nullptr) return {};
  return plugin->close(deadline);
}

}  // namespace ragfs::engine
