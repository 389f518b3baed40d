#include "ragfs/clients/redis/tls.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <cstdint>
#include <cstring>
#include <functional>
#include <optional>

#include "ragfs/base/ca_bundle.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/secret_file.h"

namespace ragfs::redis {
namespace {

std::string openssl_reason() {
  const unsigned long code = ERR_get_error();
  ERR_clear_error();
  if (code == 0) return "no reason given";
  char text[256];
  ERR_error_string_n(code, text, sizeof text);
  return text;
}

std::unexpected<Error> load_error(std::string_view field, const std::string& file) {
  return fail(ErrorCode::config, fmt::format("{}: {} cannot be used: {}", field, file, openssl_reason()));
}

int fd_of(BIO* bio) { return static_cast<int>(reinterpret_cast<intptr_t>(BIO_get_data(bio))); }

bool is_retryable(int sys_errno) { return sys_errno == EAGAIN || sys_errno == EWOULDBLOCK || sys_errno == EINTR; }

int socket_write(BIO* bio, const char* bytes, int size) {
  BIO_clear_retry_flags(bio);
  const ssize_t sent = ::send(fd_of(bio), bytes, static_cast<size_t>(size), MSG_NOSIGNAL);
  if (sent < 0 && is_retryable(errno)) BIO_set_retry_write(bio);
  return static_cast<int>(sent);
}

int socket_read(BIO* bio, char* bytes, int size) {
  BIO_clear_retry_flags(bio);
  const ssize_t got = ::recv(fd_of(bio), bytes, static_cast<size_t>(size), 0);
  if (got < 0 && is_retryable(errno)) BIO_set_retry_read(bio);
  return static_cast<int>(got);
}

long socket_control(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

// A custom BIO is needed because OpenSSL's socket BIO writes without MSG_NOSIGNAL, so a closed peer raises SIGPIPE.
BIO_METHOD* socket_method() {
  static BIO_METHOD* const method = [] {
    BIO_METHOD* created = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "ragfs socket");
    BIO_meth_set_write(created, socket_write);
    BIO_meth_set_read(created, socket_read);
    BIO_meth_set_ctrl(created, socket_control);
    return created;
  }();
  return method;
}

bool is_ip_address(const std::string& host) {
  in6_addr ipv6{};
  in_addr ipv4{};
  return ::inet_pton(AF_INET, host.c_str(), &ipv4) == 1 || ::inet_pton(AF_INET6, host.c_str(), &ipv6) == 1;
}

// Sets the name that the server's certificate must match. A host name is also sent as SNI, which forbids IP addresses.
bool set_expected_name(SSL* ssl, const std::string& name) {
  if (is_ip_address(name)) return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name.c_str()) == 1;
  return SSL_set_tlsext_host_name(ssl, name.c_str()) == 1 && SSL_set1_host(ssl, name.c_str()) == 1;
}

// Returns nothing if a file cannot be read again.
std::optional<size_t> hash_of_files(const TlsConfig& config) {
  std::string contents;
  for (const std::string* file : {&config.ca_file, &config.cert_file, &config.key_file}) {
    if (file->empty()) continue;
    if (!can_read_again(*file)) return std::nullopt;
    contents += read_secret_file(*file).value_or("");
  }
  return std::hash<std::string>()(contents);
}

}  // namespace

Result<std::shared_ptr<const TlsContext>> TlsContext::create(const TlsConfig& config) {
  std::shared_ptr<TlsContext> created = std::unique_ptr<TlsContext>(new TlsContext(config));
  {
    const size_t hash = hash_of_files(config).value_or(0);  // before loading, so that no change is missed
    const MutexLock lock(created->mutex_);
    created->files_hash_ = hash;
  }
  const DeferFork defer_fork;  // OpenSSL takes global locks
  created->context_ = SSL_CTX_new(TLS_client_method());
  SSL_CTX* context = created->context_;
  if (context == nullptr) return fail(ErrorCode::internal, "OpenSSL: " + openssl_reason());
  SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
  // Allow partial writes, and allow a retried write to pass the same data at a different address.
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_verify(context, config.skip_verify ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, nullptr);
  if (!config.ca_file.empty()) {
    if (SSL_CTX_load_verify_locations(context, config.ca_file.c_str(), nullptr) != 1) {
      return load_error("tls_ca_file", config.ca_file);
    }
  } else if (!config.skip_verify) {
    SSL_CTX_set_default_verify_paths(context);
    const std::string bundle = fallback_ca_bundle();
    if (!bundle.empty() && SSL_CTX_load_verify_locations(context, bundle.c_str(), nullptr) != 1) {
      return load_error("the system's CA bundle", bundle);
    }
  }
  if (!config.cert_file.empty()) {
    if (SSL_CTX_use_certificate_chain_file(context, config.cert_file.c_str()) != 1) {
      return load_error("tls_cert_file", config.cert_file);
    }
    if (SSL_CTX_use_PrivateKey_file(context, config.key_file.c_str(), SSL_FILETYPE_PEM) != 1 ||
        SSL_CTX_check_private_key(context) != 1) {
      return load_error("tls_key_file", config.key_file);
    }
  }
  return created;
}

