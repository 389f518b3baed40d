// RecordLogSource: reads the epoch record, grants its lease, and decides when to change it.
//
// Safety rests on three rules, and not on who changes the record or when:
// - Only an active record grants its log, for one lease from the moment at which the read was sent.
// - A changed record stays pending until some node has seen it for one lease. All older leases have then ended.
// - A missing record grants no lease, so the first record can be active at once.
//
// The policy in propose() only avoids repeated stalls.
#include "ragfs/coordination/epoch/record_log_source.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/coordination/epoch/epoch_record.h"
#include "ragfs/coordination/epoch/log_opener.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {
namespace {

constexpr int64_t kEpochLeaseNs = kLeaseMs * kNsPerMs;
constexpr int64_t kHeldEpochLeaseNs = kEpochLeaseNs - kEpochLeaseNs / 100;  // allows for clock drift
constexpr int64_t kMaxAcquireMs = 60'000;
constexpr int kMaxSwapsPerAcquire = 16;
constexpr int64_t kPendingPollNs = 250 * kNsPerMs;

constexpr int64_t kFirstBackoffS = 5;
constexpr int64_t kMaxBackoffS = 300;
constexpr uint32_t kMaxFailures = 6;  // reaches kMaxBackoffS
constexpr int64_t kStableLogS = 600;  // a log that has lasted this long resets the failures
// A node that only reads replaces an abandoned log after this time. Short commands therefore never disturb others.
constexpr int64_t kReplaceAbandonedLogNs = 20 * kNsPerSec;

// The pauses before a node that can continue without a change of the record attempts one again.
constexpr int64_t kRetrySwapNs = 1 * kNsPerSec;
constexpr int64_t kRetryRefusedSwapNs = 60 * kNsPerSec;
constexpr int64_t kRetryOwnLogNs = 2 * kNsPerSec;

bool is_refusal(const Error& error) {
  return error.code == ErrorCode::not_supported || error.code == ErrorCode::permission_denied ||
         error.code == ErrorCode::read_only;
}

class RecordLogSource final : public LogSource {
 public:
  explicit RecordLogSource(RecordLogOptions options) : options_(std::move(options)), logs_(options_) {}

