#include "ragfs/server/dispatch/router.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace ragfs::server {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

Router make_router() {
  Router router;
  for (const auto& [method, path] : {std::pair("GET", "/handles/{id}"), std::pair("DELETE", "/handles/{id}"),
                                     std::pair("POST", "/handles/open"), std::pair("GET", "/handles/{id}/read")}) {
    router.add({method, path, Access::read, nullptr});
  }
  return router;
}

TEST(Router, CapturesPlaceholders) {
  const Router router = make_router();
  const Router::Match match = router.match("GET", "/handles/17/read");
  ASSERT_NE(match.route, nullptr);
  EXPECT_EQ(match.route->path, "/handles/{id}/read");
  EXPECT_THAT(match.captures, ElementsAre("17"));
}

TEST(Router, PrefersLiteralPathToPlaceholder) {
  const Router router = make_router();
  const Router::Match post = router.match("POST", "/handles/open");
  ASSERT_NE(post.route, nullptr);
  EXPECT_THAT(post.captures, IsEmpty());
  const Router::Match get = router.match("GET", "/handles/open");
  EXPECT_EQ(get.route, nullptr) << "open is not a handle ID";
  EXPECT_THAT(get.allowed, ElementsAre("POST"));
}

TEST(Router, DistinguishesUnknownPathFromUnknownMethod) {
  const Router router = make_router();
  EXPECT_THAT(router.match("GET", "/handles").allowed, IsEmpty());
  EXPECT_THAT(router.match("PUT", "/handles/1").allowed, ElementsAre("GET", "DELETE"));
  EXPECT_THAT(router.match("GET", "/handles/").allowed, IsEmpty()) << "a placeholder must not be empty";
}

TEST(Router, AcceptsHeadAndOneTrailingSlash) {
  const Router router = make_router();
  EXPECT_NE(router.match("HEAD", "/handles/1").route, nullptr);
  EXPECT_NE(router.match("GET", "/handles/1/").route, nullptr);
  EXPECT_EQ(router.match("GET", "/handles/1//").route, nullptr);
}

}  // namespace
}  // namespace ragfs::server
