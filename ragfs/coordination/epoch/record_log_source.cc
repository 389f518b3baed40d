// RecordLogSource: reads the epoch record, grants its lease, and decides when to change it.
//
// Safety depends only on the following three rules, and not on which node changes the record or when:
// - Only an active record grants its log. The grant lasts for one epoch lease from the moment at which the read was
//   sent.
// - A record with a new epoch stays pending until some node has seen it unchanged for one epoch lease. All leases on
//   the previous record have then ended.
// - A missing record grants no lease, so the first record can be active at once.
//
// The policy in propose() only serves to avoid repeated stalls. A new epoch stalls all writes, so a node that can wait
// first asks whether another node still needs the present epoch. It asks by amending the record, which means changing
// it without starting a new epoch. That affects no lease. There are two kinds of amendment:
// - If the record names no log, each writer stores the ID of its own log in the record as a "claim". A node's own log
//   is the one in its configured Redis, or else its host's ring. Writers with different logs keep replacing each
//   other's claims. If a claim stays for several seconds, all writers therefore agree on that log.
// - If the record names a log that a reader cannot use, the reader sets a flag, the "challenge". Any node that uses the
//   log clears the flag. If the flag stays for several seconds, the log is therefore abandoned.
#include "ragfs/coordination/epoch/record_log_source.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <optional>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/coordination/epoch/epoch_record.h"
#include "ragfs/coordination/epoch/log_opener.h"
#include "ragfs/coordination/rules.h"

namespace ragfs {
namespace {

constexpr int64_t kEpochLeaseNs = kLeaseMs * kNsPerMs;
// A process relies on its epoch lease for 1 % less than the full time, to allow for clock drift.
constexpr int64_t kHeldEpochLeaseNs = kEpochLeaseNs - kEpochLeaseNs / 100;
constexpr int64_t kMaxAcquireMs = 60'000;
// A background read of the record is repeated if it has no answer after this time. The renewal starts one second before
// the lease ends, so the second attempt can still succeed in time.
constexpr int64_t kRepeatReadAfterMs = 400;
constexpr int kMaxSwapsPerAcquire = 16;
constexpr int64_t kPendingPollNs = 250 * kNsPerMs;

constexpr uint32_t kMaxFailures = 6;
// EpochRecord::failures counts the logs that were given up in quick succession. If the present log has lasted for this
// many seconds, that count starts again from 0.
constexpr int64_t kStableLogS = 600;
// How long an event counts as recent. A process counts as a writer for this long after its last write. It also reads
// the epoch record more often for this long after it has seen the record's flag `challenged`, so that it can answer the
// next challenge in time.
constexpr int64_t kRecentNs = 300 * kNsPerSec;

// Before a process starts a new epoch with its own log, it announces that in the epoch record, and gives the other
// processes time to object. They read the record twice a second. The first wait follows a challenge, which asks whether
// the present log is still used. The second follows a claim, which proposes a log while the record names none. Either
// wait plus the activation of the new epoch takes less than 10 s.
constexpr int64_t kChallengeWaitNs = 3'750 * kNsPerMs;
constexpr int64_t kClaimWaitNs = 4'750 * kNsPerMs;
// How long a process waits for objections to its proposed log (its claim) if its Redis was down. This wait is shorter,
// because the outage, and not a disagreement, is probably why the epoch record names no log.
constexpr int64_t kRepairedClaimWaitNs = 2'250 * kNsPerMs;
// How long a process waits before it starts a new epoch if the epoch record has another process's proposal of a log (a
// claim). This wait is the longest, so that the process that has made the proposal acts first.
constexpr int64_t kForeignClaimWaitNs = 5'750 * kNsPerMs;

// The pauses between two attempts to change the epoch record. They do not apply to a writer that cannot continue
// without the change.
constexpr int64_t kRetrySwapNs = 1 * kNsPerSec;
constexpr int64_t kRetryRefusedSwapNs = 60 * kNsPerSec;
constexpr int64_t kRetryOwnLogNs = 750 * kNsPerMs;
constexpr int64_t kRetryChallengeNs = 1'750 * kNsPerMs;
constexpr int64_t kRetryClaimNs = 400 * kNsPerMs;

constexpr int64_t kLongAgoNs = INT64_MIN / 2;

bool name_same_log(const EpochRecord& a, const EpochRecord& b) {
  return a.tree_hash == b.tree_hash && a.log_id == b.log_id;
}

// Returns a copy of `record` for a change within the same epoch. The copy's time is incremented, so that its bytes, and
// thus its version, differ from those of every earlier record. Suppose that a node sets `challenged`, a user of the log
// clears it, and a third node sets it again. With equal bytes, the first node could miss the answer, and replace a log
// that is in use.
EpochRecord amended(EpochRecord record) {
  ++record.changed_at_unix_s;
  return record;
}

bool is_refusal(const Error& error) {
  return error.code == ErrorCode::not_supported || error.code == ErrorCode::permission_denied ||
         error.code == ErrorCode::read_only;
}

class RecordLogSource final : public LogSource {
 public:
  explicit RecordLogSource(RecordLogOptions options) : options_(std::move(options)), logs_(options_) {}

