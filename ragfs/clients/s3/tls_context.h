// TlsContext: the state that all connections of a process share if they trust the same certificates: the parsed CA
// file, the TLS sessions that a new connection can resume, and the resolved host names.
//
// Parsing a system's CA file takes some tens of milliseconds, and libcurl repeats that for each connection unless it is
// told to ignore the CA directory. So libcurl gets only the directory, where OpenSSL reads just the issuer that it
// needs. If the directory does not verify a server, the context verifies it with the file too, which it parses once.
//
// A context is replaced when the file or the directory has changed. Its sessions end with it, because a resumed session
// is not verified again. A child of fork() keeps the contexts, so they are used only inside a DeferFork.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <curl/curl.h>
#include <openssl/types.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "ragfs/base/sync.h"
#include "ragfs/clients/s3/http_message.h"

namespace ragfs::s3 {

class TlsContext {
 public:
  // The trusted certificates, and the state of their two paths. A path is "" if libcurl has no default for it.
  struct Source {
    std::string file;
    std::string directory;
    std::array<int64_t, 3> file_stamp{};
    std::array<int64_t, 3> directory_stamp{};
    bool is_file_readable = false;
    bool operator==(const Source&) const = default;
  };

  // Returns the context for the present certificates of `limits`. `easy` supplies libcurl's default paths.
  static std::shared_ptr<TlsContext> current(const HttpLimits& limits, CURL* easy);

  explicit TlsContext(Source source);
  ~TlsContext();
  TlsContext(const TlsContext&) = delete;
  TlsContext& operator=(const TlsContext&) = delete;

  // Makes `easy` use this context, also for an HTTPS proxy. The context must outlive `easy` and its connection.
  void attach(CURL* easy);
  // For a failed verification: says that the last attempt to parse the CA file has failed, or returns "".
  std::string file_problem() const;

 private:
  static CURLcode on_new_connection(CURL* easy, void* ssl_context, void* self);
  static int verify(X509_STORE_CTX* in_directory, void* self);
  // Returns the certificates of the file and the directory, or nullptr if they cannot be loaded now.
  X509_STORE* full_store();

  const Source source_;
  std::array<Mutex, CURL_LOCK_DATA_LAST> share_mutexes_;
  CURLSH* const share_;
  std::atomic<bool> has_bad_file_{false};
  Mutex mutex_;
  CondVar load_ended_;
  bool is_loading_ RAGFS_GUARDED_BY(mutex_) = false;
  X509_STORE* store_ RAGFS_GUARDED_BY(mutex_) = nullptr;
};

}  // namespace ragfs::s3
