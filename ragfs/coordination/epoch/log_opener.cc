#include "ragfs/coordination/epoch/log_opener.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/coordination/ring_log.h"

namespace ragfs {
namespace {

constexpr int64_t kReopenRedisNs = 1 * kNsPerSec;
// How long a process remembers why it could not use a log, in order to show that cause in its status. The time is long
// because the processes may alternate between trying a new log and having none, probably always for the same cause.
constexpr int64_t kKeepCauseNs = 600 * kNsPerSec;

// Tests the log by appending an empty mark. A poll would not be enough, because a Redis server that is out of memory,
// or lacks replicas, answers polls but rejects appends.
Result<void> test_append(InvalidationLog& log, Deadline deadline) {
  const LogEntry mark{.kind = LogEntryKind::mark, .id = random_u64() | 1};
  return drop_value(log.exchange(0, &mark, deadline));
}

std::string describe_redis_error(const Error& error) {
  if (error.code == ErrorCode::not_supported) return error.message;  // it already names the remedies
  const char* const advice = error.code == ErrorCode::not_found
                                 ? "If that server has restarted or was flushed, caching resumes by itself. Otherwise "
                                   "give all hosts the same cache.coordination.redis"
                                 : "Check the server of cache.coordination.redis";
  return fmt::format("{}. {}", error.message, advice);
}

}  // namespace

LogOpener::LogOpener(const RecordLogOptions& options)
    : options_(options), host_id_(host_id(options.tree.ring_directory)) {}

uint64_t LogOpener::grant_epoch(uint64_t record_epoch, std::string_view log_id) const {
  return hash64(log_id, record_epoch ^ incarnation_) | 1;
}

Result<LogGrant> LogOpener::open(const EpochRecord& record, LogNeed need, uint64_t failed, Deadline deadline) {
  if (record.log == LogKind::none) return without_log(record.epoch, /*may_write=*/true, describe_missing_log());
  if (options_.clock->monotonic_ns() - last_cause_ns_ > kKeepCauseNs) last_cause_.clear();
  if (record.tree_hash != options_.tree.tree_hash) {
    return unusable(record,
                    "another process uses this backend with other settings, such as another spelling of the endpoint. "
                    "Give all processes the same settings and the same version of RAGFS");
  }
  if (record.log == LogKind::host) {
    if (record.log_id == host_id_) return open_ring(record.epoch, need, failed, deadline);
    return unusable(record, fmt::format("another host or container has used this backend without Redis. If it has "
                                        "stopped or restarted, caching resumes by itself. Otherwise {}",
                                        options_.open_redis ? "give it the cache.coordination.redis of this host"
                                                            : "set cache.coordination.redis on all hosts"));
  }
  if (options_.open_redis) return open_redis(record, need, failed, deadline);
  return unusable(record,
                  "other processes coordinate this backend through Redis. Set cache.coordination.redis to that server");
}

LogGrant LogOpener::unusable(const EpochRecord& record, std::string cause) {
  last_cause_ = cause;
  last_cause_ns_ = options_.clock->monotonic_ns();
  return without_log(record.epoch, /*may_write=*/false, std::move(cause));
}

std::string LogOpener::describe_missing_log() const {
  constexpr std::string_view kState = "the writers of this backend share no working log, and will try again";
  if (own_log_error_) return fmt::format("{}. Last cause: {}", kState, describe_redis_error(*own_log_error_));
  if (!last_cause_.empty()) return fmt::format("{}. Last cause: {}", kState, last_cause_);
  return fmt::format("{}. Another process stopped using the previous log, and has reported the cause", kState);
}

Result<LogGrant> LogOpener::open_ring(uint64_t record_epoch, LogNeed need, uint64_t failed, Deadline deadline) {
  const auto epoch_of_ring = [&] { return grant_epoch(record_epoch, std::to_string(ring_epoch_)); };
  if (ring_source_ == nullptr) ring_source_ = make_host_log_source(options_.tree, *options_.clock);
  presence_.reset();
  Result<LogGrant> grant = ring_source_->acquire(need, failed == epoch_of_ring() ? ring_epoch_ : 0, deadline);
  if (!grant) return grant;
  ring_epoch_ = grant->epoch;
  grant->epoch = epoch_of_ring();
  return grant;
}

Result<LogGrant> LogOpener::open_redis(const EpochRecord& record, LogNeed need, uint64_t failed, Deadline deadline) {
  const uint64_t epoch = grant_epoch(record.epoch, record.log_id);
  if (redis_.id != record.log_id) redis_ = {.id = record.log_id};
  // Test the log before its first use, and after a request to it has failed. One failed request alone does not end the
  // epoch, because a new epoch delays the writes of all hosts. Once a test has failed, only writers and the background
  // thread repeat it, so that a reader does not wait for a failing server.
  const bool may_retry =
      need == LogNeed::write || (need == LogNeed::background && options_.clock->monotonic_ns() >= redis_.retry_at_ns);
  if (redis_.error ? may_retry : !redis_.was_used || failed == epoch) {
    const Result<void> tested = test_redis(deadline);
    // If the caller's deadline or an interrupt has ended the test, do not record an error, because the server may be
    // healthy.
    if (!tested && (deadline.expired() || is_interrupted())) return fail(ErrorCode::timeout, tested.error().message);
    redis_.error = tested ? std::nullopt : std::optional(tested.error());
    redis_.retry_at_ns = options_.clock->monotonic_ns() + kReopenRedisNs;
  }
  if (redis_.error) {
    return unusable(record, describe_redis_error(*redis_.error));
  }
  own_log_error_.reset();
  redis_.was_used = true;
  return LogGrant{.epoch = epoch,
                  .mode = CoordinationMode::redis,
                  .log = redis_.log,
                  .presence = untagged_presence(),
                  .read_lease_ns = record.read_lease_ms * kNsPerMs};
}

Result<void> LogOpener::test_redis(Deadline deadline) {
  // Open the log even if it is already open, in order to get a working connection for the append below. The server may
  // have closed the pooled connection. The poll that opening sends is then repeated on a new connection, whereas an
  // append must not be repeated and would fail.
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<InvalidationLog> log, options_.open_redis(redis_.id, deadline));
  // Keep the log object that was opened first, because every LogGrant of an epoch must point to the same object.
  if (redis_.log == nullptr) redis_.log = std::move(log);
  return test_append(*redis_.log, deadline);
}

