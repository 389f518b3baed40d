#include "ragfs/clients/s3/http_session.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

namespace ragfs::s3 {
namespace {

constexpr int64_t kStallCheckMs = 250;  // interval between checks for stalled transfers
constexpr long kMaxCachedConnections = 16;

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

void set_trust_and_proxy(CURL* easy, const HttpLimits& limits, const HttpRequest& request) {
  if (!limits.ca_file.empty()) {
    curl_easy_setopt(easy, CURLOPT_CAINFO, limits.ca_file.c_str());
    curl_easy_setopt(easy, CURLOPT_PROXY_CAINFO, limits.ca_file.c_str());
    curl_easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 1L);  // seconds; the default would ignore a new file for a day
  }
  if (!limits.ca_dir.empty()) {
    curl_easy_setopt(easy, CURLOPT_CAPATH, limits.ca_dir.c_str());
    curl_easy_setopt(easy, CURLOPT_PROXY_CAPATH, limits.ca_dir.c_str());
  }
  if (request.bypass_proxy) curl_easy_setopt(easy, CURLOPT_NOPROXY, "*");
  if (!limits.http_proxy.empty() && request.url.starts_with("http://")) {
    curl_easy_setopt(easy, CURLOPT_PROXY, limits.http_proxy.c_str());
  }
}

}  // namespace

struct HttpSession::Transfer {
  size_t id = 0;
  CURL* easy = nullptr;
  curl_slist* headers = nullptr;
  HttpResponse response;
  char problem[CURL_ERROR_SIZE] = {};
  int64_t stall_timeout_ms = 0;
  size_t max_response_bytes = 0;
  curl_off_t transferred_bytes = 0;
  int64_t last_progress_ns = 0;
  bool is_mutating = false;  // the method is neither GET nor HEAD
  bool was_sent = false;

  Transfer() = default;
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;
  ~Transfer() { curl_slist_free_all(headers); }

  // MinIO closes the connection after it has refused a conditional write, without saying so. The next request would
  // race with that, and a write would then have an unknown outcome.
  bool is_closed_unannounced() const {
    long status = 0;
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    return is_mutating && status == 412 && response.header("server") == "MinIO";
  }

