#include "ragfs/clients/s3/http_session.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

namespace ragfs::s3 {
namespace {

constexpr int64_t kLookMs = 250;  // how often stalls are looked for
constexpr long kKeptConnections = 16;

// libcurl and OpenSSL take global locks, so calls that can reach those run inside a DeferFork.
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
    case CURLE_SSL_CACERT_BADFILE:
    case CURLE_OUT_OF_MEMORY: return HttpFault::refused;
    default: return HttpFault::lost;
  }
}

}  // namespace

struct HttpSession::Exchange {
  size_t id = 0;
  CURL* easy = nullptr;
  curl_slist* headers = nullptr;
  HttpAnswer answer;
  char problem[CURL_ERROR_SIZE] = {};
  int64_t stall_timeout_ms = 0;
  curl_off_t moved_bytes = 0;
  int64_t moved_at_ns = 0;
  bool changes = false;  // something in the store
  bool was_sent = false;

  Exchange() = default;
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange() { curl_slist_free_all(headers); }

  static size_t take_header(char* data, size_t size, size_t count, void* self) {
    HttpAnswer& answer = static_cast<Exchange*>(self)->answer;
    std::string_view line(data, size * count);
    while (line.ends_with('\n') || line.ends_with('\r')) line.remove_suffix(1);
    if (line.starts_with("HTTP/")) answer.headers.clear();  // of an interim answer
    const size_t colon = line.find(':');
    if (colon == std::string_view::npos) return size * count;
    std::string name(line.substr(0, colon));
    std::ranges::transform(name, name.begin(), [](char c) { return c >= 'A' && c <= 'Z' ? char(c + 32) : c; });
    std::string_view value = line.substr(colon + 1);
    while (value.starts_with(' ')) value.remove_prefix(1);
    answer.headers.emplace_back(std::move(name), value);
    return size * count;
  }

  // libcurl sends a request again by itself when a connection that was in use before ends without an answer. The server
  // may have done what was asked: whoever asked must know, and repeats it himself.
  static int before_sending(void* self, char*, char*, int, int) {
    auto* const exchange = static_cast<Exchange*>(self);
    const bool again = std::exchange(exchange->was_sent, true);
    return again && exchange->changes ? CURL_PREREQFUNC_ABORT : CURL_PREREQFUNC_OK;
  }

  static size_t take_body(char* data, size_t size, size_t count, void* self) {
    auto* const exchange = static_cast<Exchange*>(self);
    std::string& body = exchange->answer.body;
    if (body.empty()) {
      curl_off_t expected = 0;
      curl_easy_getinfo(exchange->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &expected);
      constexpr curl_off_t kMaxAhead = 64 << 20;  // a header is not believed to any length
      if (expected > 0) body.reserve(static_cast<size_t>(std::min(expected, kMaxAhead)));
    }
    body.append(data, size * count);
    return size * count;
  }
};

std::string_view HttpAnswer::header(std::string_view name) const {
  for (const auto& [known, value] : headers) {
    if (known == name) return value;
  }
  return {};
}

HttpSession::HttpSession(const HttpLimits& limits) : limits_(limits), multi_(curl_is_ready() ? curl_multi_init() : nullptr) {
  if (multi_ != nullptr) curl_multi_setopt(multi_, CURLMOPT_MAXCONNECTS, kKeptConnections);
}

HttpSession::~HttpSession() {
  const DeferFork defer_fork;
  drop_all();
  for (void* easy : idle_) curl_easy_cleanup(easy);
  if (multi_ != nullptr) curl_multi_cleanup(multi_);
}

void HttpSession::watch_sockets(void* easy) {
  const curl_sockopt_callback opened = [](void* self, curl_socket_t fd, curlsocktype) {
    static_cast<HttpSession*>(self)->socket_guards_[fd] = close_on_fork(fd);
    return int{CURL_SOCKOPT_OK};
  };
  const curl_closesocket_callback closing = [](void* self, curl_socket_t fd) {
    static_cast<HttpSession*>(self)->socket_guards_.erase(fd);
    return ::close(fd);
  };
  curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, opened);
  curl_easy_setopt(easy, CURLOPT_SOCKOPTDATA, this);
  curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, closing);
  curl_easy_setopt(easy, CURLOPT_CLOSESOCKETDATA, this);
}

Result<void> HttpSession::start(size_t id, const HttpRequest& request) {
  auto exchange = std::make_unique<Exchange>();
  if (idle_.empty()) {
    exchange->easy = curl_easy_init();
  } else {
    exchange->easy = idle_.back();
    idle_.pop_back();
  }
  CURL* const easy = exchange->easy;
  if (easy == nullptr || multi_ == nullptr) return fail(ErrorCode::internal, "libcurl cannot start");
  exchange->id = id;
  exchange->stall_timeout_ms = request.stall_timeout_ms;
  exchange->moved_at_ns = Clock::system().monotonic_ns();
  for (const auto& [name, value] : request.headers) {
    // "name;" is libcurl's way to say a header without a value.
    const std::string line = value.empty() ? name + ";" : fmt::format("{}: {}", name, value);
    exchange->headers = curl_slist_append(exchange->headers, line.c_str());
  }
  // What libcurl would add by itself.
  for (const char* none : {"Expect:", "Accept:"}) exchange->headers = curl_slist_append(exchange->headers, none);
  curl_easy_setopt(easy, CURLOPT_URL, request.url.c_str());
  curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
  curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https");
  curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, static_cast<long>(limits_.connect_timeout_ms));
  curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, exchange->problem);
  if (!limits_.ca_file.empty()) curl_easy_setopt(easy, CURLOPT_CAINFO, limits_.ca_file.c_str());
  if (request.method == "HEAD") {
    curl_easy_setopt(easy, CURLOPT_NOBODY, 1L);
  } else if (request.method != "GET") {
    if (request.method != "DELETE" || !request.body.empty()) {
      curl_easy_setopt(easy, CURLOPT_POST, 1L);
      curl_easy_setopt(easy, CURLOPT_POSTFIELDS, request.body.data() == nullptr ? "" : request.body.data());
      curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    }
    curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request.method.c_str());
  }
  curl_easy_setopt(easy, CURLOPT_HTTPHEADER, exchange->headers);
  curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, &Exchange::take_header);
  curl_easy_setopt(easy, CURLOPT_HEADERDATA, exchange.get());
  exchange->changes = request.method != "GET" && request.method != "HEAD";
  curl_easy_setopt(easy, CURLOPT_PREREQFUNCTION, &Exchange::before_sending);
  curl_easy_setopt(easy, CURLOPT_PREREQDATA, exchange.get());
  curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, &Exchange::take_body);
  curl_easy_setopt(easy, CURLOPT_WRITEDATA, exchange.get());
  watch_sockets(easy);
  if (curl_multi_add_handle(multi_, easy) != CURLM_OK) return fail(ErrorCode::internal, "libcurl takes no request");
  exchanges_.push_back(std::move(exchange));
  return {};
}

