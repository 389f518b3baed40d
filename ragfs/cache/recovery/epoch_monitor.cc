#include "ragfs/cache/recovery/epoch_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <random>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/coherence_domain.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/recovery/run_id.h"

namespace ragfs {

std::string_view stage_name(RecoveryStage stage) {
  switch (stage) {
    case RecoveryStage::bypassed: return "bypassed";
    case RecoveryStage::active: return "active";
    case RecoveryStage::superseded: return "superseded";
    case RecoveryStage::closed: return "closed";
  }
  return "closed";
}

std::optional<ClaimedEpoch> EpochMonitor::claim_at_start() {
  claims_.load_last_writer();
  std::optional<CleanMarker> marker;
  std::optional<std::string> incarnation_at_read;  // set once the pointer has been read
  for (int attempt = 0; attempt < config_.attempts_at_start; ++attempt) {
    if (!incarnation_at_read) {
      const Result<std::optional<EpochPointer>> read = read_pointer();
      if (!read) continue;
      const std::optional<EpochPointer>& pointer = *read;
      claims_.set_predecessor(pointer ? pointer->run_id : 0);  // that run does not count as a second writer
      incarnation_at_read = claims_.provider_incarnation();    // before the read there may have been no connection
      if (pointer) marker = claims_.find_marker(*pointer, *incarnation_at_read);
      RAGFS_PAUSE_POINT("recovery.marker_read");
    }
    ClaimedEpoch claimed{.incarnation = claims_.provider_incarnation()};
    if (claimed.incarnation != *incarnation_at_read) marker.reset();  // a failover rules out a warm start
    claimed.epoch = marker ? marker->state.epoch : random_active_epoch();
    if (!record_claim(claims_.claim(claimed.epoch, claimed.incarnation)) && rule_enabled(Rule::kConfirmedPointer)) {
      continue;
    }
    if (marker) {
      claims_.erase_marker(marker->run_id);  // obsolete: the epoch pointer now names this run
      claimed.resumed = std::move(marker->state);
    }
    const MutexLock lock(mutex_);
    status_.stage = RecoveryStage::active;
    status_.warm = marker.has_value();
    return claimed;
  }
  return std::nullopt;
}

void EpochMonitor::start_thread(CoherenceDomain& domain) {
  thread_ = Thread([this, &domain] { run(domain); });
}

void EpochMonitor::stop_thread() {
  {
    const MutexLock lock(mutex_);
    stop_ = true;
    changed_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

void EpochMonitor::detach_thread() {
  if (thread_.joinable()) thread_.detach();
}

void EpochMonitor::run(CoherenceDomain& domain) {
  std::minstd_rand jitter(std::random_device{}());
  int64_t retry_ms = config_.retry_ms;
  while (true) {
    {
      const MutexLock lock(mutex_);
      const bool bypassed = status_.stage == RecoveryStage::bypassed;
      if (!bypassed) retry_ms = config_.retry_ms;
      const int64_t wait_ms = bypassed ? retry_ms : config_.pointer_check_ms;
      const Deadline until =
          Deadline::in_ms(std::uniform_int_distribution<int64_t>(wait_ms - wait_ms / 4, wait_ms)(jitter));
      while (!stop_ && !woken_ && changed_.wait_until(mutex_, until)) {
      }
      if (stop_) return;
      if (woken_) retry_ms = config_.retry_ms;
      woken_ = false;
    }
    check(domain);
    retry_ms = std::min(retry_ms * 2, std::max(config_.pointer_check_ms, config_.retry_ms));
  }
}

void EpochMonitor::check(CoherenceDomain& domain) {
  const StepLock::Guard step(steps_);
  RecoveryStage current = RecoveryStage::closed;
  {
    const MutexLock lock(mutex_);
    if (!stop_) current = status_.stage;
  }
  if (current == RecoveryStage::bypassed) activate(domain);
  if (current == RecoveryStage::active) check_pointer(domain);
}

// Always uses a new epoch, because writes made while the cache was bypassed did not invalidate any entries.
void EpochMonitor::activate(CoherenceDomain& domain) {
  // Counts the calls of EpochState::leave(), which ends an epoch. begin() fails if there is another call in between.
  const uint64_t leaves = domain.epochs().leave_count();
  const Result<std::optional<EpochPointer>> pointer = read_pointer();
  if (!pointer) return;
  if (claims_.classify(*pointer) == PointerState::foreign) return yield_to(**pointer, domain);
  const std::string incarnation = claims_.provider_incarnation();
  const uint64_t epoch = random_active_epoch();
  if (!record_claim(claims_.claim(epoch, incarnation))) return;
  RAGFS_PAUSE_POINT("recovery.before_begin_epoch");
  if (!domain.epochs().begin(epoch, leaves, incarnation)) return;
  RAGFS_PAUSE_POINT("recovery.after_begin_epoch");
  const MutexLock lock(mutex_);
  // The new epoch may have ended already. In that case on_epoch_ended() has requested another attempt.
  status_.stage = domain.epochs().is_bypassed() ? RecoveryStage::bypassed : RecoveryStage::active;
  changed_.notify_all();
}

void EpochMonitor::check_pointer(CoherenceDomain& domain) {
  const Result<std::optional<EpochPointer>> pointer = read_pointer();
  if (!pointer) return;
  // After a restart or failover, the provider may have lost invalidations even if the pointer is current.
  const bool replaced = claims_.provider_replaced() && rule_enabled(Rule::kEpochOnIncarnation);
  switch (replaced ? PointerState::rolled_back : claims_.classify(*pointer)) {
    case PointerState::current: return;
    case PointerState::foreign: return yield_to(**pointer, domain);
    case PointerState::rolled_back: domain.new_epoch(); return activate(domain);
    case PointerState::lost: break;
  }
  {
    const MutexLock lock(mutex_);
    ++status_.rewritten;
  }
  (void)record_claim(claims_.renew());
}

void EpochMonitor::yield_to(const EpochPointer& pointer, CoherenceDomain& domain) {
  domain.epochs().leave();
  claims_.abandon();  // this run must not write a clean marker
  set_stage(RecoveryStage::superseded);
  set_reason(
      fmt::format("{} also writes namespace {}; bypassing the cache. Stop that process, then run "
                  "`ragfs cache rejoin`.",
                  pointer.writer, config_.name_space));
}

Result<std::optional<EpochPointer>> EpochMonitor::read_pointer() {
  Result<std::optional<EpochPointer>> pointer = claims_.read_pointer();
  if (!pointer) set_reason("cannot read the epoch pointer from the provider: " + pointer.error().text());
  return pointer;
}

bool EpochMonitor::record_claim(const Result<void>& result) {
  const MutexLock lock(mutex_);
  ++(result ? status_.claims : status_.claims_failed);
  status_.reason = result ? std::string() : result.error().text();
  return result.has_value();
}

void EpochMonitor::request_rejoin() {
  if (const auto pointer = read_pointer(); pointer && pointer->has_value()) claims_.set_predecessor((*pointer)->run_id);
  const MutexLock lock(mutex_);
  if (status_.stage == RecoveryStage::superseded) status_.stage = RecoveryStage::bypassed;
  wake();
}

void EpochMonitor::on_epoch_ended() {
  const MutexLock lock(mutex_);
  if (status_.stage == RecoveryStage::active) status_.stage = RecoveryStage::bypassed;
  wake();
}

void EpochMonitor::on_provider_reconnected() {
  const MutexLock lock(mutex_);
  if (status_.stage == RecoveryStage::active) wake();  // while bypassed, the thread is already retrying
}

void EpochMonitor::wake() {
  woken_ = true;
  changed_.notify_all();
}

Result<void> EpochMonitor::wait_until_active(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (status_.stage == RecoveryStage::bypassed && wait_interruptibly(changed_, mutex_, deadline)) {
  }
  if (status_.stage == RecoveryStage::active) return {};
  if (status_.stage == RecoveryStage::bypassed) {
    return fail(ErrorCode::timeout, "the cache is still bypassed: " + status_.reason);
  }
  return fail(ErrorCode::unavailable, status_.reason.empty() ? "the cache is closed" : status_.reason);
}

RecoveryStatus EpochMonitor::status() const {
  const MutexLock lock(mutex_);
  return status_;
}

RecoveryStage EpochMonitor::stage() const {
  const MutexLock lock(mutex_);
  return status_.stage;
}

void EpochMonitor::set_stage(RecoveryStage stage) {
  const MutexLock lock(mutex_);
  status_.stage = stage;
  changed_.notify_all();
}

void EpochMonitor::set_reason(std::string reason) {
  const MutexLock lock(mutex_);
  status_.reason = std::move(reason);
}

}  // namespace ragfs
