// S3Test: fixture with an s3fs on the shared S3 server, connected through a fault-injecting proxy.
//
// Thread-safety: not thread-safe.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "ragfs/backends/s3/s3_backend.h"
#include "tests/proxy/http_proxy.h"
#include "tests/s3/s3_server.h"
#include "tests/support/as_file_system.h"

namespace ragfs::s3_test {

using proxy_test::ProxyAction;
using proxy_test::ProxyRequest;

// `text` must be a normalized path.
inline PathView P(std::string_view text) { return PathView::from_normal(text); }

template <typename T>
std::string kind(const Result<T>& result) {
  return result.has_value() ? "ok" : std::string(kind_name(result.error().code));
}

class S3Test : public ::testing::Test {
 protected:
  explicit S3Test(S3Server::Kind store = S3Server::Kind::minio)
      : server(S3Server::shared(store)), config(server.fresh_config()), proxy(server.port()) {
    config.endpoint = proxy.endpoint();
  }
  // Opens or reopens `fs` with the current `config`.
  void open() {
    auto opened = as_file_system(s3::S3Backend::open(config));
    ASSERT_TRUE(opened) << opened.error().text();
    fs = *std::move(opened);
  }
  void put(std::string_view path, std::string_view data) {
    const auto written = fs->write(ctx, P(path), data, 0, WriteFlag::create);
    ASSERT_TRUE(written) << written.error().text();
  }
  std::string get(std::string_view path) {
    const auto data = fs->read(ctx, P(path), 0, 0);
    return data ? data->str() : "<" + kind(data) + ">";
  }
  std::set<std::string> names(std::string_view path) {
    const auto entries = fs->read_dir(ctx, P(path));
    EXPECT_TRUE(entries) << entries.error().text();
    std::set<std::string> found;
    if (entries) {
      for (const FileInfo& entry : *entries) found.insert(entry.name);
    }
    return found;
  }
  // Opens a second client of the same files that bypasses the proxy.
  std::unique_ptr<FileSystemOf<s3::S3Backend>> open_second_client() const {
    s3::S3Config direct = config;
    direct.endpoint = server.endpoint();
    return as_file_system(s3::S3Backend::open(direct)).value();
  }
  // Returns the number of requests that `operation` sends.
  template <typename Operation>
  uint64_t count_requests(Operation operation) {
    const uint64_t before = proxy.requests();
    operation();
    return proxy.requests() - before;
  }

  const S3Server& server;
  s3::S3Config config;
  proxy_test::HttpProxy proxy;
  std::unique_ptr<FileSystemOf<s3::S3Backend>> fs;
  Context ctx;
};

}  // namespace ragfs::s3_test
