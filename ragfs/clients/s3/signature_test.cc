// Checks the examples in the AWS document "Signature Calculations for the Authorization Header".
#include "ragfs/clients/s3/signature.h"

#include <gtest/gtest.h>

namespace ragfs::s3 {
namespace {

const Credentials kExample{"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", ""};
constexpr std::string_view kDate = "20130524T000000Z";
constexpr const char* kHost = "examplebucket.s3.amazonaws.com";

std::string signature_of(std::string_view method, std::string_view path, const Pairs& query, Pairs headers,
                         std::string_view body) {
  const std::string sha = sha256_hex(body);
  headers.emplace_back("host", kHost);
  headers.emplace_back("x-amz-content-sha256", sha);
  headers.emplace_back("x-amz-date", std::string(kDate));
  const std::string encoded_path = uri_encode(path, true);
  const std::string encoded_query = canonical_query(query);
  const std::string text =
      authorization({method, encoded_path, encoded_query, headers, sha}, kExample, "us-east-1", kDate);
  return text.substr(text.find("Signature=") + 10);
}

TEST(Signature, AwsGetObjectExample) {
  EXPECT_EQ(signature_of("GET", "/test.txt", {}, {{"range", "bytes=0-9"}}, ""),
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
}

TEST(Signature, AwsPutObjectExample) {
  EXPECT_EQ(signature_of("PUT", "/test$file.text", {},
                         {{"date", "Fri, 24 May 2013 00:00:00 GMT"}, {"x-amz-storage-class", "REDUCED_REDUNDANCY"}},
                         "Welcome to Amazon S3."),
            "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
}

TEST(Signature, AwsBucketLifecycleExample) {
  EXPECT_EQ(signature_of("GET", "/", {{"lifecycle", ""}}, {}, ""),
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
}

TEST(Signature, AwsListObjectsExample) {
  EXPECT_EQ(signature_of("GET", "/", {{"prefix", "J"}, {"max-keys", "2"}}, {}, ""),
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

TEST(Signature, EncodesUrisQueriesDigestsAndDates) {
  EXPECT_EQ(uri_encode("a b/\xe4\xb8\xad+%~", true), "a%20b/%E4%B8%AD%2B%25~");
  EXPECT_EQ(uri_encode("a/b", false), "a%2Fb");
  EXPECT_EQ(canonical_query({{"b", "2 2"}, {"a", ""}}), "a=&b=2%202");
  EXPECT_EQ(md5_base64(""), "1B2M2Y8AsgTpgAmY7PhCfg==");
  EXPECT_EQ(amz_date(1369353600), "20130524T000000Z");
}

}  // namespace
}  // namespace ragfs::s3
