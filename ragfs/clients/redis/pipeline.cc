#include "ragfs/clients/redis/pipeline.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"

namespace ragfs::redis {
namespace {

constexpr size_t kMaxOutgoingBytes = 64 << 20;

}  // namespace

Result<void> Pipeline::run(Request& request) {
  request.replies.reserve(request.reply_count);
  if (enqueue(request)) {
    if (request.is_writer_) flush(request);
    RAGFS_PAUSE_POINT("redis.sent");
    while (wait_or_become_reader(request) == WaitResult::became_reader) read_replies(request);
  }
  if (request.error_) return std::unexpected(*std::move(request.error_));
  return {};
}

bool Pipeline::enqueue(Request& request) {
  MutexLock lock(mutex_);
  if (broken_) {
    request.error_ = broken_;
    return false;
  }
  if (pending_.size() >= kMaxInFlight || outgoing_.size() >= kMaxOutgoingBytes) {
    request.error_ = Error{ErrorCode::would_block, fmt::format("redis {}: too many pending requests", server())};
    return false;
  }
  pending_.push_back(&request);
  load_.store(pending_.size(), std::memory_order_relaxed);
  request.sent = true;  // from here on, the writer may send the commands at any time
  request.is_writer_ = !writing_;
  if (writing_) outgoing_.append(request.commands);
  writing_ = true;
  return true;
}

void Pipeline::flush(Request& request) {
  std::string queued;
  std::string_view bytes = request.commands;
  for (;;) {
    const Result<void> written = transport_->write_all(bytes, request.deadline);
    MutexLock lock(mutex_);
    if (!written) fail_all_locked(written.error(), &request);
    if (broken_ || outgoing_.empty()) {
      writing_ = false;
      request.is_writer_ = false;
      return;
    }
    queued.clear();
    queued.swap(outgoing_);
    bytes = queued;
  }
}

Pipeline::WaitResult Pipeline::wait_or_become_reader(Request& request) {
  MutexLock lock(mutex_);
  while (!request.done_) {
    if (!reading_) {
      reading_ = true;
      return WaitResult::became_reader;
    }
    if (wait_interruptibly(request.changed_, mutex_, request.deadline) || request.done_) continue;
    fail_all_locked({ErrorCode::timeout, fmt::format("redis {}: timed out waiting for a reply", server())}, &request);
  }
  return WaitResult::done;
}

void Pipeline::read_replies(Request& request) {
  bool expect_wait = true;  // the reply has probably not arrived yet, so the first read starts with poll()
  for (;;) {
    const bool healthy = dispatch_replies(request);
    {
      MutexLock lock(mutex_);
      if (request.done_ || broken_ || !healthy) return release_reader_locked();
    }
    const Result<size_t> got = transport_->read_some(parser_.space(), expect_wait, request.deadline);
    if (!got) {
      MutexLock lock(mutex_);
      fail_all_locked(got.error(), &request);
      return release_reader_locked();
    }
    parser_.commit(*got);
    expect_wait = false;
  }
}

bool Pipeline::dispatch_replies(Request& reader) {
  for (;;) {
    Result<std::optional<RespValue>> reply = parser_.next();
    if (reply && !reply->has_value()) return true;
    MutexLock lock(mutex_);
    if (!reply) {
      fail_all_locked({reply.error().code, fmt::format("redis {}: {}", server(), reply.error().message)}, &reader);
      return false;
    }
    if (broken_) return false;
    deliver_locked(**std::move(reply), reader);
  }
}

void Pipeline::deliver_locked(RespValue reply, const Request& reader) {
  if (pending_.empty()) {
    return fail_all_locked(
        {ErrorCode::invalid_data, fmt::format("redis {}: received a reply without a request", server())}, nullptr);
  }
  Request& first = *pending_.front();
  first.replies.push_back(std::move(reply));
  if (first.replies.size() < first.reply_count) return;
  pending_.pop_front();
  load_.store(pending_.size(), std::memory_order_relaxed);
  first.done_ = true;
  if (&first != &reader) first.changed_.notify_one();
}

void Pipeline::release_reader_locked() {
  reading_ = false;
  // Wake the next reader. Skip the writer, which cannot read until its write has finished.
  const auto next = std::ranges::find_if(pending_, [](const Request* pending) { return !pending->is_writer_; });
  if (next != pending_.end()) (*next)->changed_.notify_one();
}

void Pipeline::fail_all_locked(const Error& error, const Request* cause) {
  if (broken_) return;
  // The other requests did not cause the error. They only lose their replies.
  const Error lost{ErrorCode::unavailable, fmt::format("connection closed: {}", error.message)};
  broken_ = lost;
  broken_flag_.store(true, std::memory_order_release);
  transport_->shut_down();
  for (Request* pending : pending_) {
    pending->error_ = pending == cause ? error : lost;
    pending->done_ = true;
    pending->changed_.notify_one();
  }
  pending_.clear();
  outgoing_.clear();
  load_.store(0, std::memory_order_relaxed);
}

void Pipeline::close(const Error& error) {
  MutexLock lock(mutex_);
  fail_all_locked(error, nullptr);
}

}  // namespace ragfs::redis
