#include "ragfs/clients/s3/tls_context.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <list>
#include <string_view>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/clock.h"

namespace ragfs::s3 {
namespace {

constexpr size_t kMaxTlsContexts = 16;
constexpr int64_t kMaxLoadWaitMs = 30'000;  // after that, a thread parses the CA file itself

// Global, because the certificates are loaded once for all mounts and all fetches of credentials.
struct ProcessTlsContexts {
  Mutex mutex;
  std::list<std::shared_ptr<TlsContext>> contexts RAGFS_GUARDED_BY(mutex);  // the newest first
};

ProcessTlsContexts& process_tls_contexts() {
  // Never destroyed, because threads may outlive main().
  static ProcessTlsContexts* const all = std::make_unique<ProcessTlsContexts>().release();
  return *all;
}

std::string path_or_default(const std::string& configured, CURL* easy, CURLINFO default_path) {
  if (!configured.empty()) return configured;
  const char* path = nullptr;
  curl_easy_getinfo(easy, default_path, &path);
  return path == nullptr ? "" : path;
}

// Changes when a file is written or replaced, and when a directory gains or loses an entry.
std::array<int64_t, 3> stamp_of(const std::string& path) {
  struct stat status = {};
  if (::stat(path.c_str(), &status) != 0) return {};
  return {static_cast<int64_t>(status.st_ino), status.st_size,
          status.st_ctim.tv_sec * kNsPerSec + status.st_ctim.tv_nsec};
}

// With another TLS library, libcurl would pass on_new_connection() an object of that library.
bool curl_uses_our_openssl() {
  static const bool is_ours = [] {  // only once, because curl_version_info() writes to static memory
    const char* const name = curl_version_info(CURLVERSION_NOW)->ssl_version;
    return name != nullptr && std::string_view(name).starts_with(fmt::format("OpenSSL/{}.", OPENSSL_VERSION_MAJOR));
  }();
  return is_ours;
}

X509_STORE* load_store(const TlsContext::Source& source) {
  X509_STORE* const store = X509_STORE_new();
  if (store != nullptr && X509_STORE_load_file(store, source.file.c_str()) == 1 &&
      (source.directory.empty() || X509_STORE_load_path(store, source.directory.c_str()) == 1)) {
    return store;
  }
  X509_STORE_free(store);
  return nullptr;
}

// Repeats the failed verification `attempt` with the certificates of `store`, and gives `attempt` the new result.
bool verify_again(X509_STORE_CTX* attempt, X509_STORE* store) {
  const std::unique_ptr<X509_STORE_CTX, void (*)(X509_STORE_CTX*)> again(X509_STORE_CTX_new(), X509_STORE_CTX_free);
  if (!again ||
      X509_STORE_CTX_init(again.get(), store, X509_STORE_CTX_get0_cert(attempt),
                          X509_STORE_CTX_get0_untrusted(attempt)) != 1 ||
      X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(again.get()), X509_STORE_CTX_get0_param(attempt)) != 1) {
    return false;
  }
  const bool is_verified = X509_verify_cert(again.get()) == 1;
  X509_STORE_CTX_set_error(attempt, X509_STORE_CTX_get_error(again.get()));
  X509_STORE_CTX_set0_verified_chain(attempt, X509_STORE_CTX_get1_chain(again.get()));
  return is_verified;
}

void lock_shared_data(CURL* /*easy*/, curl_lock_data kind, curl_lock_access /*access*/,
                      void* mutexes) RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  RAGFS_DCHECK(DeferFork::is_active());
  static_cast<Mutex*>(mutexes)[kind].lock();
}

void unlock_shared_data(CURL* /*easy*/, curl_lock_data kind, void* mutexes) RAGFS_NO_THREAD_SAFETY_ANALYSIS {
  static_cast<Mutex*>(mutexes)[kind].unlock();
}

}  // namespace

