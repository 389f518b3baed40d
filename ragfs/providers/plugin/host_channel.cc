#include "ragfs/providers/plugin/host_channel.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <iterator>

#include "ragfs/base/backoff.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/providers/plugin/get_batcher.h"
#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::engine {
namespace {

constexpr int64_t kPingMs = 1'000;
constexpr int64_t kExitMs = 5'000;  // for a host to disconnect from its engine before a restart
// One call must not occupy all threads of the host, because the other calls would wait behind it. A busy worker of
// openYuanrong 0.10.1 also leaves requests unanswered if dozens of batches arrive at once.
constexpr size_t kMaxChunksInFlight = 4;

// Returns how many of `items` fit into one request, limited by key count and by arena space. The arena is the
// shared memory that carries values to and from the host. A request may use a quarter of it, which leaves room for
// concurrent requests. An atomic put cannot be split, so it may use half.
size_t chunk_size(Op op, std::span<const ChannelItem> items, const EngineConfig& config, uint32_t max_keys) {
  const uint64_t max_bytes = config.arena_bytes / (op == Op::put_if_absent_tx ? 2 : 4);
  uint64_t bytes = 0;
  size_t count = 0;
  for (; count < items.size() && count < max_keys; ++count) {
    // Block sizes are powers of two, so a value may occupy twice its size.
    if (has_values(op)) bytes += 2 * (op == Op::get ? items[count].capacity : items[count].put_bytes());
    if (count > 0 && bytes > max_bytes) break;
  }
  return std::max<size_t>(count, 1);
}

// One call whose items are sent in several requests, a few of them at a time.
class ChunkedCall {
 public:
  ChunkedCall(HostSession& session, EngineStats& stats, Op op, Deadline deadline)
      : session_(session), stats_(stats), op_(op), deadline_(deadline) {}

  Result<void> send(std::span<ChannelItem> items) {
    if (in_flight_.size() == kMaxChunksInFlight) RAGFS_RETURN_IF_ERROR(receive_oldest());
    while (true) {
      // Waiting for arena space while holding some could deadlock. Receive this call's own replies first instead.
      const Deadline space_deadline = in_flight_.empty() ? deadline_ : Deadline::in_ms(0);
      auto request = session_.send(op_, items, space_deadline, deadline_);
      if (request) {
        in_flight_.push_back({*std::move(request), items});
        return {};
      }
      if (request.error().code != ErrorCode::would_block) return std::unexpected(request.error());
      if (in_flight_.empty()) {
        stats_.add(Event::arena_waits);
        return fail(ErrorCode::timeout, request.error().message);
      }
      RAGFS_RETURN_IF_ERROR(receive_oldest());
    }
  }

  // Receives the remaining replies. Returns the last message that was not empty.
  Result<std::string> finish() {
    while (!in_flight_.empty()) RAGFS_RETURN_IF_ERROR(receive_oldest());
    return std::move(message_);
  }

 private:
  struct Chunk {
    std::shared_ptr<HostSession::Request> request;
    std::span<ChannelItem> items;
  };

  Result<void> receive_oldest() {
    const Chunk chunk = std::move(in_flight_.front());
    in_flight_.pop_front();
    RAGFS_RETURN_IF_ERROR(session_.receive(*chunk.request, chunk.items, deadline_));
    if (!chunk.request->message.empty()) message_ = chunk.request->message;
    return {};
  }

  HostSession& session_;
  EngineStats& stats_;
  const Op op_;
  const Deadline deadline_;
  std::deque<Chunk> in_flight_;
  std::string message_;
};

}  // namespace

HostChannel::HostChannel(EngineConfig config, EngineStats& stats, StartOptions start_options)
    : config_(std::move(config)), stats_(stats), start_options_(std::move(start_options)) {
  supervisor_ = Thread("ragfs-host", [this] { supervise(); });
}

HostChannel::~HostChannel() {
  (void)close(Deadline::in_ms(0));
  supervisor_.join();
}

Result<std::shared_ptr<HostSession>> HostChannel::session() const {
  const MutexLock lock(mutex_);
  if (closing_) return fail(ErrorCode::unavailable, "the provider is closed");
  if (session_ != nullptr && !session_->ended()) return session_;
  return fail(ErrorCode::unavailable, last_failure_ ? last_failure_->message : "the engine has not responded yet");
}

Result<std::string> HostChannel::call(Op op, std::span<ChannelItem> items, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto session, this->session());
  if (op == Op::get && items.size() == 1 && items[0].capacity <= GetBatcher::kMaxBytes) {
    const auto got = session->get_batcher().get(items[0], deadline);
    if (got) return (*got)->message;
    if (got.error().code != ErrorCode::would_block) return std::unexpected(got.error());
    // The batcher did not send the item, so it is sent below in a request of its own.
  }

  ChunkedCall chunks(*session, stats_, op, deadline);
  const uint32_t max_keys = op == Op::put_if_absent_tx ? kMaxItems : session->abilities().max_batch_keys;
  for (std::span<ChannelItem> rest = items; !rest.empty();) {
    const size_t count = chunk_size(op, rest, config_, max_keys);
    if (op == Op::put_if_absent_tx && count < items.size()) {
      return fail(ErrorCode::too_large,
                  fmt::format("an atomic put of {} values needs more than half of arena_bytes ({})", items.size(),
                              config_.arena_bytes));
    }
    RAGFS_RETURN_IF_ERROR(chunks.send(rest.first(count)));
    rest = rest.subspan(count);
  }
  return chunks.finish();
}

