// TLS for Redis connections, using OpenSSL on a non-blocking socket.
//
// TlsContext holds the trusted CAs and the client certificate, and is shared by all connections. TlsStream holds the
// state of one connection. Its methods never block; they report which socket event to wait for. The server's
// certificate and host name are verified unless `skip_verify` is set.
// A new stream uses the current contents of the files, or the last usable ones, so certificates can be rotated.
// Thread-safety: a TlsContext may be shared. One thread may read a TlsStream while another writes to it.
#pragma once

#include <openssl/types.h>

#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "ragfs/base/sync.h"
#include "ragfs/clients/redis/redis_config.h"
#include "ragfs/error.h"

namespace ragfs::redis {

class TlsContext {
 public:
  // Errors: config; the message names the file that could not be loaded.
  static Result<std::shared_ptr<const TlsContext>> create(const TlsConfig& config);
  // Returns nullptr if no endpoint uses TLS.
  static Result<std::shared_ptr<const TlsContext>> for_endpoints(const RedisConfig& config);
  ~TlsContext();
  TlsContext(const TlsContext&) = delete;
  TlsContext& operator=(const TlsContext&) = delete;

 private:
  friend class TlsStream;
  explicit TlsContext(TlsConfig config) : config_(std::move(config)) {}
  // Returns the context for the current contents of the files, or nullptr if this one should be used.
  std::shared_ptr<const TlsContext> successor() const;

  const TlsConfig config_;
  SSL_CTX* context_ = nullptr;
  mutable Mutex mutex_;
  mutable size_t files_hash_ RAGFS_GUARDED_BY(mutex_) = 0;  // of the files that were last loaded
  mutable std::shared_ptr<const TlsContext> successor_ RAGFS_GUARDED_BY(mutex_);
};

class TlsStream {
 public:
  enum class Want : uint8_t { nothing, read, write };
  struct Progress {
    size_t bytes = 0;           // bytes transferred
    Want want = Want::nothing;  // the socket event to wait for if `bytes` is 0
  };

  // `fd` must be a connected non-blocking socket; the caller keeps ownership. Errors: internal.
  static Result<std::unique_ptr<TlsStream>> create(std::shared_ptr<const TlsContext> context, int fd,
                                                   const std::string& host);
  ~TlsStream();
  TlsStream(const TlsStream&) = delete;
  TlsStream& operator=(const TlsStream&) = delete;

  // Each call makes one attempt. handshake() sets `bytes` to 1 when it has finished. Errors: unavailable.
  Result<Progress> handshake();
  Result<Progress> read(std::span<char> to);
  Result<Progress> write(std::string_view bytes);

 private:
  explicit TlsStream(std::shared_ptr<const TlsContext> context) : context_(std::move(context)) {}
  Result<Progress> to_progress(int result, std::string_view operation) RAGFS_REQUIRES(mutex_);

  const std::shared_ptr<const TlsContext> context_;
  Mutex mutex_;  // held during each OpenSSL call; none of them blocks
  SSL* ssl_ RAGFS_GUARDED_BY(mutex_) = nullptr;
};

}  // namespace ragfs::redis
