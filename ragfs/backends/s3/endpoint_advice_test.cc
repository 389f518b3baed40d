// The mistakes that a test on loopback cannot make, because they need DNS. Nothing is sent.
#include "ragfs/backends/s3/requests/endpoint_advice.h"

#include <gtest/gtest.h>

#include <string>

namespace ragfs::s3 {
namespace {

std::string advice_after_failed_lookup(const std::string& endpoint, bool use_path_style) {
  S3Section section;
  section.bucket = "tree";
  section.endpoint = endpoint;
  section.use_path_style = use_path_style;
  HttpResponse failure;
  failure.fault = HttpFault::not_sent;
  failure.stage = ConnectStage::name_lookup;
  return connection_advice(failure, section);
}

TEST(EndpointAdvice, AnUnknownHostOfABucketNamesTheAddressingStyle) {
  EXPECT_TRUE(advice_after_failed_lookup("http://minio.test:9000", false).contains("use_path_style: true"));
  EXPECT_EQ(advice_after_failed_lookup("http://minio.test:9000", true), "");
}

TEST(EndpointAdvice, ABucketThatIsTwiceInTheHostNameIsNamed) {
  EXPECT_EQ(advice_after_failed_lookup("https://tree.store.test", false),
            "remove the bucket's name, tree, from the endpoint");
}

}  // namespace
}  // namespace ragfs::s3
