#include "tools/stress/simulated_provider.h"

#include <algorithm>
#include <utility>

namespace ragfs::stress {
namespace {

constexpr size_t kRememberedWrites = 32;

Result<void> failure(Happens what) {
  return what == Happens::fails ? fail(ErrorCode::unavailable, "planned: refused")
                                : fail(ErrorCode::timeout, "planned");
}

}  // namespace

Result<void> PlannedProvider::reachable() const {
  if (cut_off_) return fail(ErrorCode::unavailable, "the process is dead");
  return down_ ? fail(ErrorCode::unavailable, "planned: down") : Result<void>{};
}

void PlannedProvider::remember() {
  before_.push_back(objects_.snapshot());
  if (before_.size() > kRememberedWrites) before_.pop_front();
}

const ScriptedProvider::State& PlannedProvider::state_before(uint64_t writes) const {
  return before_[before_.size() - std::clamp<uint64_t>(writes, 1, before_.size())];
}

void PlannedProvider::land_all() {
  for (const auto& write : std::exchange(late_, {})) {
    remember();
    (void)write();
  }
}

void PlannedProvider::fail_over(uint64_t writes, bool files_alone) {
  if (before_.empty()) return;
  ScriptedProvider::State state = state_before(writes);
  if (files_alone) {
    const auto is_file = [](const auto& object) { return object.first.starts_with("file:"); };
    ScriptedProvider::State now = objects_.snapshot();
    std::erase_if(now, is_file);
    std::erase_if(state, [&](const auto& object) { return !is_file(object); });
    state.merge(now);
  }
  objects_.restore(std::move(state));
  objects_.new_incarnation();
}

void PlannedProvider::bring_back(uint64_t writes) {
  if (before_.empty()) return;
  ScriptedProvider::State state = state_before(writes);
  ScriptedProvider::State now = objects_.snapshot();
  state.merge(now);
  objects_.restore(std::move(state));
}

GetResult PlannedProvider::get(const CacheKey& key, Deadline deadline) {
  const std::optional<Happens> happens = plan_(kGetPoint);
  if (auto up = reachable(); !up) return std::unexpected(std::move(up.error()));
  if (happens) return std::unexpected(failure(*happens).error());
  GetResult got = objects_.get(key, deadline);
  if (!capabilities_.zero_copy && got && *got) return Bytes::copy((*got)->view());
  return got;
}

Result<void> PlannedProvider::write(std::string_view point, std::function<Result<void>()> write) {
  const bool was_alive = reachable().has_value();
  const std::optional<Happens> happens = plan_(point);
  if (auto up = reachable(); !up) {
    // Sent while the process ran: it may be under way.
    if (was_alive && happens == Happens::lands_late) late_.push_back(std::move(write));
    return up;
  }
  if (happens == Happens::fails || happens == Happens::is_lost) return failure(*happens);
  if (happens == Happens::lands_late) {
    late_.push_back(std::move(write));
    return failure(*happens);
  }
  remember();
  Result<void> done = write();
  (void)plan_(kWrittenPoint);
  return happens ? failure(*happens) : std::move(done);
}

Result<void> PlannedProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                  Deadline /*deadline*/) {
  const std::string bytes = std::string(value.header) + std::string(value.payload);
  return write(kPutPoint,
               [this, key, bytes, options] { return objects_.put(key, {bytes, {}}, options, Deadline::never()); });
}

Result<void> PlannedProvider::erase(const CacheKey& key, Deadline /*deadline*/) {
  return write(kErasePoint, [this, key] { return objects_.erase(key, Deadline::never()); });
}

Result<uint64_t> PlannedProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& covered,
                                           Deadline deadline) {
  if (auto up = reachable(); !up) return std::unexpected(std::move(up.error()));
  remember();
  return objects_.erase_if(covered, deadline);
}

}  // namespace ragfs::stress
