#include "ragfs/clients/s3/http_connection.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/clients/s3/tls_context.h"
#include "ragfs/clock.h"

namespace ragfs::s3 {
namespace {

// libcurl and OpenSSL take global locks. A child that is forked while one is held would inherit it locked and deadlock.
// Each DeferFork in this file makes fork() wait until the calls in its scope have returned.
bool curl_is_ready() {
  const DeferFork defer_fork;
  static const bool ready = curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;  // thread-safe since 7.84
  return ready;
}

HttpFault fault_of(CURLcode code) {
  switch (code) {
    case CURLE_OK: return HttpFault::none;
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_RESOLVE_PROXY:
    case CURLE_COULDNT_CONNECT:
    case CURLE_FAILED_INIT:
    case CURLE_SSL_CONNECT_ERROR: return HttpFault::not_sent;
    case CURLE_URL_MALFORMAT:
    case CURLE_UNSUPPORTED_PROTOCOL:
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE: return HttpFault::permanent;
    case CURLE_WRITE_ERROR:  // the response is too large
    case CURLE_OUT_OF_MEMORY: return HttpFault::unreadable;
    default: return HttpFault::lost;
  }
}

// Whether the server closes the connection after this response without saying so. The next request would race with
// that, and a write would then have an unknown outcome. MinIO does it after it has refused a conditional write, and
// Tinyproxy always.
bool closes_unannounced(const HttpResponse& response, bool is_mutating) {
  if (is_mutating && response.status == 412 && response.header("server") == "MinIO") return true;
  return response.header("via").contains("tinyproxy");
}

int watch_socket(CURL* /*easy*/, curl_socket_t fd, int what, void* watched, void* /*of_socket*/) {
  auto& sockets = *static_cast<std::vector<pollfd>*>(watched);
  std::erase_if(sockets, [fd](const pollfd& socket) { return socket.fd == fd; });
  if (what == CURL_POLL_REMOVE) return 0;
  const int events = ((what & CURL_POLL_IN) != 0 ? POLLIN : 0) | ((what & CURL_POLL_OUT) != 0 ? POLLOUT : 0);
  sockets.push_back({.fd = fd, .events = static_cast<int16_t>(events)});
  return 0;
}

int on_socket_opened(void* guards, curl_socket_t fd, curlsocktype /*purpose*/) {
  (*static_cast<std::map<int, ForkGuard>*>(guards))[fd] = close_on_fork(fd);
  return CURL_SOCKOPT_OK;
}

int close_socket(void* guards, curl_socket_t fd) {
  static_cast<std::map<int, ForkGuard>*>(guards)->erase(fd);
  // The kernel would keep sending an abandoned request for minutes, and deliver it when a network partition ends.
  if (int unsent_bytes = 0; ::ioctl(fd, SIOCOUTQ, &unsent_bytes) == 0 && unsent_bytes > 0) {
    const linger discard{.l_onoff = 1, .l_linger = 0};
    ::setsockopt(fd, SOL_SOCKET, SO_LINGER, &discard, sizeof discard);
  }
  return ::close(fd);
}

curl_slist* header_list(const Pairs& headers) {
  curl_slist* list = nullptr;
  for (const auto& [name, value] : headers) {
    // "name;" is libcurl's syntax for a header with an empty value.
    const std::string line = value.empty() ? name + ";" : fmt::format("{}: {}", name, value);
    list = curl_slist_append(list, line.c_str());
  }
  // Suppress headers that libcurl adds by default. Its Content-Type would not be signed, which Ceph refuses.
  for (const char* none : {"Expect:", "Accept:"}) list = curl_slist_append(list, none);
  if (std::ranges::count(headers, "content-type", &Pairs::value_type::first) == 0) {
    list = curl_slist_append(list, "Content-Type:");
  }
  return list;
}

}  // namespace

struct HttpConnection::Transfer {
  CURL* easy = nullptr;  // null if libcurl could not start the transfer
  std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers{nullptr, curl_slist_free_all};
  HttpResponse response;
  std::array<char, CURL_ERROR_SIZE> problem = {};
  int64_t stall_timeout_ms = 0;
  size_t max_response_bytes = 0;
  curl_off_t transferred_bytes = 0;
  int64_t last_progress_ns = 0;
  bool is_mutating = false;
  int sendings = 0;

