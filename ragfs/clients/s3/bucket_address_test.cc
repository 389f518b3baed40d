// The expected URLs are those of botocore's endpoint rules for S3. Nothing is sent.
#include "ragfs/clients/s3/bucket_address.h"

#include <gtest/gtest.h>

#include <string>

namespace ragfs::s3 {
namespace {

S3Section virtual_hosted(const std::string& endpoint, const std::string& bucket,
                         const std::string& region = "eu-west-1") {
  S3Section section;
  section.endpoint = endpoint;
  section.bucket = bucket;
  section.region = region;
  section.use_path_style = false;
  return section;
}

std::string bucket_url(const S3Section& section) {
  const BucketAddress address = bucket_address(section);
  return address.origin() + address.path;
}

TEST(BucketAddresses, TheBucketIsInTheHostNameIfThatIsAsked) {
  EXPECT_EQ(bucket_url(virtual_hosted("", "tree")), "https://tree.s3.eu-west-1.amazonaws.com");
  EXPECT_EQ(bucket_url(virtual_hosted("oss-cn-beijing.aliyuncs.com", "tree")),
            "https://tree.oss-cn-beijing.aliyuncs.com");
  EXPECT_EQ(bucket_url(virtual_hosted("https://store.test:443/base/", "tree")), "https://tree.store.test/base");
  EXPECT_EQ(bucket_url(virtual_hosted("http://store.test:9000", "a.b.c")), "http://a.b.c.store.test:9000");
  S3Section by_path = virtual_hosted("http://store.test:80/base", "tree");
  by_path.use_path_style = true;
  EXPECT_EQ(bucket_url(by_path), "http://store.test/base/tree");
}

TEST(BucketAddresses, AnIpAddressNeedsThePathStyle) {
  for (const std::string endpoint : {"http://127.0.0.1:9000", "https://127.0.0.1", "http://[::1]:9000"}) {
    EXPECT_EQ(bucket_url(virtual_hosted(endpoint, "tree")), endpoint + "/tree");
    // botocore puts this name in front of the address, which gives no valid host.
    EXPECT_EQ(bucket_url(virtual_hosted(endpoint, "a.b.c")), endpoint + "/a.b.c");
  }
}

TEST(BucketAddresses, ABucketThatIsNoHostNameNeedsThePathStyle) {
  EXPECT_EQ(bucket_url(virtual_hosted("", "a.b.c")), "https://s3.eu-west-1.amazonaws.com/a.b.c");
  for (const std::string endpoint : {"http://store.test", "https://store.test"}) {
    for (const char* bucket : {"Tree", "my_tree", "-ab", "ab-", "aaa..bbb", "aaa-.bbb", "192.168.1.1"}) {
      EXPECT_EQ(bucket_url(virtual_hosted(endpoint, bucket)), endpoint + "/" + bucket);
    }
    EXPECT_FALSE(bucket_address(virtual_hosted(endpoint, std::string(63, 'x'))).is_path_style);
    EXPECT_TRUE(bucket_address(virtual_hosted(endpoint, std::string(64, 'x'))).is_path_style);
  }
}

TEST(BucketAddresses, EachPartitionOfAwsHasItsDomain) {
  EXPECT_EQ(bucket_url(virtual_hosted("", "tree", "cn-north-1")), "https://tree.s3.cn-north-1.amazonaws.com.cn");
  EXPECT_EQ(aws_domain("cn-northwest-1"), "amazonaws.com.cn");
  EXPECT_EQ(aws_domain("us-gov-west-1"), "amazonaws.com");
  EXPECT_EQ(aws_domain("eusc-de-east-1"), "amazonaws.eu");
  EXPECT_EQ(aws_domain("us-iso-east-1"), "c2s.ic.gov");
  EXPECT_EQ(aws_domain("us-isob-east-1"), "sc2s.sgov.gov");
}

}  // namespace
}  // namespace ragfs::s3