  Result<LogGrant> acquire(LogNeed need, uint64_t failed, Deadline deadline) override {
    deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxAcquireMs));
    bool swap_failed = false;
    for (int swaps = 0;;) {
      if (Result<void> read = read_record(deadline); !read) return std::unexpected(std::move(read.error()));
      Result<LogGrant> grant = make_grant(need, std::exchange(failed, 0), deadline);
      if (!grant) return grant;
      const bool is_blocked = need == LogNeed::write && !grant->may_write;
      const bool may_swap = is_blocked || (!swap_failed && now_ns() >= next_swap_ns_);
      if (const std::optional<EpochRecord> next = may_swap ? propose(*grant, need, deadline) : std::nullopt) {
        swap_failed = !swap(*next, ++swaps, deadline);
        if (swap_failed && is_blocked) {
          return fail(ErrorCode::unavailable,
                      fmt::format("cannot announce the write to other caches: {}. Changing the epoch record failed: {}",
                                  grant->reason, swap_error_));
        }
        continue;  // whatever the outcome, only a read grants a lease
      }
      // A record that names no log shows that the writers share none. Without a record, they probably do.
      if (grant->log == nullptr && grant->may_write && (seen_.version.empty() || options_.single_host)) {
        grant->lock_log = logs_.open_lock_log(deadline);
      }
      if (!is_blocked) return grant;
      if (Result<void> waited = wait_while_pending(deadline); !waited) return std::unexpected(waited.error());
    }
  }

 private:
  // The result of the last read.
  struct Observation {
    std::string version;                // "" = there is no record, or it may not be read
    std::optional<EpochRecord> record;  // nullopt also if it is damaged or of another version
    std::optional<Error> denial;        // of the read
    int64_t sent_ns = 0;
    int64_t first_seen_ns = 0;  // when a reply first had this version
  };

  int64_t now_ns() const { return options_.clock->monotonic_ns(); }
  int64_t now_unix_s() const { return options_.clock->wall_ns() / kNsPerSec; }

  Result<void> read_record(Deadline deadline) {
    const int64_t sent_ns = now_ns();
    Result<StoredEpoch> stored = options_.store->read_epoch(deadline);
    if (!stored) {
      // Credentials for a part of the tree, or only for writing, never see the record. Such a node cannot take part.
      if (has_seen_record_ || stored.error().code != ErrorCode::permission_denied) {
        return std::unexpected(std::move(stored.error()));
      }
      seen_ = {.denial = std::move(stored.error()), .sent_ns = sent_ns};
      return {};
    }
    std::optional<EpochRecord> record = decode_epoch_record(stored->bytes);
    const bool is_same = stored->version == seen_.version && record == seen_.record;
    seen_ = {.version = std::move(stored->version),
             .record = std::move(record),
             .sent_ns = sent_ns,
             .first_seen_ns = is_same ? seen_.first_seen_ns : now_ns()};
    if (seen_.record && seen_.record->epoch == takeover_epoch_) has_taken_over_ = true;
    has_seen_record_ = has_seen_record_ || !seen_.version.empty();
    return {};
  }

  Result<LogGrant> make_grant(LogNeed need, uint64_t failed, Deadline deadline) {
    const std::optional<EpochRecord>& record = seen_.record;
    bool has_lease = true;
    Result<LogGrant> grant;
    if (seen_.version.empty() && options_.single_host) {
      // The presence locks detect any process on this host that creates a record for another log.
      grant = logs_.open_ring(/*record_epoch=*/0, need, failed, deadline);
    } else if (seen_.version.empty()) {
      grant = logs_.without_log(/*record_epoch=*/0, /*may_write=*/true, describe_missing_record());
      has_lease = !rule_enabled(Rule::kNoLeaseWithoutRecord);
    } else if (!record) {
      grant = logs_.without_log(/*record_epoch=*/0, /*may_write=*/false,
                                "the backend's epoch record is damaged, or from another version of RAGFS. The next "
                                "write replaces it");
    } else if (record->pending && rule_enabled(Rule::kActiveEpochOnly)) {
      grant = logs_.without_log(record->epoch, /*may_write=*/false,
                                "the processes that use this backend are changing to another log");
    } else {
      grant = logs_.open(*record, need, failed, deadline);
    }
    if (grant) grant->valid_until_ns = seen_.sent_ns + (has_lease ? kHeldEpochLeaseNs : 0);
    return grant;
  }

  std::string describe_missing_record() const {
    const std::string cause =
        seen_.denial ? "cannot be read: " + seen_.denial->message : "is missing and cannot be created: " + swap_error_;
    return fmt::format(
        "the backend's epoch record {}. If only this host uses the backend, set cache.coordination.single_host: true",
        cause);
  }

  // Returns the record that should replace the one that was read, if any.
  std::optional<EpochRecord> propose(const LogGrant& grant, LogNeed need, Deadline deadline) {
    if (seen_.denial) return std::nullopt;
    if (seen_.version.empty()) {
      EpochRecord first = new_record(/*failures=*/0);
      first.pending = has_seen_record_;  // leases on a deleted record may still be running
      logs_.name_own_log(first, deadline);
      return first;
    }
    // A damaged record is treated like one that names a log which this node cannot use.
    const EpochRecord current = seen_.record.value_or(EpochRecord{.log = LogKind::host});
    if (current.pending) {
      if (now_ns() < seen_.first_seen_ns + kEpochLeaseNs && rule_enabled(Rule::kEpochWait)) return std::nullopt;
      EpochRecord active = current;
      active.pending = false;
      return active;
    }
    if (grant.may_write) return need == LogNeed::background ? propose_improvement(current, deadline) : std::nullopt;
    // This node cannot use the log that the record names. A writer always proposes another one. Others do so
    // only if the log is lost or seems abandoned.
    const uint32_t failures = age_s(current) >= kStableLogS ? 0 : std::min(current.failures, kMaxFailures);
    if (need != LogNeed::write && !logs_.has_lost_log(current)) {
      return need == LogNeed::background ? propose_takeover(current, failures, deadline) : std::nullopt;
    }
    EpochRecord next = new_record(std::min(failures + 1, kMaxFailures));
    // After a second failure, the writers probably cannot use each other's logs. The new record then names no log.
    if (failures == 0 && !logs_.is_redis_down(current)) logs_.name_own_log(next, deadline);
    return next;
  }

  // Replaces a log that seems abandoned. It may have a live writer, so a node does this only once. It is not counted as
  // a failure, because every restart of a container leaves such a log behind.
  std::optional<EpochRecord> propose_takeover(const EpochRecord& current, uint32_t failures, Deadline deadline) {
    if (has_taken_over_ || now_ns() < seen_.first_seen_ns + kReplaceAbandonedLogNs ||
        !logs_.may_be_abandoned(current)) {
      return std::nullopt;
    }
    std::optional<EpochRecord> next = propose_own_log(failures, deadline);
    if (next) takeover_epoch_ = next->epoch;
    return next;
  }

  // For an active record that this node can work with. Proposes this node's own log in two cases: the record has named
  // no log for the backoff time, or its read lease differs from this node's setting.
  std::optional<EpochRecord> propose_improvement(const EpochRecord& current, Deadline deadline) {
    const int64_t backoff_s = std::min(kFirstBackoffS << std::min(current.failures, kMaxFailures), kMaxBackoffS);
    const bool retries_log = current.log == LogKind::none && age_s(current) >= backoff_s;
    // A node compares its setting only once, so that nodes with different settings do not alternate.
    const bool changes_lease = current.log == LogKind::redis && !std::exchange(has_compared_read_lease_, true) &&
                               current.read_lease_ms != options_.read_lease_ms;
    if (!retries_log && !changes_lease) return std::nullopt;
    return propose_own_log(changes_lease && age_s(current) >= kStableLogS ? 0 : current.failures, deadline);
  }

  // Returns nullopt while this node's own log does not work.
  std::optional<EpochRecord> propose_own_log(uint32_t failures, Deadline deadline) {
    if (now_ns() < next_own_log_ns_) return std::nullopt;
    EpochRecord next = new_record(failures);
    if (logs_.name_own_log(next, deadline)) return next;
    next_own_log_ns_ = now_ns() + kRetryOwnLogNs;
    return std::nullopt;
  }

  // A pending record without a log.
  EpochRecord new_record(uint32_t failures) const {
    return {.epoch = random_u64(),
            .pending = true,
            .tree_hash = options_.tree.tree_hash,
            .failures = failures,
            .changed_at_unix_s = static_cast<uint32_t>(now_unix_s())};
  }

  // The time since this node first saw the record is a lower bound, in case the writer's clock was ahead.
  int64_t age_s(const EpochRecord& record) const {
    return std::max(now_unix_s() - record.changed_at_unix_s, (now_ns() - seen_.first_seen_ns) / kNsPerSec);
  }

  // Returns false, and sets swap_error_, after an error. Losing to another node is no error. `attempt` counts from 1.
  bool swap(const EpochRecord& next, int attempt, Deadline deadline) {
    Result<bool> swapped;
    if (attempt > kMaxSwapsPerAcquire) {
      swapped = fail(ErrorCode::would_block, "too many conflicts with other processes");
    } else {
      swapped = options_.store->swap_epoch(seen_.version, encode_epoch_record(next), deadline);
    }
    if (swapped) return true;
    swap_error_ = swapped.error().message;
    next_swap_ns_ = now_ns() + (is_refusal(swapped.error()) ? kRetryRefusedSwapNs : kRetrySwapNs);
    return false;
  }

  // Sleeps until this node may make the record active, or until another node may have done so.
  Result<void> wait_while_pending(Deadline deadline) const {
    const Deadline wake = Deadline::in_ns(std::min(seen_.first_seen_ns + kEpochLeaseNs - now_ns(), kPendingPollNs));
    OneShotEvent never;
    wait_interruptibly(never, Deadline::earlier(wake, deadline));
    if (!deadline.expired() && !is_interrupted()) return {};
    return fail(ErrorCode::timeout, "timed out while the users of this backend changed to another log; try again");
  }

  const RecordLogOptions options_;
  LogOpener logs_;
  Observation seen_;
  bool has_seen_record_ = false;
  bool has_compared_read_lease_ = false;
  std::optional<uint64_t> takeover_epoch_;  // of the last proposal of propose_takeover()
  bool has_taken_over_ = false;             // that proposal has been stored
  std::string swap_error_;                  // of the last swap that failed
  int64_t next_swap_ns_ = 0;
  int64_t next_own_log_ns_ = 0;
};

}  // namespace

std::unique_ptr<LogSource> make_record_log_source(RecordLogOptions options) {
  return std::make_unique<RecordLogSource>(std::move(options));
}

}  // namespace ragfs