  static size_t on_header(char* data, size_t size, size_t count, void* self) {
    HttpResponse& response = static_cast<Transfer*>(self)->response;
    std::string_view line(data, size * count);
    while (line.ends_with('\n') || line.ends_with('\r')) line.remove_suffix(1);
    if (line.starts_with("HTTP/")) response.headers.clear();  // discard the headers of an interim (1xx) response
    const size_t colon = line.find(':');
    if (colon == std::string_view::npos) return size * count;
    std::string name(line.substr(0, colon));
    std::ranges::transform(name, name.begin(), [](char c) { return c >= 'A' && c <= 'Z' ? char(c + 32) : c; });
    std::string_view value = line.substr(colon + 1);
    while (value.starts_with(' ')) value.remove_prefix(1);
    response.headers.emplace_back(std::move(name), value);
    return size * count;
  }

  // libcurl silently resends a request if a reused connection closes without a response. The server may already have
  // executed it, so abort the resend of a mutating request and let the caller decide.
  static int before_sending(void* self, char* /*remote*/, char* /*local*/, int /*remote_port*/, int /*local_port*/) {
    auto* const transfer = static_cast<Transfer*>(self);
    const bool is_resend = ++transfer->sendings > 1;
    return is_resend && transfer->is_mutating ? CURL_PREREQFUNC_ABORT : CURL_PREREQFUNC_OK;
  }