std::shared_ptr<TlsContext> TlsContext::current(const HttpLimits& limits, CURL* easy) {
  Source source{.file = path_or_default(limits.ca_file, easy, CURLINFO_CAINFO),
                .directory = path_or_default(limits.ca_dir, easy, CURLINFO_CAPATH)};
  source.file_stamp = stamp_of(source.file);
  source.directory_stamp = stamp_of(source.directory);
  source.is_file_readable = ::access(source.file.c_str(), R_OK) == 0;

  const DeferFork defer_fork;
  ProcessTlsContexts& all = process_tls_contexts();
  const MutexLock lock(all.mutex);
  for (const std::shared_ptr<TlsContext>& known : all.contexts) {
    if (known->source_ == source) return known;
  }
  all.contexts.remove_if([&](const std::shared_ptr<TlsContext>& known) {
    return known->source_.file == source.file && known->source_.directory == source.directory;
  });
  if (all.contexts.size() == kMaxTlsContexts) all.contexts.pop_back();
  return all.contexts.emplace_front(std::make_shared<TlsContext>(std::move(source)));
}

TlsContext::TlsContext(Source source) : source_(std::move(source)), share_(curl_share_init()) {
  curl_share_setopt(share_, CURLSHOPT_USERDATA, share_mutexes_.data());
  curl_share_setopt(share_, CURLSHOPT_LOCKFUNC, &lock_shared_data);
  curl_share_setopt(share_, CURLSHOPT_UNLOCKFUNC, &unlock_shared_data);
  curl_share_setopt(share_, CURLSHOPT_SHARE, CURL_LOCK_DATA_SSL_SESSION);
  curl_share_setopt(share_, CURLSHOPT_SHARE, CURL_LOCK_DATA_DNS);
}

TlsContext::~TlsContext() {
  const DeferFork defer_fork;
  curl_share_cleanup(share_);
  X509_STORE_free(store_);
}

void TlsContext::attach(CURL* easy) {
  curl_easy_setopt(easy, CURLOPT_SHARE, share_);
  if (!source_.directory.empty()) {
    curl_easy_setopt(easy, CURLOPT_CAPATH, source_.directory.c_str());
    curl_easy_setopt(easy, CURLOPT_PROXY_CAPATH, source_.directory.c_str());
  }
  if (source_.file.empty()) return;
  // libcurl also gets a file that cannot be read, so that it reports the error even if the directory would suffice.
  const bool is_shared = source_.is_file_readable && curl_uses_our_openssl();
  const char* const file = is_shared ? nullptr : source_.file.c_str();
  curl_easy_setopt(easy, CURLOPT_CAINFO, file);
  curl_easy_setopt(easy, CURLOPT_PROXY_CAINFO, file);
  if (!is_shared) return;
  curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, &TlsContext::on_new_connection);
  curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, this);
}

std::string TlsContext::file_problem() const {
  if (!has_bad_file_) return "";
  return fmt::format("cannot load the trusted certificates; check that {} holds them in PEM format", source_.file);
}

CURLcode TlsContext::on_new_connection(CURL* /*easy*/, void* ssl_context, void* self) {
  auto* const context = static_cast<SSL_CTX*>(ssl_context);
  SSL_CTX_set_cert_verify_callback(context, &TlsContext::verify, self);
  // libcurl disables the tickets of TLS 1.2, but many servers can resume a session only with a ticket.
  SSL_CTX_clear_options(context, SSL_OP_NO_TICKET);
  return CURLE_OK;
}

int TlsContext::verify(X509_STORE_CTX* in_directory, void* self) {
  ERR_set_mark();  // libcurl would report the errors of these steps instead of the result of the verification
  bool is_verified = X509_verify_cert(in_directory) == 1;
  if (!is_verified) {
    X509_STORE* const store = static_cast<TlsContext*>(self)->full_store();
    is_verified = store != nullptr && verify_again(in_directory, store);
  }
  ERR_pop_to_mark();
  return is_verified ? 1 : 0;
}

X509_STORE* TlsContext::full_store() {
  {
    const MutexLock lock(mutex_);
    const Deadline deadline = Deadline::in_ms(kMaxLoadWaitMs);
    while (is_loading_ && load_ended_.wait_until(mutex_, deadline)) {
    }
    if (store_ != nullptr) return store_;
    is_loading_ = true;
  }
  X509_STORE* loaded = load_store(source_);  // a failure is not kept, because it may be a lack of descriptors
  const MutexLock lock(mutex_);
  if (store_ == nullptr) std::swap(store_, loaded);
  X509_STORE_free(loaded);
  has_bad_file_ = store_ == nullptr;
  is_loading_ = false;
  load_ended_.notify_all();
  return store_;
}

}  // namespace ragfs::s3
