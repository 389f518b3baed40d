#include "ragfs/cache/recovery/recovery_manager.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <random>

#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/coherence/invalidation_worker.h"

namespace ragfs {
namespace {

constexpr size_t kMaxAttempts = 4096;  // remembered, to know a late write of one's own
constexpr int64_t kClockSlackNs = 1'000'000'000;
constexpr uint64_t kApart = 2;

uint64_t random_odd() { return random_u64() | 1; }

std::string name_of_process() {
  std::array<char, 256> host{};
  if (::gethostname(host.data(), host.size() - 1) != 0) host[0] = '\0';
  return fmt::format("pid {} on {}", ::getpid(), host.data());
}

Result<void> in_range(std::string_view field, int64_t value, int64_t least) {
  if (value >= least) return {};
  return fail(ErrorCode::config, fmt::format("{}: {} is not allowed; it must be at least {}", field, value, least));
}

}  // namespace

std::string_view stage_name(RecoveryStage stage) {
  switch (stage) {
    case RecoveryStage::bypassed: return "bypassed";
    case RecoveryStage::active: return "active";
    case RecoveryStage::superseded: return "superseded";
    case RecoveryStage::closed: return "closed";
  }
  return "closed";
}

Result<void> RecoveryConfig::validate() const {
  if (name_space.empty()) return fail(ErrorCode::config, "namespace: must not be empty");
  if (auto ok = in_range("pointer_check_ms", pointer_check_ms, 10); !ok) return ok;
  if (auto ok = in_range("call_timeout_ms", call_timeout_ms, 1); !ok) return ok;
  if (auto ok = in_range("retry_ms", retry_ms, 1); !ok) return ok;
  return in_range("attempts_at_start", attempts_at_start, 1);
}

class RecoveryManager::Turn {
 public:
  explicit Turn(RecoveryManager& run_id) : life_(run_id) {
    MutexLock lock(life_.mutex_);
    while (life_.turn_taken_) life_.changed_.wait_until(life_.mutex_, Deadline::never());
    life_.turn_taken_ = true;
  }
  ~Turn() {
    MutexLock lock(life_.mutex_);
    life_.turn_taken_ = false;
    life_.changed_.notify_all();
  }
  Turn(const Turn&) = delete;
  Turn& operator=(const Turn&) = delete;

