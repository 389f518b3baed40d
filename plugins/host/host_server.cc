#include "plugins/host/host_server.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "ragfs/base/hash.h"
#include "ragfs/base/thread_pool.h"
#include "ragfs/clock.h"

namespace ragfs::engine {
namespace {

constexpr size_t kMaxFrames = 64;  // per worker and round

}  // namespace

HostServer::HostServer(HostServerConfig config, Plugin& plugin) : config_(config), plugin_(plugin) {}

void HostServer::run() {
  ThreadPool workers({.name = "ragfs-engine", .max_threads = config_.workers}, [this] { work(); });
  for (uint32_t i = 0; i < config_.workers; ++i) (void)workers.wake();  // without any thread, the host exits
  workers.stop();                                                       // waits until stop() ends work()
}

void HostServer::stop() {
  stopped_ = true;
  ::shutdown(config_.socket_fd, SHUT_RDWR);
}

void HostServer::work() {
  std::vector<Request> requests;
  while (!stopped_) {
    requests.clear();
    ++idle_;
    const bool received = receive_frame(true, requests);
    const bool last_idle = --idle_ == 0;
    if (!received) break;
    while (last_idle && requests.size() < kMaxFrames && receive_frame(false, requests)) {
    }
    if (!stopped_) handle(requests);
  }
  stop();
}

bool HostServer::receive_frame(bool wait, std::vector<Request>& out) {
  thread_local std::array<char, sizeof(FrameHeader) + kMaxBodyBytes> packet;
  const ssize_t size =
      TEMP_FAILURE_RETRY(::recv(config_.socket_fd, packet.data(), packet.size(), wait ? 0 : MSG_DONTWAIT));
  if (size <= 0) return false;
  (void)arena_handoff_.load(std::memory_order_acquire);
  const auto frame = read_frame({packet.data(), static_cast<size_t>(size)});
  out.push_back({});
  if (frame) {
    out.back().header = frame->header;
    out.back().body = frame->body;
    auto view = read_request({out.back().header, out.back().body}, config_.arena_bytes);
    if (view) {
      out.back().view = *std::move(view);
      return true;
    }
  }
  out.clear();
  stop();  // protocol violation
  return false;
}

void HostServer::handle(std::vector<Request>& requests) {
  std::vector<Request*> gets;
  for (Request& request : requests) {
    if (static_cast<Op>(request.header.op) == Op::get) gets.push_back(&request);
  }
  handle_gets(gets);
  for (const Request& request : requests) {
    if (static_cast<Op>(request.header.op) != Op::get) handle_other(request);
  }
}

std::vector<ragfs_engine_v1_item> HostServer::items_of(const Request& request) const {
  std::vector<ragfs_engine_v1_item> items;
  items.reserve(request.view.items.size());
  for (size_t i = 0; i < request.view.items.size(); ++i) {
    const WireItem& item = request.view.items[i];
    items.push_back({.key = request.view.keys[i].data(),
                     .key_size = item.key_size,
                     .status = RAGFS_ENGINE_INTERNAL,
                     .data = config_.arena + item.offset,
                     .capacity = item.capacity,
                     .size = item.size,
                     .ttl_ms = item.ttl_ms,
                     .engine_code = 0,
                     .flags = item.flags});
  }
  return items;
}

void HostServer::handle_gets(std::vector<Request*>& gets) {
  if (gets.empty()) return;
  std::vector<ragfs_engine_v1_item> all;
  int64_t timeout_ms = 0;
  for (const Request* request : gets) {
    const auto items = items_of(*request);
    all.insert(all.end(), items.begin(), items.end());
    timeout_ms = std::max(timeout_ms, request->header.timeout_ms);
  }
  // Each item has its own status, so the status of the reply is always OK.
  plugin_.call(Op::get, all, Deadline::in_ms(timeout_ms));
  const std::string message = plugin_.last_error();
  size_t offset = 0;
  for (const Request* request : gets) {
    const size_t count = request->view.items.size();
    send_reply(*request, RAGFS_ENGINE_OK, std::span(all).subspan(offset, count), message);
    offset += count;
  }
}

void HostServer::handle_other(const Request& request) {
  const Op op = static_cast<Op>(request.header.op);
  const Deadline deadline = Deadline::in_ms(request.header.timeout_ms);
  auto items = items_of(request);
  int32_t status = RAGFS_ENGINE_OK;
  std::string message;
  switch (op) {
    case Op::put:
    case Op::erase:
    case Op::put_if_absent_tx:
      plugin_.call(op, items, deadline);
      message = plugin_.last_error();
      break;
    case Op::health:
      status = plugin_.health(deadline);
      if (status != RAGFS_ENGINE_OK) message = plugin_.last_error();
      break;
    case Op::warnings:
      for (const std::string& line : plugin_.warnings()) message += line + "\n";
      break;
    case Op::ping: break;
    default: status = RAGFS_ENGINE_NOT_SUPPORTED; break;
  }
  send_reply(request, status, items, message);
}

void HostServer::send_reply(const Request& request, int32_t status, std::span<const ragfs_engine_v1_item> items,
                            std::string_view message) {
  std::vector<WireResult> results;
  results.reserve(items.size());
  for (const ragfs_engine_v1_item& item : items) {
    results.push_back({item.status, static_cast<uint32_t>(item.size), item.engine_code, 0});
  }
  FrameHeader header;
  header.op = request.header.op | kReplyBit;
  header.id = request.header.id;
  header.count = static_cast<uint32_t>(results.size());
  header.status = status;
  const std::string frame = make_frame(header, reply_body(results, message));
  arena_handoff_.fetch_add(1, std::memory_order_release);
  if (TEMP_FAILURE_RETRY(::send(config_.socket_fd, frame.data(), frame.size(), MSG_NOSIGNAL)) < 0) stop();
}

}  // namespace ragfs::engine