  Result<LogGrant> acquire(LogNeed need, uint64_t failed, Deadline deadline) override {
    deadline = Deadline::earlier(deadline, Deadline::in_ms(kMaxAcquireMs));
    if (need == LogNeed::write) note_write();
    bool swap_failed = false;
    has_amended_ = false;
    for (int swaps = 0;;) {
      RAGFS_RETURN_IF_ERROR(read_record_promptly(need, deadline));
      RAGFS_ASSIGN_OR_RETURN(LogGrant grant, make_grant(need, std::exchange(failed, 0), deadline));
      // A blocked writer cannot continue until the record changes, so it may always try to swap the record. Any other
      // caller can continue with the present record, so it does not try again for a while after a failed swap.
      const bool is_blocked = need == LogNeed::write && !grant.may_write;
      const bool may_swap = is_blocked || (!swap_failed && now_ns() >= next_swap_ns_);
      const std::optional<EpochRecord> next = may_swap ? propose(grant, need, deadline) : std::nullopt;
      if (!next) {
        if (!is_blocked) return complete_grant(std::move(grant), need, deadline);
        RAGFS_RETURN_IF_ERROR(wait_while_pending(deadline));
        continue;
      }

      // Even a successful swap is followed by another read, because only a read grants a lease.
      swap_failed = !swap(*next, ++swaps, deadline);
      if (swap_failed && is_blocked) {
        return fail(ErrorCode::unavailable,
                    fmt::format("cannot announce the write to other caches: {}. Changing the epoch record failed: {}",
                                grant.reason, swap_error_));
      }
    }
  }

  bool note_write() override {
    written_at_ns_.store(now_ns(), std::memory_order_relaxed);
    // A short-lived command does not create or change the epoch record while it only reads, so the record may still be
    // missing at its first write. Return true until a write has been granted. That makes the writer call acquire(),
    // which creates the record if necessary.
    return options_.is_short_lived && !has_granted_write_;
  }

 private:
  // The result of the last read of the epoch record.
  struct Observation {
    // The epoch record's version. If the backend has denied the read, `version.exists` is false, as for a missing
    // record.
    EpochVersion version;
    std::optional<EpochRecord> record;  // nullopt if the record is missing, is damaged or has another format version.
    std::optional<Error> denial;        // Set if the backend has denied the read.
    int64_t sent_ns = 0;
    int64_t first_seen_ns = 0;  // When a read first returned this version.
  };

  int64_t now_ns() const { return options_.clock->monotonic_ns(); }
  int64_t now_unix_s() const { return options_.clock->wall_ns() / kNsPerSec; }
  bool is_writer() const { return now_ns() < written_at_ns_.load(std::memory_order_relaxed) + kRecentNs; }
  bool has_written() const { return written_at_ns_.load(std::memory_order_relaxed) != kLongAgoNs; }
  bool is_unchanged_for(int64_t ns) const { return now_ns() >= seen_.first_seen_ns + ns; }
  // True while the processes may be choosing a log. This process must then read the epoch record often, so that it can
  // object to another process's choice in time, or activate a new epoch.
  bool is_unsettled() const {
    if (!seen_.record || now_ns() + kRetrySwapNs < next_swap_ns_) return false;
    return seen_.record->pending || seen_.record->log == LogKind::none || now_ns() < contested_at_ns_ + kRecentNs;
  }