  static size_t on_body(char* data, size_t size, size_t count, void* self) {
    auto* const transfer = static_cast<Transfer*>(self);
    std::string& body = transfer->response.body;
    if (body.size() + size * count > transfer->max_response_bytes) return 0;
    if (body.empty()) {
      curl_off_t expected = 0;
      curl_easy_getinfo(transfer->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &expected);
      constexpr curl_off_t kMaxReserveBytes = 64 << 20;  // do not trust Content-Length beyond this
      if (expected > 0) body.reserve(static_cast<size_t>(std::min(expected, kMaxReserveBytes)));
    }
    body.append(data, size * count);
    return size * count;
  }
};

HttpConnection::HttpConnection(const HttpLimits& limits) : limits_(limits) {
  const DeferFork defer_fork;
  if (!curl_is_ready()) return;
  multi_ = curl_multi_init();
  easy_ = curl_easy_init();
  if (multi_ == nullptr || easy_ == nullptr) return;
  curl_multi_setopt(multi_, CURLMOPT_MAXCONNECTS, 1L);
  curl_multi_setopt(multi_, CURLMOPT_SOCKETFUNCTION, &watch_socket);
  curl_multi_setopt(multi_, CURLMOPT_SOCKETDATA, &watched_);
  tls_ = TlsContext::current(limits_, easy_);
}

HttpConnection::~HttpConnection() {
  const DeferFork defer_fork;
  if (transfer_) curl_multi_remove_handle(multi_, transfer_->easy);
  curl_easy_cleanup(easy_);
  curl_multi_cleanup(multi_);
}

void HttpConnection::set_connection_options() {
  curl_easy_setopt(easy_, CURLOPT_PATH_AS_IS, 1L);
  curl_easy_setopt(easy_, CURLOPT_PROTOCOLS_STR, "http,https");
  curl_easy_setopt(easy_, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(easy_, CURLOPT_BUFFERSIZE, 96L << 10);  // fewer system calls; malloc() would map a larger one
  curl_easy_setopt(easy_, CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  curl_easy_setopt(easy_, CURLOPT_CONNECTTIMEOUT_MS, static_cast<long>(limits_.connect_timeout_ms));
  curl_easy_setopt(easy_, CURLOPT_SOCKOPTFUNCTION, &on_socket_opened);
  curl_easy_setopt(easy_, CURLOPT_SOCKOPTDATA, &socket_guards_);
  curl_easy_setopt(easy_, CURLOPT_CLOSESOCKETFUNCTION, &close_socket);
  curl_easy_setopt(easy_, CURLOPT_CLOSESOCKETDATA, &socket_guards_);
  tls_->attach(easy_);
}

void HttpConnection::set_request_options(const HttpRequest& request) {
  curl_easy_setopt(easy_, CURLOPT_URL, request.url.c_str());
  if (request.bypass_proxy) curl_easy_setopt(easy_, CURLOPT_NOPROXY, "*");
  if (!limits_.http_proxy.empty() && request.url.starts_with("http://")) {
    curl_easy_setopt(easy_, CURLOPT_PROXY, limits_.http_proxy.c_str());
  }
  if (request.method == "HEAD") {
    curl_easy_setopt(easy_, CURLOPT_NOBODY, 1L);
  } else if (request.method != "GET") {
    if (request.method != "DELETE" || !request.body.empty()) {
      // POST mode sends a body from memory without a copy. CURLOPT_CUSTOMREQUEST then replaces the method's name.
      curl_easy_setopt(easy_, CURLOPT_POST, 1L);
      curl_easy_setopt(easy_, CURLOPT_POSTFIELDS, request.body.data() == nullptr ? "" : request.body.data());
      curl_easy_setopt(easy_, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    }
    curl_easy_setopt(easy_, CURLOPT_CUSTOMREQUEST, request.method.c_str());
  }
  transfer_->headers.reset(header_list(request.headers));
  curl_easy_setopt(easy_, CURLOPT_HTTPHEADER, transfer_->headers.get());
  curl_easy_setopt(easy_, CURLOPT_ERRORBUFFER, transfer_->problem.data());
  curl_easy_setopt(easy_, CURLOPT_HEADERFUNCTION, &Transfer::on_header);
  curl_easy_setopt(easy_, CURLOPT_HEADERDATA, transfer_.get());
  curl_easy_setopt(easy_, CURLOPT_PREREQFUNCTION, &Transfer::before_sending);
  curl_easy_setopt(easy_, CURLOPT_PREREQDATA, transfer_.get());
  curl_easy_setopt(easy_, CURLOPT_WRITEFUNCTION, &Transfer::on_body);
  curl_easy_setopt(easy_, CURLOPT_WRITEDATA, transfer_.get());
}

void HttpConnection::start(const HttpRequest& request) {
  RAGFS_DCHECK(!transfer_);
  transfer_ = std::make_unique<Transfer>();
  transfer_->stall_timeout_ms = request.stall_timeout_ms;
  transfer_->max_response_bytes = request.max_response_bytes;
  transfer_->last_progress_ns = Clock::system().monotonic_ns();
  transfer_->is_mutating = request.is_mutating();
  is_reusable_ = false;
  if (!tls_) return;
  const DeferFork defer_fork;
  set_connection_options();
  set_request_options(request);
  if (curl_multi_add_handle(multi_, easy_) == CURLM_OK) transfer_->easy = easy_;
}

int64_t HttpConnection::timeout_ms() const {
  long timeout_ms = 0;
  if (transfer_->easy != nullptr) curl_multi_timeout(multi_, &timeout_ms);
  return timeout_ms;
}

std::optional<int> HttpConnection::run(std::span<const pollfd> polled) {
  if (transfer_->easy == nullptr) return CURLE_FAILED_INIT;
  const DeferFork defer_fork;
  int running = 0;
  for (const pollfd& socket : polled) {
    if (socket.revents != 0) curl_multi_socket_action(multi_, socket.fd, 0, &running);
  }
  if (timeout_ms() == 0) curl_multi_socket_action(multi_, CURL_SOCKET_TIMEOUT, 0, &running);
  int left = 0;
  const CURLMsg* const ended = curl_multi_info_read(multi_, &left);
  if (ended == nullptr) return std::nullopt;
  return ended->data.result;
}

bool HttpConnection::has_stalled() {
  const int64_t now_ns = Clock::system().monotonic_ns();
  curl_off_t down = 0;
  curl_off_t up = 0;
  curl_easy_getinfo(easy_, CURLINFO_SIZE_DOWNLOAD_T, &down);
  curl_easy_getinfo(easy_, CURLINFO_SIZE_UPLOAD_T, &up);
  if (std::exchange(transfer_->transferred_bytes, down + up) != down + up) transfer_->last_progress_ns = now_ns;
  return now_ns - transfer_->last_progress_ns > transfer_->stall_timeout_ms * kNsPerMs;
}

HttpResponse HttpConnection::finish(int result) {
  const auto code = static_cast<CURLcode>(result);
  const std::unique_ptr<Transfer> transfer = std::move(transfer_);
  HttpResponse& response = transfer->response;
  if (transfer->easy != nullptr) {
    long status = 0;
    curl_easy_getinfo(easy_, CURLINFO_RESPONSE_CODE, &status);
    response.status = static_cast<int>(status);
    const DeferFork defer_fork;
    curl_multi_remove_handle(multi_, easy_);
    curl_easy_reset(easy_);  // the connection stays in the multi handle
  }
  was_closed_on_reuse_ = transfer->sendings > 1;
  is_reusable_ = code == CURLE_OK && !socket_guards_.empty() && !closes_unannounced(response, transfer->is_mutating);
  if (code == CURLE_OK) return std::move(response);

  // Without a sending, connecting has timed out, or a proxy has refused the tunnel. After one, the failure to connect
  // is that of libcurl's resend, and says nothing about the request that the server may have received.
  response.fault = fault_of(code);
  if (response.fault == HttpFault::lost && transfer->sendings == 0) response.fault = HttpFault::not_sent;
  if (response.fault != HttpFault::unreadable && transfer->sendings > 0 && transfer->is_mutating) {
    response.fault = HttpFault::lost;
  }
  if (code == CURLE_COULDNT_RESOLVE_HOST) response.stage = ConnectStage::name_lookup;
  if (code == CURLE_SSL_CONNECT_ERROR) response.stage = ConnectStage::tls_handshake;
  if (code == CURLE_PEER_FAILED_VERIFICATION) response.problem = tls_->file_problem();
  if (code == CURLE_ABORTED_BY_CALLBACK) response.problem = "the connection was closed without a response";
  if (!response.problem.empty()) return std::move(response);
  response.problem = transfer->problem[0] != '\0' ? transfer->problem.data() : curl_easy_strerror(code);
  // libcurl quotes the URL of a proxy that it cannot use, including the password.
  if (response.problem.contains('@')) {
    response.problem = std::string(curl_easy_strerror(code)) + "; check the proxy's URL";
  }
  return std::move(response);
}

std::optional<HttpResponse> HttpConnection::advance(std::span<const pollfd> polled) {
  if (const std::optional<int> code = run(polled)) return finish(*code);
  if (!has_stalled()) return std::nullopt;
  const int64_t stall_timeout_ms = transfer_->stall_timeout_ms;
  HttpResponse response = finish(CURLE_OPERATION_TIMEDOUT);
  response.fault = HttpFault::stalled;
  response.problem = fmt::format("no data transferred for {} ms", stall_timeout_ms);
  return response;
}

bool HttpConnection::is_closed() const {
  // Any input counts, because a TLS server sends an alert before it closes. libcurl 7 takes that for a sign of life.
  pollfd socket{.fd = socket_guards_.empty() ? -1 : socket_guards_.begin()->first, .events = POLLIN};
  return socket.fd < 0 || ::poll(&socket, 1, 0) != 0;
}

}  // namespace ragfs::s3