Result<std::string> HostChannel::call_without_items(Op op, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto session, this->session());
  RAGFS_ASSIGN_OR_RETURN(const auto request, session->send(op, {}, deadline, deadline));
  RAGFS_RETURN_IF_ERROR(session->receive(*request, {}, deadline));
  const int32_t status = request->header.status;
  if (status == RAGFS_ENGINE_OK) return request->message;
  if (status == RAGFS_ENGINE_FULL) return fail(ErrorCode::full, request->message);
  return fail(status == RAGFS_ENGINE_TIMEOUT ? ErrorCode::timeout : ErrorCode::unavailable, request->message);
}

Result<void> HostChannel::restart(Deadline deadline) {
  const MutexLock lock(mutex_);
  const uint64_t next_start = starts_begun_ + 1;
  restart_requested_ = true;
  changed_.notify_all();
  while (!closing_ && starts_done_ < next_start && changed_.wait_until(mutex_, deadline)) {
  }
  if (closing_) return fail(ErrorCode::unavailable, "the provider is closed");
  if (starts_done_ < next_start) return fail(ErrorCode::timeout, "the engine host did not restart in time");
  if (last_failure_) return std::unexpected(*last_failure_);
  return {};
}

Result<void> HostChannel::health(Deadline deadline) {
  RAGFS_RETURN_IF_ERROR(call_without_items(Op::health, deadline));
  return {};
}

std::vector<std::string> HostChannel::warnings(Deadline deadline) {
  std::vector<std::string> out;
  const auto reply = call_without_items(Op::warnings, deadline);
  if (!reply) return out;
  std::string_view rest = *reply;
  while (!rest.empty()) {
    const size_t end = std::min(rest.find('\n'), rest.size());
    if (end > 0) out.emplace_back(rest.substr(0, end));
    rest.remove_prefix(std::min(end + 1, rest.size()));
  }
  return out;
}

Result<void> HostChannel::wait_for_start(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (starts_done_ == 0 && changed_.wait_until(mutex_, deadline)) {
  }
  if (session_ == nullptr && last_failure_ && last_failure_->code == ErrorCode::config) {
    return std::unexpected(*last_failure_);
  }
  return {};
}

Abilities HostChannel::abilities() const {
  const MutexLock lock(mutex_);
  return abilities_.value_or(config_.assumed);
}

std::string HostChannel::engine_version() const {
  const MutexLock lock(mutex_);
  return engine_version_;
}

void HostChannel::append_metrics(std::vector<ProviderMetric>& out) const {
  std::shared_ptr<HostSession> session;
  {
    const MutexLock lock(mutex_);
    session = session_;
  }
  out.push_back({"host_up", session != nullptr && !session->ended() ? 1.0 : 0.0});
  if (session == nullptr) return;
  out.push_back({"host_pid", static_cast<double>(session->pid())});
  out.push_back({"arena_used_bytes", static_cast<double>(session->used_bytes())});
  out.push_back({"pending_requests", static_cast<double>(session->pending_count())});
}

void HostChannel::log(std::string_view line) const {
  if (config_.log) config_.log(line);
}

void HostChannel::supervise() {
  Backoff backoff(config_.first_pause_ms, config_.max_pause_ms);
  while (true) {
    const int64_t began_ns = Clock::system().monotonic_ns();
    const bool started = run_host();
    // Reset the backoff after a host has run for a while.
    const int64_t uptime_ms = (Clock::system().monotonic_ns() - began_ns) / kNsPerMs;
    if (started && uptime_ms > config_.max_pause_ms) backoff.reset();
    const Deadline until = Deadline::in_ns(backoff.next_ns());
    const MutexLock lock(mutex_);
    starts_done_ = starts_begun_;
    changed_.notify_all();
    while (!closing_ && !restart_requested_ && changed_.wait_until(mutex_, until)) {
    }
    if (closing_) return;
  }
}

