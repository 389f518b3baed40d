#include "ragfs/cache/recovery/epoch_claims.h"

#include <algorithm>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/cache/recovery/run_id.h"
#include "ragfs/cache/recovery/warm_start.h"

namespace ragfs {
namespace {

void remember_run_id(std::deque<uint64_t>& history, uint64_t run_id) {
  constexpr size_t kMaxRunIds = 4096;
  history.push_back(run_id);
  if (history.size() > kMaxRunIds) history.pop_front();
}

}  // namespace

EpochClaims::EpochClaims(const RecoveryConfig& config, CacheProvider& provider, LastWriterFile& last_writer,
                         const Clock& clock)
    : provider_(provider),
      last_writer_(last_writer),
      clock_(clock),
      call_timeout_ms_(config.call_timeout_ms),
      encoded_namespace_(encode_key_part(config.name_space)),
      pointer_key_(epoch_pointer_key(encoded_namespace_)),
      writer_(describe_process()),
      started_at_ns_(clock.wall_ns()) {}

void EpochClaims::load_last_writer() {
  if (const Result<std::optional<uint64_t>> run_id = last_writer_.read()) previous_last_writer_ = run_id->value_or(0);
}

Result<std::optional<EpochPointer>> EpochClaims::read_pointer() const {
  const GetResult got = provider_.get(pointer_key_, call_deadline());
  if (!got) return std::unexpected(got.error());
  return got->has_value() ? decode_epoch_pointer((*got)->view()) : std::nullopt;
}

std::optional<CleanMarker> EpochClaims::find_marker(const EpochPointer& pointer, const std::string& incarnation) const {
  const GetResult got = provider_.get(clean_marker_key(encoded_namespace_, pointer.run_id), call_deadline());
  if (!got || !got->has_value()) return std::nullopt;
  std::optional<CleanMarker> marker = decode_clean_marker((*got)->view());
  if (!marker || !is_warm_start(pointer, *marker, {previous_last_writer_, incarnation, clock_.wall_ns()})) {
    return std::nullopt;
  }
  return marker;
}

void EpochClaims::erase_marker(uint64_t run_id) const {
  // A marker that stays behind is harmless, because the pointer no longer names its run.
  (void)provider_.erase(clean_marker_key(encoded_namespace_, run_id), call_deadline());
}

Result<bool> EpochClaims::write_marker(DomainState state, Deadline deadline) const {
  if (state.epoch != epoch_) return false;
  const std::optional<std::string> text = encode_clean_marker({run_id_, incarnation_, std::move(state)});
  if (!text) return false;
  RAGFS_PAUSE_POINT("close.before_marker");
  const Result<void> put = provider_.put(clean_marker_key(encoded_namespace_, run_id_), {*text, {}},
                                         {.preferred = true}, Deadline::earlier(deadline, call_deadline()));
  RAGFS_PAUSE_POINT("close.after_marker");
  if (!put) return std::unexpected(put.error());
  return true;
}

Result<void> EpochClaims::claim(uint64_t epoch, const std::string& incarnation) {
  const uint64_t run_id = random_run_id();
  remember_run_id(attempted_, run_id);
  run_id_ = 0;  // even a failed attempt may overwrite the previous claim
  if (last_writer_.configured()) {
    if (auto written = last_writer_.write(run_id, writer_); !written) return written;
  }
  RAGFS_PAUSE_POINT("recovery.before_pointer");
  const std::string text = encode_epoch_pointer({run_id, epoch, clock_.wall_ns(), writer_});
  // `preferred` asks the provider to evict the key last. A warm start needs both the pointer and the clean marker.
  Result<void> put = provider_.put(pointer_key_, {text, {}}, {.preferred = true}, call_deadline());
  RAGFS_PAUSE_POINT("recovery.after_pointer");
  if (!put) return put;
  // After a restart or failover, the provider may have lost the pointer although it acknowledged the put.
  if (provider_incarnation() != incarnation) {
    return fail(ErrorCode::unavailable, "the provider restarted or failed over while the epoch pointer was written");
  }
  remember_run_id(confirmed_, run_id);
  run_id_ = run_id;
  epoch_ = epoch;
  incarnation_ = incarnation;
  return {};
}

PointerState EpochClaims::classify(const std::optional<EpochPointer>& pointer) const {
  if (!pointer) return PointerState::lost;
  if (pointer->run_id == run_id_) return PointerState::current;
  if (is_foreign(*pointer)) return PointerState::foreign;
  const bool failed_attempt =
      std::ranges::count(attempted_, pointer->run_id) > 0 && std::ranges::count(confirmed_, pointer->run_id) == 0;
  return failed_attempt ? PointerState::lost : PointerState::rolled_back;
}

bool EpochClaims::is_foreign(const EpochPointer& pointer) const {
  if (!rule_enabled(Rule::kForeignPointer)) return false;
  if (confirmed_.empty()) return false;  // before the first claim, any pointer may be that of an earlier run
  const bool own = std::ranges::count(attempted_, pointer.run_id) > 0 && rule_enabled(Rule::kOwnPointer);
  if (own || pointer.run_id == predecessor_) return false;
  // A pointer written before this process started is not from a second writer: the provider was rolled back to it.
  return pointer.written_at_ns >= started_at_ns_;
}

}  // namespace ragfs