std::unique_ptr<HttpSession::Exchange> HttpSession::release(const void* easy) {
  const auto at = std::ranges::find_if(exchanges_, [&](const auto& exchange) { return exchange->easy == easy; });
  std::unique_ptr<Exchange> exchange = std::move(*at);
  exchanges_.erase(at);
  const DeferFork defer_fork;
  curl_multi_remove_handle(multi_, exchange->easy);
  curl_easy_reset(exchange->easy);  // its connection stays with the lane
  idle_.push_back(exchange->easy);
  return exchange;
}

void HttpSession::collect(std::vector<Ended>& ended) {
  int left = 0;
  while (const CURLMsg* message = curl_multi_info_read(multi_, &left)) {
    if (message->msg != CURLMSG_DONE) continue;
    const CURLcode code = message->data.result;
    CURL* const easy = message->easy_handle;
    long status = 0;
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    // Before anything was sent, a timeout is one of connecting.
    curl_off_t connected_us = 0;
    curl_easy_getinfo(easy, CURLINFO_PRETRANSFER_TIME_T, &connected_us);
    std::unique_ptr<Exchange> exchange = release(easy);
    HttpAnswer& answer = exchange->answer;
    answer.status = static_cast<int>(status);
    answer.fault = code == CURLE_OPERATION_TIMEDOUT && connected_us == 0 ? HttpFault::not_sent : fault_of(code);
    if (code != CURLE_OK) {
      answer.problem = exchange->problem[0] != '\0' ? exchange->problem : curl_easy_strerror(code);
    }
    ended.push_back({exchange->id, std::move(answer)});
  }
}

void HttpSession::end_stalled(std::vector<Ended>& ended) {
  const int64_t now_ns = Clock::system().monotonic_ns();
  std::vector<const void*> stalled;
  for (const auto& exchange : exchanges_) {
    curl_off_t down = 0;
    curl_off_t up = 0;
    curl_easy_getinfo(exchange->easy, CURLINFO_SIZE_DOWNLOAD_T, &down);
    curl_easy_getinfo(exchange->easy, CURLINFO_SIZE_UPLOAD_T, &up);
    if (down + up != exchange->moved_bytes) {
      exchange->moved_bytes = down + up;
      exchange->moved_at_ns = now_ns;
    } else if (now_ns - exchange->moved_at_ns > exchange->stall_timeout_ms * 1'000'000) {
      stalled.push_back(exchange->easy);
    }
  }
  for (const void* easy : stalled) {
    std::unique_ptr<Exchange> exchange = release(easy);
    exchange->answer.fault = HttpFault::stalled;
    exchange->answer.problem = fmt::format("no byte for {} ms", exchange->stall_timeout_ms);
    ended.push_back({exchange->id, std::move(exchange->answer)});
  }
}

std::vector<HttpSession::Ended> HttpSession::wait(Deadline deadline) {
  std::vector<Ended> ended;
  while (true) {
    {
      const DeferFork defer_fork;
      int running = 0;
      curl_multi_perform(multi_, &running);
    }
    collect(ended);
    end_stalled(ended);
    const int64_t left_ms = deadline.remaining_ns() / 1'000'000;
    if (!ended.empty() || left_ms == 0) return ended;
    // Returns at once when a socket moves; without exchanges it only sleeps, until a retry is due.
    curl_multi_poll(multi_, nullptr, 0, static_cast<int>(std::min(left_ms, kLookMs)), nullptr);
  }
}

void HttpSession::drop_all() {
  while (!exchanges_.empty()) release(exchanges_.back()->easy);
}

Result<LanePool::Taken> LanePool::take(Deadline deadline) {
  {
    const MutexLock lock(mutex_);
    while (out_ == most_) {
      if (!freed_.wait_until(mutex_, deadline) && out_ == most_) {
        return fail(ErrorCode::would_block, fmt::format("s3: {} calls are under way, no place became free", most_));
      }
    }
    ++out_;
    if (!free_.empty()) {
      std::unique_ptr<HttpSession> lane = std::move(free_.back());
      free_.pop_back();
      return Taken(*this, std::move(lane));
    }
  }
  return Taken(*this, std::make_unique<HttpSession>(limits_));
}

void LanePool::give_back(std::unique_ptr<HttpSession> lane) {
  lane->drop_all();
  const MutexLock lock(mutex_);
  free_.push_back(std::move(lane));
  --out_;
  freed_.notify_one();
}

}  // namespace ragfs::s3
