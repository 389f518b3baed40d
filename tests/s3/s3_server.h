// S3Server: runs a real S3 server on a loopback port, with one bucket in a temporary directory.
//
// The destructor stops the process and removes the directory.
// Thread-safety: the const methods may be called from any thread; the others are not synchronized.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/backends/s3/s3_config.h"
#include "tests/proxy/http_proxy.h"
#include "tests/redis/redis_server.h"

namespace ragfs::s3_test {

class S3Server {
 public:
  enum class Kind : uint8_t {
    minio,      // the default; ignores If-Match on DELETE
    seaweedfs,  // supports If-Match on DELETE, but takes seconds to start and lists directories that were emptied
  };
  explicit S3Server(Kind kind = Kind::minio);
  ~S3Server();
  S3Server(const S3Server&) = delete;
  S3Server& operator=(const S3Server&) = delete;

  // Returns a server shared by all tests of this process, because startup is slow.
  static S3Server& shared(Kind kind = Kind::minio);

  uint16_t port() const { return port_; }
  std::string endpoint() const { return "http://127.0.0.1:" + std::to_string(port_); }

  static constexpr const char* kAccessKey = "testaccesskey";
  static constexpr const char* kSecretKey = "testsecretkey";
  static constexpr const char* kBucket = "test-bucket";
  // Returns a configuration with a new, unused key prefix.
  s3::S3Config fresh_config() const;
  // Likewise, for a second bucket, which keeps old versions.
  s3::S3Config versioned_config() const;

  // Direct access to the bucket, bypassing s3fs. Keys include the prefix. All of these throw on failure.
  using Objects = std::map<std::string, std::string>;  // content by key
  void put_objects(const Objects& objects) const;
  bool has_object(const std::string& key) const;
  void remove_object(const std::string& key) const;
  // Moves an object's modification time far into the past. MinIO only.
  void backdate_object(const std::string& key) const;

  // Returns a proxy that rejects a key below an object, and an object in place of a directory, as stores backed by a
  // file system do. MinIO and AWS accept both. The proxy only knows the keys that were written through it.
  std::unique_ptr<proxy_test::HttpProxy> hierarchical_proxy() const;

 private:
  std::vector<std::string> command();
  void stop();

  const Kind kind_;
  redis_test::TempDir dir_;
  uint16_t port_;
  pid_t pid_ = 0;
  std::vector<std::string> sockets_;  // created by the server outside dir_
};

}  // namespace ragfs::s3_test