Result<std::shared_ptr<const TlsContext>> TlsContext::for_endpoints(const RedisConfig& config) {
  if (std::ranges::any_of(config.endpoints, [](const Endpoint& at) { return at.tls; })) return create(config.tls);
  return std::shared_ptr<const TlsContext>();
}

std::shared_ptr<const TlsContext> TlsContext::successor() const {
  const std::optional<size_t> hash = hash_of_files(config_);
  {
    const ForkSafeLock lock(mutex_);
    if (!hash || *hash == files_hash_) return successor_;
  }
  // Loading fails while a certificate has been replaced but its key has not.
  const auto loaded = create(config_);
  const ForkSafeLock lock(mutex_);
  if (loaded) {
    files_hash_ = *hash;
    successor_ = *loaded;
  }
  return successor_;
}

TlsContext::~TlsContext() {
  const DeferFork defer_fork;
  SSL_CTX_free(context_);
}

Result<std::unique_ptr<TlsStream>> TlsStream::create(std::shared_ptr<const TlsContext> context, int fd,
                                                     const std::string& host) {
  if (auto successor = context->successor()) context = std::move(successor);
  std::unique_ptr<TlsStream> stream(new TlsStream(std::move(context)));
  ForkSafeLock lock(stream->mutex_);
  SSL* ssl = SSL_new(stream->context_->context_);
  stream->ssl_ = ssl;
  BIO* bio = BIO_new(socket_method());
  if (ssl == nullptr || bio == nullptr) return fail(ErrorCode::internal, "OpenSSL: " + openssl_reason());
  BIO_set_data(bio, reinterpret_cast<void*>(static_cast<intptr_t>(fd)));
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl, bio, bio);
  SSL_set_connect_state(ssl);
  const TlsConfig& config = stream->context_->config_;
  const std::string& name = config.server_name.empty() ? host : config.server_name;
  if (!name.empty() && !set_expected_name(ssl, name)) return fail(ErrorCode::internal, "OpenSSL: " + openssl_reason());
  return stream;
}

TlsStream::~TlsStream() {
  ForkSafeLock lock(mutex_);
  SSL_free(ssl_);
}

// Reads errno and the thread's OpenSSL error queue, so the caller must clear both before its OpenSSL call.
Result<TlsStream::Progress> TlsStream::to_progress(int result, std::string_view operation) {
  if (result > 0) return Progress{static_cast<size_t>(result), Want::nothing};
  const int sys_errno = errno;
  switch (SSL_get_error(ssl_, result)) {
    case SSL_ERROR_WANT_READ: return Progress{0, Want::read};
    case SSL_ERROR_WANT_WRITE: return Progress{0, Want::write};
    case SSL_ERROR_ZERO_RETURN: return fail(ErrorCode::unavailable, "the server closed the connection");
    case SSL_ERROR_SYSCALL:
      return fail(ErrorCode::unavailable, fmt::format("TLS {}: {}", operation,
                                                      result == 0 || sys_errno == 0 ? "the server closed the connection"
                                                                                    : ::strerror(sys_errno)));
    default: break;
  }
  const long verified = SSL_get_verify_result(ssl_);
  if (verified != X509_V_OK && SSL_get_verify_mode(ssl_) != SSL_VERIFY_NONE) {
    ERR_clear_error();
    return fail(ErrorCode::unavailable, fmt::format("TLS {}: the server's certificate was rejected: {}", operation,
                                                    X509_verify_cert_error_string(verified)));
  }
  return fail(ErrorCode::unavailable, fmt::format("TLS {}: {}", operation, openssl_reason()));
}

Result<TlsStream::Progress> TlsStream::handshake() {
  ForkSafeLock lock(mutex_);
  ERR_clear_error();
  errno = 0;
  return to_progress(SSL_do_handshake(ssl_), "handshake");
}

Result<TlsStream::Progress> TlsStream::read(std::span<char> to) {
  ForkSafeLock lock(mutex_);
  ERR_clear_error();
  errno = 0;
  return to_progress(SSL_read(ssl_, to.data(), static_cast<int>(std::min<size_t>(to.size(), INT_MAX))), "read");
}

Result<TlsStream::Progress> TlsStream::write(std::string_view bytes) {
  ForkSafeLock lock(mutex_);
  ERR_clear_error();
  errno = 0;
  return to_progress(SSL_write(ssl_, bytes.data(), static_cast<int>(std::min<size_t>(bytes.size(), INT_MAX))), "write");
}

}  // namespace ragfs::redis
