#include "tools/stress/simulated_provider.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/result_macros.h"

namespace ragfs::stress {
namespace {

constexpr size_t kMaxSnapshots = 32;

Result<void> failure(Effect effect) {
  return effect == Effect::fail ? fail(ErrorCode::unavailable, "injected failure")
                                : fail(ErrorCode::timeout, "injected timeout");
}

}  // namespace

Result<void> SimulatedProvider::reachable() const {
  if (client_dead_) return fail(ErrorCode::unavailable, "the client process was killed");
  return down_ ? fail(ErrorCode::unavailable, "injected outage") : Result<void>{};
}

void SimulatedProvider::save_snapshot() {
  snapshots_.push_back(entries_.snapshot());
  if (snapshots_.size() > kMaxSnapshots) snapshots_.pop_front();
}

const ScriptedProvider::State& SimulatedProvider::state_before(uint64_t writes) const {
  return snapshots_[snapshots_.size() - std::clamp<uint64_t>(writes, 1, snapshots_.size())];
}

void SimulatedProvider::apply_delayed() {
  for (const auto& write : std::exchange(delayed_, {})) {
    save_snapshot();
    (void)write();
  }
}

void SimulatedProvider::fail_over(uint64_t writes, bool files_only) {
  if (snapshots_.empty()) return;
  ScriptedProvider::State state = state_before(writes);
  if (files_only) {
    const auto is_file = [](const auto& entry) { return entry.first.starts_with("file:"); };
    ScriptedProvider::State current = entries_.snapshot();
    std::erase_if(current, is_file);
    std::erase_if(state, [&](const auto& entry) { return !is_file(entry); });
    state.merge(current);
  }
  entries_.restore(std::move(state));
}

void SimulatedProvider::resurrect(uint64_t writes) {
  if (snapshots_.empty()) return;
  ScriptedProvider::State state = state_before(writes);
  ScriptedProvider::State current = entries_.snapshot();
  state.merge(current);
  entries_.restore(std::move(state));
}

GetResult SimulatedProvider::get(const CacheKey& key, Deadline deadline) {
  const std::optional<Effect> effect = plan_(kGetPoint);
  RAGFS_RETURN_IF_ERROR(reachable());
  if (effect) return std::unexpected(failure(*effect).error());
  GetResult result = entries_.get(key, deadline);
  if (!capabilities_.zero_copy && result && *result) return Bytes::copy((*result)->view());
  return result;
}

Result<void> SimulatedProvider::write(std::string_view point, std::function<Result<void>()> write) {
  const bool was_alive = reachable().has_value();
  const std::optional<Effect> effect = plan_(point);
  if (auto status = reachable(); !status) {
    // A request that was sent before the kill or outage may still take effect.
    if (was_alive && effect == Effect::delay) delayed_.push_back(std::move(write));
    return status;
  }
  if (effect == Effect::fail || effect == Effect::lose_request) return failure(*effect);
  if (effect == Effect::delay) {
    delayed_.push_back(std::move(write));
    return failure(*effect);
  }
  save_snapshot();
  Result<void> result = write();
  (void)plan_(kWrittenPoint);
  return effect ? failure(*effect) : std::move(result);
}

Result<void> SimulatedProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                    Deadline /*deadline*/) {
  const std::string bytes = std::string(value.header) + std::string(value.payload);
  return write(kPutPoint,
               [this, key, bytes, options] { return entries_.put(key, {bytes, {}}, options, Deadline::never()); });
}

Result<void> SimulatedProvider::erase(const CacheKey& key, Deadline /*deadline*/) {
  return write(kErasePoint, [this, key] { return entries_.erase(key, Deadline::never()); });
}

Result<uint64_t> SimulatedProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                                             Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(reachable());
  save_snapshot();
  return entries_.erase_if(predicate, deadline);
}

}  // namespace ragfs::stress