LogGrant LogOpener::without_log(uint64_t record_epoch, bool may_write, std::string reason) {
  return {.epoch = grant_epoch(record_epoch, may_write ? "no log" : "no writes"),
          .presence = untagged_presence(),
          .may_write = may_write,
          .reason = std::move(reason)};
}

std::shared_ptr<InvalidationLog> LogOpener::open_lock_log(Deadline deadline) {
  const bool uses_ring = options_.single_host || !options_.open_redis;
  if (uses_ring && lock_log_ != nullptr && !lock_log_->is_replaced()) return lock_log_;
  if (options_.clock->monotonic_ns() < lock_log_retry_at_ns_) return nullptr;
  const Result<std::shared_ptr<InvalidationLog>> log =
      uses_ring ? ragfs::open_ring(options_.tree.ring_directory, options_.tree.tree_hash, false, *options_.clock)
                : options_.open_redis("", deadline);
  if (!log) lock_log_retry_at_ns_ = options_.clock->monotonic_ns() + kReopenRedisNs;
  // Keep the existing object if the log's ID is unchanged, because LogFollower starts again with an empty view whenever
  // a LogGrant points to another log object.
  if (!log || lock_log_ == nullptr || (*log)->id() != lock_log_->id()) lock_log_ = log.value_or(nullptr);
  return lock_log_;
}

std::shared_ptr<Presence> LogOpener::untagged_presence() {
  ring_source_.reset();
  if (presence_ == nullptr) presence_ = make_presence(options_.tree, /*tag=*/0);
  return presence_;
}

bool LogOpener::name_own_log(EpochRecord& record, Deadline deadline) {
  if (!options_.open_redis) {
    record.log = LogKind::host;
    record.log_id = host_id_;
    return true;
  }
  const Result<std::shared_ptr<InvalidationLog>> log = options_.open_redis("", deadline);
  const Result<void> tested = log ? test_append(**log, deadline) : std::unexpected(log.error());
  own_log_error_ = tested ? std::nullopt : std::optional(tested.error());
  if (!tested) return false;
  record.log = LogKind::redis;
  record.log_id = (*log)->id();
  record.read_lease_ms = static_cast<uint32_t>(options_.read_lease_ms);
  return true;
}

bool LogOpener::is_foreign(const EpochRecord& record) const {
  if (record.tree_hash != options_.tree.tree_hash) return true;
  if (record.log_id == host_id_ || record.log_id == EpochRecord().log_id) return false;
  // `record.log_id` is not the ID of this host's log in shared memory. With LogKind::host, it is therefore the ID of
  // another host's log. Otherwise it may be the ID of a Redis log. That log is known to be foreign only if this process
  // has no Redis configured.
  return record.log == LogKind::host || !options_.open_redis;
}

bool LogOpener::has_lost_log(const EpochRecord& record) const {
  return redis_.id == record.log_id && redis_.was_used && redis_.error && redis_.error->code == ErrorCode::not_found;
}

bool LogOpener::is_redis_down(const EpochRecord& record) const {
  return redis_.id == record.log_id && redis_.error && redis_.error->code != ErrorCode::not_found;
}

}  // namespace ragfs