  void warn_if_unannounced(Deadline deadline) {
    constexpr std::string_view kEffect = "may serve old content, as after a change by another program";
    if (!options_.warn) return;
    if (seen_.denial && is_writer() && !options_.single_host && !std::exchange(has_warned_of_denial_, true)) {
      options_.warn(
          fmt::format("the epoch record cannot be read ({}), so other hosts {}. Allow these credentials to "
                      "read and write it, or set cache.shared: true on those hosts",
                      seen_.denial->message, kEffect));
    }
    if (has_checked_nesting_ || (options_.is_short_lived && !is_writer())) return;
    has_checked_nesting_ = true;
    const std::string outer =
        options_.store->find_enclosing_tree(Deadline::earlier(deadline, Deadline::in_ms(kLeaseMs)));
    if (outer.empty()) return;
    is_nested_ = true;
    options_.warn(
        fmt::format("this prefix is inside the tree {}, which has its own epoch record. After a write through "
                    "one of them, hosts that mount the other {}. Mount the same prefix everywhere, or set "
                    "cache.shared: true. Ignore this if nothing mounts that tree any more",
                    outer, kEffect));
  }

  // Reads the epoch record. If the previous read was fast, a background read is given up after kRepeatReadAfterMs and
  // sent again. Even a fast backend occasionally takes seconds to answer, and a new request is then usually answered
  // sooner than the slow one.
  Result<void> read_record_promptly(LogNeed need, Deadline deadline) {
    if (need == LogNeed::background && was_read_prompt_) {
      const Deadline repeat_at = Deadline::in_ms(kRepeatReadAfterMs);
      Result<void> read = read_record(Deadline::earlier(deadline, repeat_at));
      if (read || read.error().code != ErrorCode::timeout || is_interrupted()) return read;
    }
    const Deadline prompt_until = Deadline::in_ms(kRepeatReadAfterMs);
    Result<void> read = read_record(deadline);
    was_read_prompt_ = read && !prompt_until.expired();
    return read;
  }

  Result<void> read_record(Deadline deadline) {
    const int64_t sent_ns = now_ns();
    Result<StoredEpoch> stored = options_.store->read_epoch(deadline);
    if (!stored) {
      // Credentials that cover only a part of the tree, or allow only writing, can never read the record. Such a node
      // cannot take part in the protocol, and continues as if the record were missing. If the node has read the record
      // before, a denial is an ordinary error.
      if (has_seen_record_ || stored.error().code != ErrorCode::permission_denied) {
        return std::unexpected(std::move(stored.error()));
      }
      seen_ = {.denial = std::move(stored.error()), .sent_ns = sent_ns};
      return {};
    }
    logs_.set_incarnation(stored->incarnation);
    std::optional<EpochRecord> record = decode_epoch_record(stored->bytes);
    const bool is_same = stored->version == seen_.version && record == seen_.record;
    if (!record || !seen_.record || record->epoch != seen_.record->epoch || !name_same_log(*record, *seen_.record)) {
      claim_seen_ns_ = now_ns();
      if (record && seen_.record && has_written() && logs_.is_foreign(*record)) foreign_seen_ns_ = now_ns();
    }
    if (record && record->challenged) contested_at_ns_ = now_ns();
    seen_ = {.version = std::move(stored->version),
             .record = std::move(record),
             .sent_ns = sent_ns,
             .first_seen_ns = is_same ? seen_.first_seen_ns : now_ns()};
    has_seen_record_ = has_seen_record_ || seen_.version.exists;
    return {};
  }