 private:
  RecoveryManager& life_;
};

RecoveryManager::RecoveryManager(RecoveryConfig config, std::shared_ptr<CacheProvider> provider, PosixFiles& files, const Clock& clock)
    : config_(std::move(config)),
      provider_(std::move(provider)),
      clock_(clock),
      directory_(config_.state_dir, files),
      witness_(directory_),
      keys_(config_.name_space),
      pointer_key_(epoch_pointer_key(keys_.encoded_namespace())),
      writer_(name_of_process()),
      began_ns_(clock.wall_ns()),
      locks_(config_.lock_dir, config_.state_dir, files),
      fork_guard_(std::make_unique<ForkGuard>([this] { let_go_in_child(); })) {}

RecoveryManager::~RecoveryManager() {
  fork_guard_.reset();
  if (in_child_.load()) {
    if (thread_.joinable()) thread_.detach();
    return;
  }
  stop_thread();
}

void RecoveryManager::stop_thread() {
  if (in_child_.load()) return;
  {
    MutexLock lock(mutex_);
    stop_ = true;
    changed_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

void RecoveryManager::let_go_in_child() noexcept {
  in_child_.store(true);
  locks_.close_in_child();
}

// --- the protocol's single steps, each under a turn ---

Result<void> RecoveryManager::move_witness(uint64_t run_id) {
  auto moved = witness_.write(run_id, writer_);
  // After an error it may name either run; only a later success makes it certain again.
  witness_moved_ = moved.has_value();
  return moved;
}

std::optional<EpochPointer> RecoveryManager::read_pointer(bool& asked) {
  const GetResult got = provider_->get(pointer_key_, call_deadline());
  asked = got.has_value();
  if (!got) {
    say_why(fmt::format("the provider does not answer: {}", got.error().text()));
    return std::nullopt;
  }
  return got->has_value() ? decode_epoch_pointer((*got)->view()) : std::nullopt;
}

bool RecoveryManager::is_warm(const EpochPointer& pointer, const CleanMarker& marker, const std::string& incarnation) const {
  if (pointer.run_id != old_witness_ && rule_enabled(Rule::kLastWriter)) return false;
  const bool of_that_life = marker.run_id == pointer.run_id && marker.state.epoch == pointer.epoch;
  if (!of_that_life && rule_enabled(Rule::kMarkerNamedByRun)) return false;
  if (marker.incarnation != incarnation && rule_enabled(Rule::kMarkerIncarnation)) return false;
  // What would have expired by now cannot be told under a clock that has stepped back.
  return clock_.wall_ns() >= marker.state.closed_at_ns - kClockSlackNs || !rule_enabled(Rule::kClockNotBack);
}

std::optional<CleanMarker> RecoveryManager::find_marker(const std::optional<EpochPointer>& pointer,
                                             const std::string& incarnation) {
  if (!pointer) return std::nullopt;
  const GetResult got = provider_->get(clean_marker_key(keys_.encoded_namespace(), pointer->run_id), call_deadline());
  if (!got || !got->has_value()) return std::nullopt;
  std::optional<CleanMarker> marker = decode_clean_marker((*got)->view());
  if (!marker || !is_warm(*pointer, *marker, incarnation)) return std::nullopt;
  return marker;
}

Result<void> RecoveryManager::claim(uint64_t epoch, const std::string& incarnation) {
  const bool again = !attempted_.empty() && !rule_enabled(Rule::kFreshRunId);
  const uint64_t run_id = again ? attempted_.back() : random_odd();
  attempted_.push_back(run_id);
  if (attempted_.size() > kMaxAttempts) attempted_.pop_front();
  claimed_life_ = 0;
  const auto failed = [&](const Error& error) -> Result<void> {
    MutexLock lock(mutex_);
    ++report_.claims_failed;
    return std::unexpected(error);
  };
  const bool first = rule_enabled(Rule::kLastWriterOrder);
  if (directory_.configured() && first) {
    if (auto moved = move_witness(run_id); !moved) return failed(moved.error());
  }
  RAGFS_PAUSE_POINT("recovery.before_pointer");
  const std::string text = encode_epoch_pointer({run_id, epoch, clock_.wall_ns(), writer_});
  const Result<void> put = provider_->put(pointer_key_, {text, {}}, {.preferred = true}, call_deadline());
  RAGFS_PAUSE_POINT("recovery.after_pointer");
  if (!put) return failed(put.error());
  if (provider_->incarnation() != incarnation) {
    return failed({ErrorCode::unavailable, "the provider was replaced while its pointer was written"});
  }
  if (directory_.configured() && !first) (void)move_witness(run_id);
  confirmed_.push_back(run_id);
  if (confirmed_.size() > kMaxAttempts) confirmed_.pop_front();
  claimed_life_ = run_id;
  claimed_epoch_ = epoch;
  incarnation_ = incarnation;
  MutexLock lock(mutex_);
  ++report_.claims;
  report_.reason.clear();
  return {};
}

// --- start ---

DomainStart RecoveryManager::start(bool provider_answers) {
  const Turn turn(*this);
  DomainStart start;
  start.keeper = this;
  start.incarnation = incarnation_ = provider_->incarnation();
  if (off() || (keeps_pointer() && !provider_answers)) {
    if (!off()) say_why("the provider did not answer at the start");
    start.epoch = kApart;
    return start;
  }
  if (keeps_pointer()) return join_at_start();
  start.epoch = random_odd();
  set_stage(RecoveryStage::active);
  return start;
}

DomainStart RecoveryManager::join_at_start() {
  DomainStart start;
  start.keeper = this;
  start.epoch = kApart;
  if (const Result<std::optional<uint64_t>> named = witness_.read()) old_witness_ = named->value_or(old_witness_);
  std::optional<CleanMarker> marker;
  std::optional<uint64_t> unmarked;  // without the rule: the epoch of a run that left no marker
  bool read = false;
  for (int attempt = 0; attempt < config_.attempts_at_start; ++attempt) {
    if (!read) {
      const std::optional<EpochPointer> pointer = read_pointer(read);
      if (!read) continue;
      seen_at_start_ = pointer ? pointer->run_id : 0;
      incarnation_ = provider_->incarnation();  // of the connection that answered; a look before it may have had none
      marker = find_marker(pointer, incarnation_);
      if (pointer && !rule_enabled(Rule::kMarkerNeeded)) unmarked = pointer->epoch;
      RAGFS_PAUSE_POINT("recovery.marker_read");
    }
    const std::string incarnation = provider_->incarnation();
    if (incarnation != incarnation_) marker.reset();  // it spoke of another state of the provider
    const uint64_t epoch = marker ? marker->state.epoch : unmarked.value_or(random_odd());
    if (auto claimed = claim(epoch, incarnation); !claimed && rule_enabled(Rule::kConfirmedPointer)) {
      say_why(claimed.error().text());
      continue;
    }
    start.epoch = epoch;
    start.incarnation = incarnation;
    if (marker) start.resumed = marker->state;
    // It has served its time; were it lost before, the start would have been cold.
    if (marker) (void)provider_->erase(clean_marker_key(keys_.encoded_namespace(), marker->run_id), call_deadline());
    MutexLock lock(mutex_);
    report_.stage = RecoveryStage::active;
    report_.warm = marker.has_value();
    return start;
  }
  return start;
}

void RecoveryManager::attach(CoherenceDomain& domain) {
  domain_ = &domain;
  if (keeps_pointer()) thread_ = Thread([this] { run(); });
}

// --- the thread ---

void RecoveryManager::run() {
  std::minstd_rand random(std::random_device{}());
  int64_t retry_ms = config_.retry_ms;
  while (true) {
    {
      MutexLock lock(mutex_);
      const bool apart = report_.stage == RecoveryStage::bypassed;
      if (!apart) retry_ms = config_.retry_ms;
      const int64_t wait_ms = apart ? retry_ms : config_.pointer_check_ms;
      const Deadline until =
          Deadline::in_ms(std::uniform_int_distribution<int64_t>(wait_ms - wait_ms / 4, wait_ms)(random));
      while (!stop_ && !woken_ && changed_.wait_until(mutex_, until)) {
      }
      if (stop_) return;
      if (woken_) retry_ms = config_.retry_ms;
      woken_ = false;
    }
    check_now();
    retry_ms = std::min(retry_ms * 2, std::max(config_.pointer_check_ms, config_.retry_ms));
  }
}

void RecoveryManager::check_now() {
  const Turn turn(*this);
  RecoveryStage stage = RecoveryStage::closed;
  {
    MutexLock lock(mutex_);
    if (!stop_) stage = report_.stage;
  }
  if (!keeps_pointer()) return;
  if (stage == RecoveryStage::bypassed) join();
  if (stage == RecoveryStage::active) look_at_pointer();
}

// Always a new epoch: what happened while nothing was told to the provider is not known there.
void RecoveryManager::join() {
  const uint64_t leaves = domain_->leaves();
  bool asked = false;
  const std::optional<EpochPointer> pointer = read_pointer(asked);
  if (!asked) return;
  if (pointer && is_foreign(*pointer)) return leave(*pointer);
  const std::string incarnation = provider_->incarnation();
  uint64_t epoch = random_odd();
  if (auto claimed = claim(epoch, incarnation); !claimed) return say_why(claimed.error().text());
  RAGFS_PAUSE_POINT("recovery.before_begin_epoch");
  if (!domain_->begin_epoch(epoch, leaves, incarnation)) return;
  RAGFS_PAUSE_POINT("recovery.after_begin_epoch");
  MutexLock lock(mutex_);
  // Left again already: next_epoch(), which found this run apart still, waits for another join.
  report_.stage = domain_->apart() ? RecoveryStage::bypassed : RecoveryStage::active;
  changed_.notify_all();
}

bool RecoveryManager::is_foreign(const EpochPointer& pointer) const {
  if (!rule_enabled(Rule::kForeignPointer)) return false;
  {
    MutexLock lock(mutex_);
    if (report_.claims == 0) return false;  // whoever was here before this run
  }
  const bool own = std::ranges::count(attempted_, pointer.run_id) > 0 && rule_enabled(Rule::kOwnPointer);
  if (own || pointer.run_id == seen_at_start_) return false;
  // A provider that was set back shows what was before this run began.
  return pointer.written_at_ns >= began_ns_;
}

// A late write of an attempt that had failed shows nothing of the sort.
bool RecoveryManager::is_set_back(const EpochPointer& pointer) const {
  return std::ranges::count(attempted_, pointer.run_id) == 0 || std::ranges::count(confirmed_, pointer.run_id) > 0;
}

void RecoveryManager::look_at_pointer() {
  bool asked = false;
  const std::optional<EpochPointer> pointer = read_pointer(asked);
  if (!asked) return;
  if (provider_->incarnation() != incarnation_ && rule_enabled(Rule::kEpochOnIncarnation)) {
    domain_->new_epoch();
    return join();
  }
  if (pointer && pointer->run_id == claimed_life_) return;
  if (pointer && is_foreign(*pointer)) return leave(*pointer);
  if (pointer && is_set_back(*pointer)) {
    domain_->new_epoch();
    return join();
  }
  // Evicted, or a late write of this process's own: the epoch is as good as before.
  {
    MutexLock lock(mutex_);
    ++report_.rewritten;
  }
  if (auto claimed = claim(claimed_epoch_, incarnation_); !claimed) say_why(claimed.error().text());
}

void RecoveryManager::leave(const EpochPointer& pointer) {
  domain_->leave_epoch();
  claimed_life_ = 0;
  set_stage(RecoveryStage::superseded);
  say_why(
      fmt::format("{} writes namespace {} as well: this process goes on without the cache; stop the other one, then "
                  "`ragfs cache rejoin`",
                  pointer.writer, config_.name_space));
}

// --- what the domain and the operator ask for ---

uint64_t RecoveryManager::next_epoch() {
  MutexLock lock(mutex_);
  if (report_.stage == RecoveryStage::active && (!config_.outlives || config_.shared)) return random_odd();
  if (report_.stage == RecoveryStage::active) report_.stage = RecoveryStage::bypassed;
  woken_ = true;
  changed_.notify_all();
  return 0;
}

void RecoveryManager::provider_returned() {
  MutexLock lock(mutex_);
  if (report_.stage != RecoveryStage::active) return;  // apart, the thread asks often enough
  woken_ = true;
  changed_.notify_all();
}

std::string RecoveryManager::why_not(RecoveryStage stage) const {
  if (refused_.load()) return "another process has these files and their cache; ask its server";
  return fmt::format("the cache is {}", off() ? "off" : stage_name(stage));
}

Result<void> RecoveryManager::new_epoch(Deadline deadline) {
  const RecoveryStage stage = report().stage;
  if (stage == RecoveryStage::closed || stage == RecoveryStage::superseded || domain_ == nullptr || off()) {
    return fail(ErrorCode::unavailable, fmt::format("no new epoch: {}", why_not(stage)));
  }
  domain_->new_epoch();
  return wait_until_joined(deadline);
}

Result<void> RecoveryManager::rejoin(Deadline deadline) {
  {
    const Turn turn(*this);
    if (const RecoveryStage stage = report().stage; stage == RecoveryStage::closed || off()) {
      return fail(ErrorCode::unavailable, fmt::format("the cache cannot be joined again: {}", why_not(stage)));
    }
    bool asked = false;
    const std::optional<EpochPointer> pointer = read_pointer(asked);
    if (pointer) seen_at_start_ = pointer->run_id;
    MutexLock lock(mutex_);
    if (report_.stage == RecoveryStage::superseded) report_.stage = RecoveryStage::bypassed;
    woken_ = true;
    changed_.notify_all();
  }
  return wait_until_joined(deadline);
}

Result<void> RecoveryManager::wait_until_joined(Deadline deadline) {
  MutexLock lock(mutex_);
  while (report_.stage == RecoveryStage::bypassed && changed_.wait_until(mutex_, deadline)) {
  }
  if (report_.stage == RecoveryStage::active) return {};
  if (report_.stage == RecoveryStage::bypassed)
    return fail(ErrorCode::timeout, "the cache is not joined yet: " + report_.reason);
  return fail(ErrorCode::unavailable, report_.reason.empty() ? "the cache is closed" : report_.reason);
}

namespace {

std::unexpected<Error> writer_conflict(std::string_view holder) {
  return fail(ErrorCode::read_only, fmt::format("{} holds these files with a cache of its own: use its server, or set "
                                                "`storage.agfs.cache.shared: true` in both",
                                                holder));
}

}  // namespace

Result<LockKind> RecoveryManager::lock_backend(const LockedTree& tree, LockKind wish, std::string* problem) {
  if (config_.shared) wish = LockKind::shared;
  if (!rule_enabled(Rule::kIdentityLock)) return wish;
  const Turn turn(*this);
  (void)directory_.make();  // acquire() reports a failure that matters
  const auto conflicts = [](const Result<GrantedLock>& got) {
    return !got && got.error().code == ErrorCode::lock_conflict;
  };
  Result<GrantedLock> lock = locks_.acquire(tree, wish);
  if (conflicts(lock) && wish == LockKind::exclusive) lock = locks_.acquire(tree, LockKind::shared);
  if (conflicts(lock)) {
    if (domain_ == nullptr && rule_enabled(Rule::kLocksFirst)) refused_.store(true);
    return writer_conflict(lock.error().message);
  }
  if (!lock) return std::unexpected(std::move(lock.error()));
  if (problem != nullptr) *problem = lock->problem;
  return lock->kind;
}

Result<void> RecoveryManager::lock_for_mutations(IdentityLocks& locks, const BackendDomain& backend) const {
  (void)directory_.make();
  const Result<GrantedLock> lock =
      locks.acquire({backend.identity_hash, backend.use.enclosing, backend.use.directories}, LockKind::shared);
  if (lock) return {};
  if (lock.error().code == ErrorCode::lock_conflict) return writer_conflict(lock.error().message);
  return std::unexpected(lock.error());
}

Result<void> RecoveryManager::admit_in_child(const BackendDomain& backend) const {
  if (!config_.off && !closed_) return EpochSource::admit_in_child(backend);
  if (backend.use.process_local) return {};
  IdentityLocks locks(config_.lock_dir, config_.state_dir, directory_.files());
  if (auto locked = lock_for_mutations(locks, backend); !locked) return locked;
  locks.detach();
  if (!directory_.configured()) return {};
  const Result<std::optional<uint64_t>> named = witness_.read();
  if (!named) return std::unexpected(named.error());
  return named->has_value() ? witness_.write(random_odd(), name_of_process()) : Result<void>();
}

Result<void> RecoveryManager::admit(const BackendDomain& backend) {
  if (backend.use.process_local) return {};
  const Turn turn(*this);
  if (auto locked = lock_for_mutations(locks_, backend); !locked) return locked;
  if (witness_moved_ || !directory_.configured()) return {};
  if (off() && !rule_enabled(Rule::kLastWriterCacheOff)) return {};
  if (claimed_life_ == 0 && !rule_enabled(Rule::kLastWriterOrder)) return {};
  if (off() || !config_.outlives) {
    // A namespace that never had a run to be remembered needs no last-writer record against one.
    const Result<std::optional<uint64_t>> named = witness_.read();
    if (!named) return std::unexpected(named.error());
    if (!named->has_value()) return {};
  }
  RAGFS_PAUSE_POINT("recovery.before_admission");
  return move_witness(random_odd());
}

// --- the end ---

Result<bool> RecoveryManager::close(Deadline deadline) {
  if (in_child_.load()) return false;
  bool joined = false;
  {
    MutexLock lock(mutex_);
    if (report_.stage == RecoveryStage::closed) return false;
    joined = report_.stage == RecoveryStage::active;
  }
  stop_thread();
  if (domain_ == nullptr) return false;
  {
    const Turn turn(*this);
    // Together: whoever is admitted from here on has moved the last-writer record away from the run that the marker
    // will name.
    if (rule_enabled(Rule::kMarkerPromise)) witness_moved_ = false;
    domain_->gate().close();
  }
  domain_->fills().stop();
  RAGFS_PAUSE_POINT("close.stopped");
  const bool quiet = !rule_enabled(Rule::kCloseDrains) ||
                     (domain_->fills().wait_until_none(deadline) && domain_->gate().wait_until_empty(deadline) &&
                      domain_->settler().drain(deadline));
  RAGFS_PAUSE_POINT("close.drained");
  const Turn turn(*this);
  Result<bool> written = false;
  if (joined && quiet) written = write_marker(deadline);
  domain_->leave_epoch();
  set_stage(RecoveryStage::closed);
  closed_ = true;
  // Who was admitted since the gate was closed asks for the lock once more, and moves the last-writer record: others
  // may have come and gone by then. While a mutation runs the locks are kept, until this run is destroyed.
  if (rule_enabled(Rule::kMarkerPromise)) witness_moved_ = false;
  domain_->gate().close();
  if (domain_->gate().wait_until_empty(Deadline::in_ms(0))) locks_.release_all();
  return written;
}

Result<bool> RecoveryManager::write_marker(Deadline deadline) {
  const bool kept = keeps_pointer() && directory_.configured();
  if (!kept || claimed_life_ == 0 || provider_->incarnation() != incarnation_) return false;
  std::optional<DomainState> state = domain_->state();
  if (!state || state->epoch != claimed_epoch_) return false;
  const std::optional<std::string> text = encode_clean_marker({claimed_life_, incarnation_, *std::move(state)});
  if (!text) return false;
  RAGFS_PAUSE_POINT("close.before_marker");
  const Deadline until = Deadline::earlier(deadline, call_deadline());
  const CacheKey key = clean_marker_key(keys_.encoded_namespace(), claimed_life_);
  const Result<void> put = provider_->put(key, {*text, {}}, {.preferred = true}, until);
  RAGFS_PAUSE_POINT("close.after_marker");
  if (!put) return std::unexpected(put.error());
  return true;
}

// --- reporting ---

void RecoveryManager::say_why(std::string why) {
  MutexLock lock(mutex_);
  report_.reason = std::move(why);
}

void RecoveryManager::set_stage(RecoveryStage stage) {
  MutexLock lock(mutex_);
  report_.stage = stage;
  changed_.notify_all();
}

RecoveryStatus RecoveryManager::report() const {
  MutexLock lock(mutex_);
  return report_;
}

uint64_t RecoveryManager::run_id() {
  const Turn turn(*this);
  return claimed_life_;
}

}  // namespace ragfs
