#include "ragfs/clients/s3/http_session.h"

#include <poll.h>

#include <algorithm>
#include <cerrno>
#include <optional>
#include <span>

namespace ragfs::s3 {
namespace {

constexpr int64_t kStallCheckMs = 250;  // interval between checks for stalled transfers

}  // namespace

// A request gets its connection only now, because the caller may take long between start() and wait().
void HttpSession::send_queued() {
  for (const auto& [id, request] : std::exchange(queued_, {})) {
    running_.push_back({id, reservation_.take(request.is_mutating())});
    running_.back().loan.connection->start(request);
  }
}

std::vector<HttpSession::Completion> HttpSession::poll_once(int64_t timeout_ms) {
  std::vector<pollfd> sockets;
  for (const Running& running : running_) {
    const HttpConnection& connection = *running.loan.connection;
    sockets.insert(sockets.end(), connection.sockets().begin(), connection.sockets().end());
    if (const int64_t due_ms = connection.timeout_ms(); due_ms >= 0) timeout_ms = std::min(timeout_ms, due_ms);
  }
  if (::poll(sockets.data(), sockets.size(), static_cast<int>(timeout_ms)) < 0 && errno != EINTR) {
    for (pollfd& socket : sockets) socket.revents = socket.events;  // libcurl then tests each socket itself
  }

  std::vector<Completion> completed;
  std::span<const pollfd> rest = sockets;
  for (Running& running : running_) {
    const size_t count = running.loan.connection->sockets().size();
    std::optional<HttpResponse> response = running.loan.connection->advance(rest.first(count));
    rest = rest.subspan(count);
    if (!response) continue;
    completed.push_back({running.id, *std::move(response)});
    reservation_.give_back(std::exchange(running.loan, {}));
  }
  std::erase_if(running_, [](const Running& running) { return !running.loan.connection; });
  return completed;
}

std::vector<HttpSession::Completion> HttpSession::wait(Deadline deadline) {
  send_queued();
  std::vector<Completion> completed;
  do {
    completed = poll_once(std::min(deadline.remaining_ns() / kNsPerMs, kStallCheckMs));
  } while (completed.empty() && deadline.remaining_ns() >= kNsPerMs);
  reservation_.shrink_to(running_.size());
  return completed;
}

void HttpSession::cancel_all() {
  queued_.clear();
  for (Running& running : std::exchange(running_, {})) reservation_.give_back(std::move(running.loan));
}

}  // namespace ragfs::s3