  Result<LogGrant> make_grant(LogNeed need, uint64_t failed, Deadline deadline) {
    const std::optional<EpochRecord>& record = seen_.record;
    bool has_lease = true;
    Result<LogGrant> grant;
    if (!seen_.version.exists && options_.single_host) {
      // With `single_host`, use the host's log in shared memory although there is no epoch record. If another process
      // on this host creates a record that names another log, the presence locks detect that process.
      grant = logs_.open_ring(/*record_epoch=*/0, need, failed, deadline);
    } else if (!seen_.version.exists) {
      grant = logs_.without_log(/*record_epoch=*/0, /*may_write=*/true, describe_missing_record());
      if (awaits_first_write()) grant->startup = StartupPhase::awaiting_first_write;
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
    if (grant && grant->log != nullptr) {
      has_used_log_ = true;
      own_log_failed_ = false;
    }
    if (grant) grant->valid_until_ns = seen_.sent_ns + (has_lease ? kHeldEpochLeaseNs : 0);
    return grant;
  }

  // Fills in the remaining fields of the grant. This is the last step of a successful acquire().
  LogGrant complete_grant(LogGrant grant, LogNeed need, Deadline deadline) {
    // Without an invalidation log, writers can still take their IntentLocks in a separate "lock log". Provide that log
    // only if all writers probably use the same one, which is the case if there is no epoch record, or with
    // `single_host`. A record that names no log shows that the writers have failed to agree on a log.
    const bool may_share_log = !seen_.version.exists || options_.single_host;
    if (grant.log == nullptr && grant.may_write && may_share_log) grant.lock_log = logs_.open_lock_log(deadline);
    warn_if_unannounced(deadline);
    grant.has_unannounced_writes = has_warned_of_denial_ || is_nested_;
    grant.foreign_user_until_ns = foreign_seen_ns_ + kRecentNs;
    grant.renews_soon = is_unsettled();
    if (need == LogNeed::write) has_granted_write_ = true;
    return grant;
  }

  // True if the first write can be expected to create the epoch record: the last read of the record was not denied, and
  // no attempt to write it has failed. Call this only if the record is missing.
  bool awaits_first_write() const { return !seen_.denial && swap_error_.empty(); }

  std::string describe_missing_record() const {
    if (awaits_first_write()) return "the backend has no epoch record yet. The first write creates it";
    const std::string cause =
        seen_.denial ? "cannot be read: " + seen_.denial->message : "is missing and cannot be created: " + swap_error_;
    return fmt::format(
        "the backend's epoch record {}. If only this host uses the backend, set cache.coordination.single_host: true",
        cause);
  }

  // Returns the epoch record that this process should write in place of the record that it has just read, or nullopt if
  // no change is needed now.
  std::optional<EpochRecord> propose(const LogGrant& grant, LogNeed need, Deadline deadline) {
    if (seen_.denial || (options_.is_short_lived && !is_writer())) return std::nullopt;
    if (!seen_.version.exists) return propose_first(deadline);
    // A damaged record is treated like one that names a log which this node cannot use.
    const EpochRecord current = seen_.record.value_or(EpochRecord{.log = LogKind::host});
    if (current.pending) return propose_activation(current);
    if (current.log == LogKind::none) {
      if (need == LogNeed::read) return std::nullopt;
      return propose_claim(current, need, deadline);
    }

    const uint32_t failures = age_s(current) >= kStableLogS ? 0 : std::min(current.failures, kMaxFailures);
    if (!grant.may_write) return propose_replacement(current, need, failures, deadline);
    // Another process may have set `challenged` in the epoch record, to ask whether the log is still used. Normally the
    // background thread answers by clearing the flag. A short-lived command may exit before that thread does so, and
    // therefore answers during its write.
    const bool answers = need == LogNeed::write && options_.is_short_lived && current.challenged && !has_amended_;
    if (need == LogNeed::background || answers) return propose_as_user(current, failures, deadline);
    return std::nullopt;
  }

  // Returns the record to create if the backend has none.
  EpochRecord propose_first(Deadline deadline) {
    EpochRecord first = new_record(/*failures=*/0);
    // If this node has seen an epoch record before, that record was deleted, and other nodes may still rely on it until
    // their leases end. The new record then starts as pending, which forbids writes until those leases have ended.
    first.pending = has_seen_record_;
    logs_.name_own_log(first, deadline);
    return first;
  }

  // Returns the active form of the pending record `current`, or nullopt until all leases on the previous record have
  // ended.
  std::optional<EpochRecord> propose_activation(const EpochRecord& current) const {
    if (!is_unchanged_for(kEpochLeaseNs) && rule_enabled(Rule::kEpochWait)) return std::nullopt;
    EpochRecord active = current;
    active.pending = false;
    return active;
  }

  // Handles a record that names a log which this node cannot use. A writer always proposes a new epoch, because it
  // cannot write otherwise. A reader or the background thread proposes a new epoch only if the log is lost or
  // abandoned.
  std::optional<EpochRecord> propose_replacement(const EpochRecord& current, LogNeed need, uint32_t failures,
                                                 Deadline deadline) {
    const bool is_lost = logs_.has_lost_log(current);
    if (!is_lost && need == LogNeed::read) return std::nullopt;
    if (!is_lost && need == LogNeed::background) return propose_takeover(current, failures, deadline);

    own_log_failed_ = logs_.is_redis_down(current);
    if (!is_lost && !own_log_failed_) contested_at_ns_ = now_ns();
    // `failures` counts how often the writers have recently replaced each other's logs; if they keep doing so, the
    // record names no log (see below). Do not count this replacement if the log was lost, as after a restart of Redis,
    // because that is no disagreement between writers. Do not count it for a short-lived command either, because the
    // command exits soon, and the next writer can simply replace its log.
    EpochRecord next = new_record(is_lost || options_.is_short_lived ? failures : std::min(failures + 1, kMaxFailures));
    // Name this node's own log in the new record if the previous log was lost, or if no log was replaced recently
    // (`failures` is 0). Otherwise the writers probably cannot use each other's logs and would keep replacing them, so
    // the new record names no log. It also names none if this node's Redis is down.
    if ((failures == 0 || is_lost) && !own_log_failed_) logs_.name_own_log(next, deadline);
    return next;
  }

  // Replaces a log that this reader cannot use, if no other process needs that log. First sets the flag `challenged` in
  // the epoch record, and proposes the reader's own log if no user of the old log clears that flag. The replacement is
  // not counted in EpochRecord::failures, because it is normal: after every restart of a container, the record still
  // names the shared-memory log of the old container.
  std::optional<EpochRecord> propose_takeover(const EpochRecord& current, uint32_t failures, Deadline deadline) {
    // A process without a Redis setting normally does not challenge a Redis log, because the users of that log may only
    // be idle. It does so only if it has had a working log before, which the Redis log has since replaced. To get a
    // usable log again, it then sets `challenged` in the epoch record like any other reader, and proposes its own log
    // if no user of the Redis log clears the flag.
    const bool lacks_redis = current.log == LogKind::redis && !options_.open_redis && !has_used_log_;
    if (!seen_.record || lacks_redis || logs_.is_redis_down(current)) return std::nullopt;
    if (current.challenged) {
      return is_unchanged_for(kChallengeWaitNs) ? propose_own_log(failures, deadline) : std::nullopt;
    }
    if (now_ns() < next_challenge_ns_) return std::nullopt;
    next_challenge_ns_ = now_ns() + kRetryChallengeNs;
    EpochRecord next = amended(current);
    next.challenged = true;
    return next;
  }

  // Handles an epoch record that names the log which this process uses. If another process has asked whether that log
  // is still used (`challenged`), answers by clearing the flag. Proposes a new epoch if this process's configured read
  // lease differs from the record's.
  std::optional<EpochRecord> propose_as_user(const EpochRecord& current, uint32_t failures, Deadline deadline) {
    // If `challenged` is set while the log is in our host's shared memory, another host cannot reach that log and has
    // asked whether it is still used. If this process has a Redis, it does not answer by clearing the flag. Instead, it
    // later proposes the Redis log, which both hosts can use.
    if (current.challenged && current.log == LogKind::host && options_.open_redis) {
      return propose_takeover(current, failures, deadline);
    }
    if (current.challenged && !std::exchange(has_amended_, true)) {
      EpochRecord next = amended(current);
      next.challenged = false;
      return next;
    }
    // Start a new epoch if our configured read lease differs from the one in the epoch record, but check that only
    // once. Otherwise, nodes with different settings would keep replacing each other's epochs.
    const bool changes_lease = current.log == LogKind::redis && !std::exchange(has_compared_read_lease_, true) &&
                               current.read_lease_ms != options_.read_lease_ms;
    return changes_lease ? propose_own_log(failures, deadline) : std::nullopt;
  }

  // Handles an epoch record that names no log. Writes the ID of this writer's own log into the record as a proposal (a
  // "claim"). Once no writer objects, proposes a new epoch with that log.
  std::optional<EpochRecord> propose_claim(const EpochRecord& current, LogNeed need, Deadline deadline) {
    if (has_amended_) return std::nullopt;
    const bool is_background = need == LogNeed::background;
    const bool is_first = !own_claim_;
    // Test this node's own log before proposing it to the other writers. The background thread repeats the test
    // regularly. A write makes only the first test, and skips it if Redis is known to fail, so that the write does not
    // wait for Redis.
    if (is_background ? now_ns() >= next_claim_test_ns_ : is_first && !own_log_failed_) {
      own_claim_ = new_record(/*failures=*/0);
      if (!logs_.name_own_log(*own_claim_, deadline)) own_log_failed_ = true;
      next_claim_test_ns_ = now_ns() + kRetryOwnLogNs;
    }
    if (!own_claim_ || (!is_background && !is_first)) return std::nullopt;
    const bool is_own = own_claim_->log != LogKind::none && name_same_log(current, *own_claim_);
    // A writer proposes its own log by storing that log's ID in the epoch record (a claim). The background thread does
    // so unless the record already holds that claim. A write gets here at most once, and stores the claim even if the
    // record already holds it. The record's new version then shows other processes that a writer still wants this log,
    // even if each such writer is a short-lived command.
    if (is_writer() && (!is_own || !is_background)) {
      if (is_background && !is_unchanged_for(kRetryClaimNs)) return std::nullopt;
      has_amended_ = true;
      EpochRecord next = amended(current);
      next.tree_hash = own_claim_->tree_hash;
      next.log_id = own_claim_->log_id;
      return next;
    }
    if (!is_claim_agreed(is_own) || own_claim_->log == LogKind::none) return std::nullopt;
    return propose_own_log(current.failures, deadline);
  }

  // True once the other writers have had enough time to object to the log that the epoch record proposes (the claim).
  // `is_own` says whether that is this process's own log.
  bool is_claim_agreed(bool is_own) const {
    if (!is_own) return is_unchanged_for(kForeignClaimWaitNs);
    const int64_t wait_ns = own_log_failed_ ? kRepairedClaimWaitNs : kClaimWaitNs;
    return now_ns() >= claim_seen_ns_ + wait_ns;
  }

  // Returns the record for a new epoch that uses this process's own log. The record is pending (not yet active).
  // Returns nullopt while that log does not work.
  std::optional<EpochRecord> propose_own_log(uint32_t failures, Deadline deadline) {
    if (now_ns() < next_own_log_ns_) return std::nullopt;
    EpochRecord next = new_record(failures);
    if (logs_.name_own_log(next, deadline)) return next;
    next_own_log_ns_ = now_ns() + kRetryOwnLogNs;
    return std::nullopt;
  }

  // Returns the record for a new epoch. The record is pending (not yet active), and names no log.
  EpochRecord new_record(uint32_t failures) const {
    return {.epoch = random_u64(),
            .pending = true,
            .tree_hash = options_.tree.tree_hash,
            .failures = failures,
            .changed_at_unix_s = static_cast<uint32_t>(now_unix_s())};
  }

  // Returns the record's age in seconds. The time in the record makes it look too young if its writer's clock was
  // ahead, so the age is at least the time since this node first saw the record.
  int64_t age_s(const EpochRecord& record) const {
    return std::max(now_unix_s() - record.changed_at_unix_s, (now_ns() - seen_.first_seen_ns) / kNsPerSec);
  }

  // Tries to replace the record by `next` with compare-and-swap. After an error, sets swap_error_ and returns false. If
  // another node has changed the record first, that is not an error. `attempt` counts from 1.
  bool swap(const EpochRecord& next, int attempt, Deadline deadline) {
    Result<EpochStore::Swap> swapped;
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
    sleep_interruptibly(Deadline::earlier(wake, deadline));
    if (!deadline.expired() && !is_interrupted()) return {};
    return fail(ErrorCode::timeout, "timed out while the users of this backend changed to another log; try again");
  }

  const RecordLogOptions options_;
  LogOpener logs_;
  Observation seen_;
  bool has_seen_record_ = false;
  bool has_compared_read_lease_ = false;
  bool has_used_log_ = false;
  // True if the running acquire() has already tried to store a proposed log in the epoch record, or to clear the
  // record's flag `challenged`.
  bool has_amended_ = false;
  bool own_log_failed_ = false;  // True if this node's Redis has failed since the node last used a log.
  bool has_warned_of_denial_ = false;
  bool has_checked_nesting_ = false;
  bool is_nested_ = false;
  bool was_read_prompt_ = false;
  // The log that this process proposes while the epoch record names none. It is the process's own log, or no log if the
  // last test of that log failed.
  std::optional<EpochRecord> own_claim_;
  std::string swap_error_;  // The error message of the last failed attempt to write the epoch record.
  std::atomic<int64_t> written_at_ns_{kLongAgoNs};
  std::atomic<bool> has_granted_write_{false};
  // When this process last saw `challenged` in the epoch record, or replaced the log of another process.
  int64_t contested_at_ns_ = kLongAgoNs;
  int64_t claim_seen_ns_ = 0;  // When a read of the epoch record first returned the present epoch and log ID.
  // When the epoch record last changed to name or propose a log that this process does not share. Changes before this
  // process's first write do not count.
  int64_t foreign_seen_ns_ = kLongAgoNs;
  int64_t next_claim_test_ns_ = 0;
  int64_t next_challenge_ns_ = 0;
  int64_t next_swap_ns_ = 0;
  int64_t next_own_log_ns_ = 0;
};

}  // namespace

std::unique_ptr<LogSource> make_record_log_source(RecordLogOptions options) {
  return std::make_unique<RecordLogSource>(std::move(options));
}

}  // namespace ragfs
