#include "tests/proxy/http_proxy.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <memory>

namespace ragfs::proxy_test {
namespace {

constexpr int kStopCheckMs = 50;  // interval at which waiting threads check the stop flag

int connect_to(uint16_t port) {
  const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  address.sin_port = htons(port);
  if (fd >= 0 && ::connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0) return fd;
  if (fd >= 0) ::close(fd);
  return -1;
}

std::string lower(std::string text) {
  std::ranges::transform(text, text.begin(), [](unsigned char c) { return static_cast<char>(std::tolower(c)); });
  return text;
}

std::string header(const std::string& head, const std::string& name) {
  const std::string all = lower(head);
  const size_t at = all.find("\r\n" + name + ":");
  if (at == std::string::npos) return "";
  const size_t from = all.find_first_not_of(' ', at + name.size() + 3);
  return all.substr(from, all.find("\r\n", from) - from);
}

}  // namespace

// A socket with a buffer for reading HTTP messages.
class HttpProxy::Socket {
 public:
  Socket(int fd, const std::atomic<bool>& stop) : fd_(fd), stop_(stop) {
    const int on = 1;
    ::setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  }
  ~Socket() {
    if (fd_ >= 0) ::close(fd_);
  }
  Socket(const Socket&) = delete;
  Socket& operator=(const Socket&) = delete;
  int fd() const { return fd_; }

  bool send(std::string_view bytes) const {
    while (!bytes.empty()) {
      const ssize_t sent = ::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (sent <= 0) return false;
      bytes.remove_prefix(static_cast<size_t>(sent));
    }
    return true;
  }
  // Reads the start line and headers, including the final empty line.
  bool read_head(std::string& head) {
    size_t end = 0;
    while ((end = buffer_.find("\r\n\r\n")) == std::string::npos) {
      if (!fill()) return false;
    }
    head = take(end + 4);
    return true;
  }
  bool read_body(const std::string& head, std::string& body) {
    if (header(head, "transfer-encoding") == "chunked") {
      size_t end = 0;
      while ((end = buffer_.find("0\r\n\r\n")) == std::string::npos) {
        if (!fill()) return false;
      }
      body = take(end + 5);
      return true;
    }
    const std::string length = header(head, "content-length");
    const size_t bytes = length.empty() ? 0 : std::strtoull(length.c_str(), nullptr, 10);
    while (buffer_.size() < bytes) {
      if (!fill()) return false;
    }
    body = take(bytes);
    return true;
  }

 private:
  std::string take(size_t bytes) {
    std::string taken = buffer_.substr(0, bytes);
    buffer_.erase(0, bytes);
    return taken;
  }
  bool fill() {
    pollfd wait{fd_, POLLIN, 0};
    while (::poll(&wait, 1, kStopCheckMs) == 0) {
      if (stop_.load()) return false;
    }
    char chunk[65536];
    const ssize_t got = ::recv(fd_, chunk, sizeof chunk, 0);
    if (got <= 0) return false;
    buffer_.append(chunk, static_cast<size_t>(got));
    return true;
  }

  const int fd_;
  const std::atomic<bool>& stop_;
  std::string buffer_;
};

ProxyAction ProxyAction::status(int status, const std::string& body) {
  ProxyAction action;
  action.kind = Kind::respond;
  action.text = "HTTP/1.1 " + std::to_string(status) + " X\r\nContent-Length: " + std::to_string(body.size()) +
                "\r\nContent-Type: application/xml\r\n\r\n" + body;
  return action;
}

HttpProxy::HttpProxy(uint16_t server_port)
    : server_port_(server_port), listener_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  const bool listening = ::bind(listener_, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0 &&
                         ::listen(listener_, 128) == 0 &&
                         ::getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size) == 0;
  if (!listening) std::abort();
  port_ = ntohs(address.sin_port);
  server_ = std::thread([this] { serve(); });
}

HttpProxy::~HttpProxy() {
  stop_ = true;
  server_.join();
  ::close(listener_);
  std::vector<std::thread> relays;
  {
    const MutexLock lock(mutex_);
    relays.swap(relays_);
  }
  for (std::thread& relay : relays) relay.join();
}

void HttpProxy::set_handler(std::function<ProxyAction(const ProxyRequest&)> handler) {
  const MutexLock lock(mutex_);
  handler_ = std::move(handler);
}

void HttpProxy::serve() {
  while (!stop_.load()) {
    pollfd wait{listener_, POLLIN, 0};
    if (::poll(&wait, 1, kStopCheckMs) <= 0) continue;
    const int client = ::accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC);
    if (client < 0) continue;
    ++connections_;
    const MutexLock lock(mutex_);
    relays_.emplace_back([this, client] { relay(client); });
  }
}

void HttpProxy::relay(int fd) {
  Socket client(fd, stop_);
  const int server_fd = connect_to(server_port_);
  if (server_fd < 0) return;
  Socket server(server_fd, stop_);
  while (handle_request(client, server)) {
  }
}

bool HttpProxy::wait_for_close(int client) {
  pollfd wait{client, POLLIN | POLLRDHUP, 0};
  while (!stop_.load() && ::poll(&wait, 1, kStopCheckMs) == 0) {
  }
  return false;
}

bool HttpProxy::handle_request(Socket& client, Socket& server) {
  ProxyRequest request;
  if (!client.read_head(request.head) || !client.read_body(request.head, request.body)) return false;
  ++requests_;
  std::unique_ptr<std::atomic<uint64_t>, void (*)(std::atomic<uint64_t>*)> counted(
      &in_flight_, [](std::atomic<uint64_t>* in_flight) { --*in_flight; });
  const uint64_t current = ++in_flight_;
  for (uint64_t peak = peak_concurrency_; peak < current && !peak_concurrency_.compare_exchange_weak(peak, current);) {
  }
  const size_t space = request.head.find(' ');
  request.method = request.head.substr(0, space);
  request.target = request.head.substr(space + 1, request.head.find(' ', space + 1) - space - 1);
  std::function<ProxyAction(const ProxyRequest&)> handler;
  {
    const MutexLock lock(mutex_);
    handler = handler_;
  }
  const ProxyAction action = handler ? handler(request) : ProxyAction();
  if (action.delay_ms > 0 && action.kind != ProxyAction::Kind::trickle) {
    std::this_thread::sleep_for(std::chrono::milliseconds(action.delay_ms));
  }
  if (action.kind == ProxyAction::Kind::respond) {
    counted.reset();
    return client.send(action.text);
  }
  std::string head;
  std::string body;
  if (!server.send(request.head) || !server.send(request.body) || !server.read_head(head)) return false;
  if (request.method != "HEAD" && !server.read_body(head, body)) return false;
  counted.reset();  // before responding, because the client may send its next request immediately
  switch (action.kind) {
    case ProxyAction::Kind::drop_response: return false;
    case ProxyAction::Kind::cut: client.send(head + body.substr(0, action.after_bytes)); return false;
    case ProxyAction::Kind::stall:
      client.send(head + body.substr(0, action.after_bytes));
      return wait_for_close(client.fd());
    case ProxyAction::Kind::trickle:
      if (!client.send(head)) return false;
      for (size_t at = 0; at < body.size(); at += action.after_bytes) {
        std::this_thread::sleep_for(std::chrono::milliseconds(action.delay_ms));
        if (!client.send(std::string_view(body).substr(at, action.after_bytes))) return false;
      }
      return true;
    default: return client.send(head + body);
  }
}

}  // namespace ragfs::proxy_test
