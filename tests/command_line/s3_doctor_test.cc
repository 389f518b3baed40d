// Tests `ragfs doctor` with an S3 mount.
#include <gtest/gtest.h>

#include "ragfs/base/features.h"
#include "tests/command_line/program.h"
#include "tests/proxy/http_proxy.h"
#include "tests/s3/s3_server.h"

namespace ragfs::test {
namespace {

using s3_test::S3Server;

class S3DoctorCommand : public CommandLineTest {
 protected:
  Outcome doctor(const std::string& bucket, const std::string& endpoint, const std::string& key,
                 const std::string& secret, const std::string& more_settings = "") {
    dir_.write("secret", secret + "\n");
    dir_.write("ragfs.yaml", "storage:\n  agfs:\n    mounts:\n      - {path: /local, type: s3fs, s3: {bucket: " +
                                 bucket + ", endpoint: '" + endpoint + "', access_key_id: " + key +
                                 ", secret_access_key_file: secret, attempts: 1}}\n" + more_settings);
    return run({"--config", dir_.file("ragfs.yaml"), "doctor"});
  }
};

TEST_F(S3DoctorCommand, ReportsBucketCredentialAndConnectionErrors_INTEGRATION) {
  const S3Server& server = S3Server::shared();
  const std::string endpoint = server.endpoint();
  const char* const bucket = S3Server::kBucket;
  const Outcome healthy = doctor(bucket, endpoint, S3Server::kAccessKey, S3Server::kSecretKey);
  EXPECT_EQ(healthy.code, 0) << healthy.out << healthy.err;
  EXPECT_TRUE(contains(healthy.out, "s3fs test-bucket at " + endpoint + " responds")) << healthy.out;

  const auto expect_failure = [](const Outcome& outcome, const std::string& message) {
    EXPECT_NE(outcome.code, 0);
    EXPECT_TRUE(contains(outcome.out, message)) << message << "\n" << outcome.out;
  };
  expect_failure(doctor("other-bucket", endpoint, S3Server::kAccessKey, S3Server::kSecretKey),
                 "bucket other-bucket does not exist");
  expect_failure(doctor(bucket, endpoint, S3Server::kAccessKey, "wrong"), "check the secret access key");
  expect_failure(doctor(bucket, endpoint, "nobody", S3Server::kSecretKey), "check the access key ID");
  expect_failure(doctor(bucket, "http://127.0.0.1:1", S3Server::kAccessKey, S3Server::kSecretKey), "Failed to connect");
  if constexpr (feature::kRedis.built) {
    const Outcome no_redis = doctor(bucket, endpoint, S3Server::kAccessKey, S3Server::kSecretKey,
                                    "    cache: {coordination: {redis: {endpoints: ['redis://127.0.0.1:1']}}}\n");
    expect_failure(no_redis, "FAIL  coordination Redis: ");
    expect_failure(no_redis, "redis 127.0.0.1:1");
  }
}

TEST_F(S3DoctorCommand, WarnsAboutClockSkew_INTEGRATION) {
  proxy_test::HttpProxy proxy(S3Server::shared().port());
  proxy.set_handler([](const proxy_test::ProxyRequest& request) {
    constexpr const char* kEmpty = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
    if (request.head.find("x-amz-date: 20300101") != std::string::npos) {
      return proxy_test::ProxyAction::status(200, kEmpty);
    }
    proxy_test::ProxyAction action =
        proxy_test::ProxyAction::status(403, "<Error><Code>RequestTimeTooSkewed</Code></Error>");
    action.text.insert(action.text.find("\r\n") + 2, "Date: Tue, 01 Jan 2030 10:00:00 GMT\r\n");
    return action;
  });
  const Outcome outcome = doctor("any-bucket", proxy.endpoint(), "key", "secret");
  EXPECT_EQ(outcome.code, 0) << outcome.out;
  EXPECT_TRUE(contains(outcome.out, "this machine's clock is")) << outcome.out;
}

}  // namespace
}  // namespace ragfs::test
