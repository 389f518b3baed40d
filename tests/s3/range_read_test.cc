// A range read describes the whole object that its bytes are from.
#include <fmt/format.h>

#include "tests/s3/s3_fixture.h"

namespace ragfs::s3_test {
namespace {

class S3Ranges : public S3Test {
 protected:
  void SetUp() override {
    open();
    put("/f", "0123456789");
  }
  std::string read(const ReadRange& range) {
    const Result<FileContent> part = fs->read_range(ctx, P("/f"), range);
    return part ? fmt::format("{} of {}", part->data.view(), part->meta.size) : kind(part);
  }
  // Answers every GET without a Content-Range.
  void answer_gets(int status, const std::string& body, const std::string& etag) {
    ProxyAction answer = ProxyAction::status(status, body);
    answer.text.insert(answer.text.find("\r\n") + 2, fmt::format("ETag: \"{}\"\r\n", etag));
    proxy.set_handler([=](const ProxyRequest& request) { return request.method == "GET" ? answer : ProxyAction(); });
  }
};

TEST_F(S3Ranges, OneRequestChecksTheVersion) {
  const std::string version = fs->version(ctx, P("/f")).value();
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(read({2, 3, version}), "234 of 10"); }), 1U);
  EXPECT_EQ(read({10, 3, version}), " of 10");
  EXPECT_EQ(read({UINT64_MAX, UINT64_MAX, version}), " of 10");
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(kind(fs->read(ctx, P("/f"), 10, 3)), "ok"); }), 1U);
  put("/f", "abcdefghij");
  EXPECT_EQ(count_requests([&] { EXPECT_EQ(read({2, 3, version}), "stale_handle"); }), 2U);
  EXPECT_EQ(read({10, 3, version}), "stale_handle");
}

TEST_F(S3Ranges, StoreMayRejectOrIgnoreIfMatch) {
  const std::string version = fs->version(ctx, P("/f")).value();
  for (const int status : {400, 412, 501}) {
    proxy.set_handler([=](const ProxyRequest& request) {
      return request.head.contains("if-match:") ? ProxyAction::status(status) : ProxyAction();
    });
    EXPECT_EQ(count_requests([&] { EXPECT_EQ(read({2, 3, version}), "234 of 10"); }), 3U) << status;
  }
  answer_gets(200, "abcdefghij", "another");
  EXPECT_EQ(read({2, 3, version}), "stale_handle");
}

TEST_F(S3Ranges, SizeIsRightWithoutContentRange) {
  const std::string etag = fs->backend().bucket().head(ctx, config.prefix + "/f").value()->etag;
  answer_gets(200, "0123456789", etag);
  EXPECT_EQ(read({2, 3}), "234 of 10");
  for (const int status : {200, 206}) {
    answer_gets(status, "012", etag);
    EXPECT_EQ(read({0, 3}), "012 of 10") << status;
  }
  for (const int status : {206, 416}) {
    answer_gets(status, "old", "another");
    EXPECT_EQ(read({0, 3}), "io") << "the HEAD describes another version than the response " << status;
  }
}

}  // namespace
}  // namespace ragfs::s3_test
