#include "ragfs/cache/recovery/recovery_manager.h"

#include <fmt/format.h>

#include <optional>
#include <utility>

#include "ragfs/base/pause_point.h"
#include "ragfs/cache/coherence/invalidation_worker.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/recovery/run_id.h"

namespace ragfs {
namespace {

constexpr uint64_t kBypassEpoch = 2;  // an even epoch means that the cache is bypassed (epoch_state.h)

// Returns the backend's identity and the identities that contain it, in the form that WriterLocks needs.
LockedTree tree_of(const BackendDomain& backend) {
  return {backend.storage_hash(), backend.use.enclosing, backend.use.directories};
}

// Returns whether a last-writer record exists. A run that stores no persistent entries rewrites the record only to
// prevent a warm start from an earlier run's entries, so it does not need to create one.
Result<bool> has_record(const LastWriterFile& file) {
  const Result<std::optional<uint64_t>> run_id = file.read();
  if (!run_id) return std::unexpected(run_id.error());
  return run_id->has_value();
}

}  // namespace

RecoveryManager::RecoveryManager(RecoveryConfig config, std::shared_ptr<CacheProvider> provider, PosixFiles& files,
                                 const Clock& clock)
    : config_(std::move(config)),
      provider_(std::move(provider)),
      state_dir_(config_.state_dir, files),
      last_writer_(state_dir_),
      locks_(config_.lock_dir, state_dir_),
      claims_(config_, *provider_, last_writer_, clock),
      fork_guard_(std::make_unique<ForkGuard>([this] {
        in_child_.store(true);
        locks_.close_in_child();
      })),
      monitor_(config_, claims_, steps_) {}

RecoveryManager::~RecoveryManager() {
  fork_guard_.reset();
  if (in_child_.load()) monitor_.detach_thread();
  stop_thread();
}

void RecoveryManager::stop_thread() {
  if (!in_child_.load()) monitor_.stop_thread();
}

Result<LockKind> RecoveryManager::lock_backend(const LockedTree& tree, LockKind preferred, std::string* problem) {
  if (config_.shared) preferred = LockKind::shared;  // other caching processes write the backends too
  if (!rule_enabled(Rule::kIdentityLock)) return preferred;
  const StepLock::Guard step(steps_);
  Result<GrantedLock> lock = locks_.lock_for_caching(tree, preferred);
  if (!lock) {
    const bool conflict = lock.error().code == ErrorCode::read_only;
    if (conflict && domain_ == nullptr && rule_enabled(Rule::kLocksFirst)) locked_out_.store(true);
    return std::unexpected(std::move(lock.error()));
  }
  if (problem != nullptr) *problem = lock->problem;
  return lock->kind;
}

DomainStart RecoveryManager::start(bool provider_reachable) {
  const StepLock::Guard step(steps_);
  DomainStart start;
  start.epoch_source = this;
  start.epoch = kBypassEpoch;
  start.incarnation = provider_->incarnation();
  if (off()) return start;
  if (!uses_epoch_pointer()) {
    start.epoch = random_active_epoch();
    monitor_.set_stage(RecoveryStage::active);
  } else if (!provider_reachable) {
    monitor_.set_reason("the provider was unreachable at startup");
  } else if (std::optional<ClaimedEpoch> claimed = monitor_.claim_at_start()) {
    start.epoch = claimed->epoch;
    start.incarnation = std::move(claimed->incarnation);
    start.resumed = std::move(claimed->resumed);
  } else {
    start.incarnation.clear();  // the epoch pointer was not written, so the cache starts bypassed
  }
  return start;
}

void RecoveryManager::attach(CoherenceDomain& domain) {
  domain_ = &domain;
  if (uses_epoch_pointer()) monitor_.start_thread(domain);
}

void RecoveryManager::check_now() {
  if (uses_epoch_pointer()) monitor_.check(*domain_);
}

uint64_t RecoveryManager::run_id() {
  const StepLock::Guard step(steps_);
  return claims_.run_id();
}

uint64_t RecoveryManager::next_epoch() {
  // A claim needs I/O, and this method must not block. Without an epoch pointer, a random epoch is sufficient.
  const bool needs_claim = config_.persistent_entries && !config_.shared;
  if (!needs_claim && monitor_.stage() == RecoveryStage::active) return random_active_epoch();
  monitor_.on_epoch_ended();
  return 0;  // no epoch yet; the monitor's thread claims the next one
}

// Takes the writer lock, and then rewrites the last-writer record. The rewrite is skipped if the record is up to date,
// if there is no state_dir, or if the record is missing and this run stores no persistent entries (see has_record()).
Result<void> RecoveryManager::admit(const BackendDomain& backend) {
  if (backend.use.process_local) return {};
  const StepLock::Guard step(steps_);
  if (auto locked = locks_.lock_for_writing(tree_of(backend)); !locked) return locked;
  if (last_writer_.is_current() || !last_writer_.configured()) return {};
  if (off() && !rule_enabled(Rule::kLastWriterCacheOff)) return {};
  if (off() || !config_.persistent_entries) {
    const Result<bool> exists = has_record(last_writer_);
    if (!exists) return std::unexpected(exists.error());
    if (!*exists) return {};
  }
  RAGFS_PAUSE_POINT("recovery.before_admission");
  // The new ID matches no epoch pointer, so no existing clean marker can lead to a warm start.
  return last_writer_.write(random_run_id(), describe_process());
}

Result<void> RecoveryManager::admit_in_child(const BackendDomain& backend) const {
  if (!config_.off && !closed_) return EpochSource::admit_in_child(backend);
  if (backend.use.process_local) return {};
  if (auto locked = locks_.lock_in_child(tree_of(backend)); !locked) return locked;
  // last_writer_ cannot be used: its lock, steps_, may have been held by another thread at the time of the fork.
  LastWriterFile file(state_dir_);
  if (!file.configured()) return {};
  const Result<bool> exists = has_record(file);
  if (!exists) return std::unexpected(exists.error());
  return *exists ? file.write(random_run_id(), describe_process()) : Result<void>();
}

std::string RecoveryManager::unavailable_reason(RecoveryStage stage) const {
  if (locked_out_.load()) return "another process caches these files; send the request to its server";
  return fmt::format("the cache is {}", off() ? "off" : stage_name(stage));
}

Result<void> RecoveryManager::new_epoch(Deadline deadline) {
  const RecoveryStage stage = monitor_.stage();
  if (stage == RecoveryStage::closed || stage == RecoveryStage::superseded || domain_ == nullptr || off()) {
    return fail(ErrorCode::unavailable, "cannot start a new epoch: " + unavailable_reason(stage));
  }
  domain_->new_epoch();
  return monitor_.wait_until_active(deadline);
}

Result<void> RecoveryManager::rejoin(Deadline deadline) {
  {
    const StepLock::Guard step(steps_);
    if (const RecoveryStage stage = monitor_.stage(); stage == RecoveryStage::closed || off()) {
      return fail(ErrorCode::unavailable, "cannot rejoin the cache: " + unavailable_reason(stage));
    }
    monitor_.request_rejoin();
  }
  return monitor_.wait_until_active(deadline);
}

// Makes the next mutation call admit() again and rewrite the last-writer record, which invalidates the clean marker.
// The caller holds the lock steps_, so that no mutation is admitted between the two statements.
void RecoveryManager::revoke_admissions() {
  if (rule_enabled(Rule::kMarkerPromise)) last_writer_.require_rewrite();
  domain_->gate().close();  // revokes the admissions; does not block later mutations
}

Result<bool> RecoveryManager::close(Deadline deadline) {
  if (in_child_.load()) return false;
  const RecoveryStage stage = monitor_.stage();
  if (stage == RecoveryStage::closed) return false;
  stop_thread();
  if (domain_ == nullptr) return false;
  {
    const StepLock::Guard step(steps_);
    revoke_admissions();
  }
  domain_->running_fills().fills.stop();
  RAGFS_PAUSE_POINT("close.stopped");
  const bool drained = !rule_enabled(Rule::kCloseDrains) ||
                       (domain_->running_fills().fills.wait_until_idle(deadline) &&
                        domain_->gate().wait_until_empty(deadline) && domain_->invalidation_worker().drain(deadline));
  RAGFS_PAUSE_POINT("close.drained");
  const StepLock::Guard step(steps_);
  Result<bool> written = false;
  if (stage == RecoveryStage::active && drained) written = write_marker(deadline);
  domain_->epochs().leave();  // stops serving and storing entries
  monitor_.set_stage(RecoveryStage::closed);
  closed_ = true;
  // Revoke again: mutations may have been admitted while draining. Their admissions must end before the locks are
  // released, because another process may then start writing.
  revoke_admissions();
  // If a mutation is still running, the locks are held until destruction.
  if (domain_->gate().wait_until_empty(Deadline::in_ms(0))) locks_.release_all();
  return written;
}

Result<bool> RecoveryManager::write_marker(Deadline deadline) {
  if (!uses_epoch_pointer() || !last_writer_.configured() || !claims_.has_valid_claim()) return false;
  std::optional<DomainState> state = domain_->state();
  if (!state) return false;
  return claims_.write_marker(*std::move(state), deadline);
}

}  // namespace ragfs
