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

constexpr int kLookMs = 50;  // how often a waiting relay looks whether the proxy is at its end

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

// One end of a connection, read message by message.
class HttpProxy::Wire {
 public:
  Wire(int fd, const std::atomic<bool>& stop) : fd_(fd), stop_(stop) {
    const int on = 1;
    ::setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  }
  ~Wire() {
    if (fd_ >= 0) ::close(fd_);
  }
  Wire(const Wire&) = delete;
  Wire& operator=(const Wire&) = delete;
  int fd() const { return fd_; }

  bool send(std::string_view bytes) const {
    while (!bytes.empty()) {
      const ssize_t sent = ::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (sent <= 0) return false;
      bytes.remove_prefix(static_cast<size_t>(sent));
    }
    return true;
  }
  // Up to the empty line, which is part of it.
  bool take_head(std::string& head) {
    size_t end = 0;
    while ((end = buffer_.find("\r\n\r\n")) == std::string::npos) {
      if (!fill()) return false;
    }
    head = take(end + 4);
    return true;
  }
  bool take_body(const std::string& head, std::string& body) {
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
    while (::poll(&wait, 1, kLookMs) == 0) {
      if (stop_.load()) return false;
    }
    char piece[65536];
    const ssize_t got = ::recv(fd_, piece, sizeof piece, 0);
    if (got <= 0) return false;
    buffer_.append(piece, static_cast<size_t>(got));
    return true;
  }

  const int fd_;
  const std::atomic<bool>& stop_;
  std::string buffer_;
};

HttpFate HttpFate::status(int status, const std::string& body) {
  HttpFate fate;
  fate.kind = Kind::answer;
  fate.text = "HTTP/1.1 " + std::to_string(status) + " X\r\nContent-Length: " + std::to_string(body.size()) +
              "\r\nContent-Type: application/xml\r\n\r\n" + body;
  return fate;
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

void HttpProxy::judge(std::function<HttpFate(const HttpSeen&)> judge) {
  const MutexLock lock(mutex_);
  judge_ = std::move(judge);
}

void HttpProxy::serve() {
  while (!stop_.load()) {
    pollfd wait{listener_, POLLIN, 0};
    if (::poll(&wait, 1, kLookMs) <= 0) continue;
    const int client = ::accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC);
    if (client < 0) continue;
    ++connections_;
    const MutexLock lock(mutex_);
    relays_.emplace_back([this, client] { relay(client); });
  }
}

void HttpProxy::relay(int fd) {
  Wire client(fd, stop_);
  const int server_fd = connect_to(server_port_);
  if (server_fd < 0) return;
  Wire server(server_fd, stop_);
  while (exchange(client, server)) {
  }
}

bool HttpProxy::stand_still(int client) {
  pollfd wait{client, POLLIN | POLLRDHUP, 0};
  while (!stop_.load() && ::poll(&wait, 1, kLookMs) == 0) {
  }
  return false;
}

bool HttpProxy::exchange(Wire& client, Wire& server) {
  HttpSeen seen;
  if (!client.take_head(seen.head) || !client.take_body(seen.head, seen.body)) return false;
  ++requests_;
  std::unique_ptr<std::atomic<uint64_t>, void (*)(std::atomic<uint64_t>*)> counted(
      &under_way_, [](std::atomic<uint64_t>* under_way) { --*under_way; });
  const uint64_t together = ++under_way_;
  for (uint64_t most = most_at_once_; most < together && !most_at_once_.compare_exchange_weak(most, together);) {
  }
  const size_t space = seen.head.find(' ');
  seen.method = seen.head.substr(0, space);
  seen.target = seen.head.substr(space + 1, seen.head.find(' ', space + 1) - space - 1);
  std::function<HttpFate(const HttpSeen&)> judge;
  {
    const MutexLock lock(mutex_);
    judge = judge_;
  }
  const HttpFate fate = judge ? judge(seen) : HttpFate();
  if (fate.delay_ms > 0 && fate.kind != HttpFate::Kind::trickle)
    std::this_thread::sleep_for(std::chrono::milliseconds(fate.delay_ms));
  if (fate.kind == HttpFate::Kind::answer) {
    counted.reset();
    return client.send(fate.text);
  }
  std::string head;
  std::string body;
  if (!server.send(seen.head) || !server.send(seen.body) || !server.take_head(head)) return false;
  if (seen.method != "HEAD" && !server.take_body(head, body)) return false;
  counted.reset();  // who has an answer may ask for the next thing at once
  switch (fate.kind) {
    case HttpFate::Kind::lose_answer: return false;
    case HttpFate::Kind::cut: client.send(head + body.substr(0, fate.after_bytes)); return false;
    case HttpFate::Kind::stall: client.send(head + body.substr(0, fate.after_bytes)); return stand_still(client.fd());
    case HttpFate::Kind::trickle:
      if (!client.send(head)) return false;
      for (size_t at = 0; at < body.size(); at += fate.after_bytes) {
        std::this_thread::sleep_for(std::chrono::milliseconds(fate.delay_ms));
        if (!client.send(std::string_view(body).substr(at, fate.after_bytes))) return false;
      }
      return true;
    default: return client.send(head + body);
  }
}

}  // namespace ragfs::proxy_test