  static size_t on_header(char* data, size_t size, size_t count, void* self) {
    auto* const transfer = static_cast<Transfer*>(self);
    HttpResponse& response = transfer->response;
    std::string_view line(data, size * count);
    while (line.ends_with('\n') || line.ends_with('\r')) line.remove_suffix(1);
    if (line.starts_with("HTTP/")) response.headers.clear();  // discard the headers of an interim (1xx) response
    if (line.empty() && transfer->is_closed_unannounced()) curl_easy_setopt(transfer->easy, CURLOPT_FORBID_REUSE, 1L);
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
  static int before_sending(void* self, char*, char*, int, int) {
    auto* const transfer = static_cast<Transfer*>(self);
    const bool is_resend = std::exchange(transfer->was_sent, true);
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

std::string_view HttpResponse::header(std::string_view name) const {
  for (const auto& [known, value] : headers) {
    if (known == name) return value;
  }
  return {};
}

HttpSession::HttpSession(const HttpLimits& limits)
    : limits_(limits), multi_(curl_is_ready() ? curl_multi_init() : nullptr) {
  if (multi_ != nullptr) curl_multi_setopt(multi_, CURLMOPT_MAXCONNECTS, kMaxCachedConnections);
}

HttpSession::~HttpSession() {
  const DeferFork defer_fork;
  cancel_all();
  for (void* easy : idle_) curl_easy_cleanup(easy);
  if (multi_ != nullptr) curl_multi_cleanup(multi_);
}

void HttpSession::watch_sockets(void* easy) {
  const curl_sockopt_callback opened = [](void* self, curl_socket_t fd, curlsocktype) {
    static_cast<HttpSession*>(self)->socket_guards_[fd] = close_on_fork(fd);
    return CURL_SOCKOPT_OK;
  };
  const curl_closesocket_callback closing = [](void* self, curl_socket_t fd) {
    static_cast<HttpSession*>(self)->socket_guards_.erase(fd);
    // The kernel would keep sending an abandoned request for minutes, and deliver it when a network partition ends.
    if (int unsent_bytes = 0; ::ioctl(fd, SIOCOUTQ, &unsent_bytes) == 0 && unsent_bytes > 0) {
      const linger discard{.l_onoff = 1, .l_linger = 0};
      ::setsockopt(fd, SOL_SOCKET, SO_LINGER, &discard, sizeof discard);
    }
    return ::close(fd);
  };
  curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, opened);
  curl_easy_setopt(easy, CURLOPT_SOCKOPTDATA, this);
  curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, closing);
  curl_easy_setopt(easy, CURLOPT_CLOSESOCKETDATA, this);
}

Result<void> HttpSession::start(size_t id, const HttpRequest& request) {
  auto transfer = std::make_unique<Transfer>();
  if (idle_.empty()) {
    transfer->easy = curl_easy_init();
  } else {
    transfer->easy = idle_.back();
    idle_.pop_back();
  }
  CURL* const easy = transfer->easy;
  if (easy == nullptr || multi_ == nullptr) return fail(ErrorCode::internal, "cannot initialize libcurl");
  transfer->id = id;
  transfer->stall_timeout_ms = request.stall_timeout_ms;
  transfer->max_response_bytes = request.max_response_bytes;
  transfer->last_progress_ns = Clock::system().monotonic_ns();
  for (const auto& [name, value] : request.headers) {
    // "name;" is libcurl's syntax for a header with an empty value.
    const std::string line = value.empty() ? name + ";" : fmt::format("{}: {}", name, value);
    transfer->headers = curl_slist_append(transfer->headers, line.c_str());
  }
  // Suppress headers that libcurl adds by default. Its Content-Type would not be signed, which Ceph refuses.
  for (const char* none : {"Expect:", "Accept:"}) transfer->headers = curl_slist_append(transfer->headers, none);
  if (std::ranges::count(request.headers, "content-type", &Pairs::value_type::first) == 0) {
    transfer->headers = curl_slist_append(transfer->headers, "Content-Type:");
  }
  curl_easy_setopt(easy, CURLOPT_URL, request.url.c_str());
  curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
  curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https");
  curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(easy, CURLOPT_BUFFERSIZE, 96L << 10);  // fewer system calls; malloc() would map a larger one
  curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, static_cast<long>(limits_.connect_timeout_ms));
  curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, transfer->problem);
  set_trust_and_proxy(easy, limits_, request);
  if (!reuses_connections_) {
    curl_easy_setopt(easy, CURLOPT_FRESH_CONNECT, 1L);
    curl_easy_setopt(easy, CURLOPT_FORBID_REUSE, 1L);
  }
  if (request.method == "HEAD") {
    curl_easy_setopt(easy, CURLOPT_NOBODY, 1L);
  } else if (request.method != "GET") {
    if (request.method != "DELETE" || !request.body.empty()) {
      // POST mode sends a body from memory without a copy. CURLOPT_CUSTOMREQUEST then replaces the method's name.
      curl_easy_setopt(easy, CURLOPT_POST, 1L);
      curl_easy_setopt(easy, CURLOPT_POSTFIELDS, request.body.data() == nullptr ? "" : request.body.data());
      curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    }
    curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request.method.c_str());
  }
  curl_easy_setopt(easy, CURLOPT_HTTPHEADER, transfer->headers);
  curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, &Transfer::on_header);
  curl_easy_setopt(easy, CURLOPT_HEADERDATA, transfer.get());
  transfer->is_mutating = request.method != "GET" && request.method != "HEAD";
  curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, &Transfer::before_sending);
  curl_easy_setopt(easy, CURLOPT_PREREQDATA, transfer.get());
  curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, &Transfer::on_body);
  curl_easy_setopt(easy, CURLOPT_WRITEDATA, transfer.get());
  watch_sockets(easy);
  if (curl_multi_add_handle(multi_, easy) != CURLM_OK) return fail(ErrorCode::internal, "libcurl rejected the request");
  transfers_.push_back(std::move(transfer));
  return {};
}