bool HostChannel::run_host() {
  {
    const MutexLock lock(mutex_);
    if (closing_) return false;
    ++starts_begun_;
    restart_requested_ = false;
  }
  const std::vector<std::string> options = config_.current_options();
  EngineConfig config = config_;
  config.options = options;
  if (start_options_) std::ranges::move(start_options_(), std::back_inserter(config.options));
  stats_.add(Event::host_starts);
  const auto ended = [this] {
    const MutexLock lock(mutex_);
    changed_.notify_all();
  };
  const auto cancelled = [this] {
    const MutexLock lock(mutex_);
    return closing_ || restart_requested_;  // the host may be reading a disk that has been fenced since
  };
  auto started = HostSession::start(config, stats_, Deadline::in_ms(config_.connect_timeout_ms), ended, cancelled);
  if (started) {
    if (auto checked = check_abilities(**started); !checked) started = std::unexpected(checked.error());
  }
  if (!started) {
    stats_.add(Event::host_failures);
    bool repeated = false;
    {
      const MutexLock lock(mutex_);
      repeated = last_failure_ && last_failure_->message == started.error().message;
      last_failure_ = started.error();
    }
    if (!repeated) log(fmt::format("{}: {}", config_.name, started.error().message));
    return false;
  }
  bool closing = false;
  {
    const MutexLock lock(mutex_);
    session_ = *started;
    abilities_ = abilities_.value_or((*started)->abilities());
    engine_version_ = (*started)->engine_version();
    last_failure_.reset();
    starts_done_ = starts_begun_;
    closing = closing_;
    changed_.notify_all();
  }
  if (closing) {
    (void)(*started)->end(Deadline::in_ms(0));  // close() ran before the session was published
  } else {
    monitor(**started, options);
  }
  return true;
}

Result<void> HostChannel::check_abilities(const HostSession& session) {
  const Abilities now = session.abilities();
  const MutexLock lock(mutex_);
  // The cache reads abilities() once, after wait_for_start(), and relies on the result. If the first start failed, that
  // result was `config_.assumed`. The first start itself is not checked, because it normally supplies the result.
  if (starts_done_ == 0) return {};
  const Abilities promised = abilities_.value_or(config_.assumed);
  // max_value_bytes is compared only with a limit that an earlier host reported. In `config_.assumed` it is UINT64_MAX,
  // so every engine that has a limit would be rejected.
  const bool downgraded = (promised.native_ttl && !now.native_ttl) || promised.atomic_put > now.atomic_put ||
                          (promised.whole_values && !now.whole_values) ||
                          (abilities_ && promised.max_value_bytes > now.max_value_bytes);
  if (!downgraded) return {};
  return fail(ErrorCode::config,
              "the engine has lost a capability since the first connection; restart RAGFS to use it");
}

// Returns when the channel closes, or after ending a host that has exited, hangs or must restart.
// A ping is sent every kPingMs, with at most one pending. Even without other requests, an unanswered ping reveals a
// hung host. The loop never waits for the host, so it keeps checking for hangs, close() and restart().
void HostChannel::monitor(HostSession& session, const std::vector<std::string>& options) {
  int64_t ping_at_ns = 0;
  std::shared_ptr<HostSession::Request> ping;
  bool closing = false;
  bool restarting = false;
  while (!closing && !restarting && !session.ended()) {
    const int64_t now_ns = Clock::system().monotonic_ns();
    if (session.oldest_pending_ns() / kNsPerMs > config_.hang_ms) {  // the age of the oldest pending request
      stats_.add(Event::host_kills);
      log(fmt::format("{}: the engine host has not replied for {} ms; killing it", config_.name, config_.hang_ms));
      break;
    }
    if (ping != nullptr && session.receive(*ping, {}, Deadline::in_ms(0))) ping.reset();
    if (ping == nullptr && now_ns >= ping_at_ns) {
      if (config_.current_options() != options) {
        log(fmt::format("{}: a secret file has changed; restarting the engine host to use it", config_.name));
        restarting = true;
        break;
      }
      // The expired deadlines only keep send() from blocking. The host ignores the timeout of a ping.
      if (auto request = session.send(Op::ping, {}, Deadline::in_ms(0), Deadline::in_ms(0))) ping = *std::move(request);
      ping_at_ns = now_ns + kPingMs * kNsPerMs;
    }
    const MutexLock lock(mutex_);
    if (!closing_ && !restart_requested_ && !session.ended()) {
      // A reply does not notify changed_, so a pending ping is polled every 20 ms.
      changed_.wait_until(mutex_, Deadline::in_ms(ping != nullptr ? 20 : kPingMs));
    }
    closing = closing_;
    restarting = restart_requested_;
  }
  {
    const MutexLock lock(mutex_);
    // close() may have ended the session since the last check. It gives the host time to exit, so do not kill it.
    if (closing_) return;
    session_.reset();
    last_failure_ = Error{ErrorCode::unavailable, "the engine host exited"};
  }
  // Kill the host if necessary, so that it cannot send a pending put to the engine later.
  (void)session.end(Deadline::in_ms(restarting ? kExitMs : 0));
  stats_.add(Event::host_exits);
  log(fmt::format("{}: the engine host exited; restarting it", config_.name));
}

Result<void> HostChannel::close(Deadline deadline) {
  std::shared_ptr<HostSession> session;
  {
    const MutexLock lock(mutex_);
    closing_ = true;
    session = session_;
    changed_.notify_all();
  }
  if (session == nullptr) return {};
  return session->end(deadline);
}

}  // namespace ragfs::engine