std::unique_ptr<HttpSession::Transfer> HttpSession::release(const void* easy) {
  const auto at = std::ranges::find_if(transfers_, [&](const auto& transfer) { return transfer->easy == easy; });
  std::unique_ptr<Transfer> transfer = std::move(*at);
  transfers_.erase(at);
  const DeferFork defer_fork;
  curl_multi_remove_handle(multi_, transfer->easy);
  curl_easy_reset(transfer->easy);  // the connection stays in the multi handle's cache
  idle_.push_back(transfer->easy);
  return transfer;
}

void HttpSession::collect(std::vector<Completion>& completed) {
  int left = 0;
  while (const CURLMsg* message = curl_multi_info_read(multi_, &left)) {
    if (message->msg != CURLMSG_DONE) continue;
    const CURLcode code = message->data.result;
    CURL* const easy = message->easy_handle;
    long status = 0;
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    std::unique_ptr<Transfer> transfer = release(easy);
    HttpResponse& response = transfer->response;
    response.status = static_cast<int>(status);
    response.fault = fault_of(code);
    if (code == CURLE_COULDNT_RESOLVE_HOST) response.stage = ConnectStage::name_lookup;
    if (code == CURLE_SSL_CONNECT_ERROR) response.stage = ConnectStage::tls_handshake;
    // Tinyproxy closes each connection unannounced. A write that raced with that would have an unknown outcome.
    if (response.header("via").contains("tinyproxy")) reuses_connections_ = false;
    // A connect timeout, or a proxy that refused the tunnel.
    if (response.fault == HttpFault::lost && !transfer->was_sent) response.fault = HttpFault::not_sent;
    if (code != CURLE_OK) {
      response.problem = transfer->problem[0] != '\0' ? transfer->problem : curl_easy_strerror(code);
      // libcurl quotes the URL of a proxy that it cannot use, including the password.
      if (response.problem.contains('@')) {
        response.problem = std::string(curl_easy_strerror(code)) + "; check the proxy's URL";
      }
    }
    completed.push_back({transfer->id, std::move(response)});
  }
}

void HttpSession::fail_stalled(std::vector<Completion>& completed) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  std::vector<const void*> stalled;
  for (const auto& transfer : transfers_) {
    curl_off_t down = 0;
    curl_off_t up = 0;
    curl_easy_getinfo(transfer->easy, CURLINFO_SIZE_DOWNLOAD_T, &down);
    curl_easy_getinfo(transfer->easy, CURLINFO_SIZE_UPLOAD_T, &up);
    if (down + up != transfer->transferred_bytes) {
      transfer->transferred_bytes = down + up;
      transfer->last_progress_ns = now_ns;
    } else if (now_ns - transfer->last_progress_ns > transfer->stall_timeout_ms * 1'000'000) {
      stalled.push_back(transfer->easy);
    }
  }
  for (const void* easy : stalled) {
    std::unique_ptr<Transfer> transfer = release(easy);
    transfer->response.fault = HttpFault::stalled;
    transfer->response.problem = fmt::format("no data transferred for {} ms", transfer->stall_timeout_ms);
    completed.push_back({transfer->id, std::move(transfer->response)});
  }
}

std::vector<HttpSession::Completion> HttpSession::wait(Deadline deadline) {
  std::vector<Completion> completed;
  while (true) {
    {
      const DeferFork defer_fork;
      int running = 0;
      curl_multi_perform(multi_, &running);
    }
    collect(completed);
    fail_stalled(completed);
    const int64_t left_ms = deadline.remaining_ns() / 1'000'000;
    if (!completed.empty() || left_ms == 0) return completed;
    // Returns as soon as a socket is ready. Without transfers it sleeps, which callers use for retry backoff.
    curl_multi_poll(multi_, nullptr, 0, static_cast<int>(std::min(left_ms, kStallCheckMs)), nullptr);
  }
}

void HttpSession::cancel_all() {
  while (!transfers_.empty()) release(transfers_.back()->easy);
}

}  // namespace ragfs::s3
