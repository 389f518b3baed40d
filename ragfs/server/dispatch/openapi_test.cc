#include "ragfs/server/dispatch/openapi.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "ragfs/config/node.h"
#include "ragfs/server/dispatch/request_rules.h"
#include "tests/support/dispatcher_fixture.h"

namespace ragfs::server {
namespace {

using testing::ElementsAreArray;
using testing::HasSubstr;
using testing::IsEmpty;

class OpenApi : public DispatcherFixture {
 protected:
  OpenApi() : DispatcherFixture("/") {}

  const Router& router() const { return dispatcher_->router(); }
  Json document(bool with_tokens = false) const { return openapi_document("1.2.3", with_tokens); }
};

std::string upper(std::string text) {
  for (char& c : text) c = static_cast<char>(std::toupper(c));
  return text;
}

// Calls `visit("METHOD PATH", operation)` for each operation in the document.
template <typename Visitor>
void for_each_operation(const Json& document, const Visitor& visit) {
  for (const auto& [path, item] : document["paths"].items()) {
    for (const auto& [method, operation] : item.items()) visit(upper(method) + " " + path, operation);
  }
}

// The parser also rejects a path or method that is described twice.
TEST_F(OpenApi, IsValidYaml) {
  const Result<Node> root = parse_document(openapi_yaml(), "openapi.yaml");
  EXPECT_TRUE(root) << root.error().message;
}

TEST_F(OpenApi, ExpandsFragmentsAndKeepsScalarTypes) {
  const Json spec = document();
  EXPECT_EQ(spec["info"]["version"], "1.2.3");
  EXPECT_EQ(spec["paths"]["/api/v1/stat"]["get"]["responses"]["404"]["$ref"], "#/components/responses/Error");
  EXPECT_EQ(spec["components"]["parameters"]["id"]["schema"]["minimum"], INT64_MIN);
  EXPECT_EQ(spec["components"]["parameters"]["id"]["required"], true);
  for (const char* key : {"\"<<\"", "x-fragments", "x-scan"}) EXPECT_EQ(dump(spec).find(key), std::string::npos) << key;
}

TEST_F(OpenApi, MarksTheScans) {
  std::set<std::string> scans;
  const std::vector<RequestRules> rules = RequestRules::for_routes(router());
  for (size_t i = 0; i < rules.size(); ++i) {
    if (rules[i].is_scan()) scans.insert(router().routes()[i].path);
  }
  EXPECT_THAT(scans, ElementsAreArray({"/api/v1/abstracts", "/api/v1/cache/verify", "/api/v1/cache/warm",
                                       "/api/v1/digest", "/api/v1/glob", "/api/v1/grep", "/api/v1/tree"}));
}

TEST_F(OpenApi, OperationsMatchTheRoutes) {
  std::set<std::string> routes;
  for (const Route& route : router().routes()) routes.insert(route.method + " " + route.path);
  std::set<std::string> documented;
  for_each_operation(document(), [&](const std::string& name, const Json&) { documented.insert(name); });
  EXPECT_THAT(documented, ElementsAreArray(routes));
}

TEST_F(OpenApi, PathParametersMatchTheRoutes) {
  const Json spec = document();
  for_each_operation(spec, [&](const std::string& name, const Json& operation) {
    bool takes_id = false;
    if (operation.contains("parameters")) {
      for (const Json& parameter : operation["parameters"]) {
        takes_id = takes_id || parameter.value("$ref", "") == "#/components/parameters/id";
      }
    }
    EXPECT_EQ(takes_id, name.find("{id}") != std::string::npos) << name;
  });
}

// Returns the target if `schema` is a $ref, and otherwise `schema` itself. Throws if the target does not exist.
const Json& resolve_ref(const Json& document, const Json& schema) {
  // NOLINTNEXTLINE(bugprone-return-const-ref-from-parameter): `schema` is a part of `document`
  if (!schema.contains("$ref")) return schema;
  const std::string ref = schema["$ref"].get<std::string>();
  EXPECT_THAT(ref, HasSubstr("#/"));
  return document.at(Json::json_pointer(ref.substr(1)));
}

// A closed schema allows no additional properties, at any depth.
void expect_closed(const Json& document, const Json& schema, const std::string& where) {
  const Json& resolved = resolve_ref(document, schema);
  if (resolved.contains("properties") || resolved.value("type", Json()) == "object") {
    EXPECT_EQ(resolved.value("additionalProperties", Json()), Json(false)) << where;
  }
  if (!resolved.contains("properties")) return;
  for (const auto& [name, property] : resolved["properties"].items()) {
    expect_closed(document, property, where + "." + name);
    if (property.contains("items")) expect_closed(document, property["items"], where + "." + name + "[]");
  }
}

TEST_F(OpenApi, SuccessSchemasAreClosed) {
  const Json spec = document();
  size_t schemas = 0;
  for_each_operation(spec, [&](const std::string& name, const Json& operation) {
    size_t successes = 0;
    for (const auto& [status, response] : operation["responses"].items()) {
      if (!status.starts_with("2")) continue;
      ++successes;
      ASSERT_TRUE(response.contains("content")) << name;
      for (const auto& [type, content] : response["content"].items()) {
        if (type != "application/json") continue;
        ++schemas;
        ASSERT_TRUE(content["schema"].contains("$ref")) << name;
        expect_closed(spec, content["schema"], name);
      }
    }
    EXPECT_GT(successes, 0U) << name;
  });
  EXPECT_GT(schemas, 40U);
}

TEST_F(OpenApi, OperationIdsAreUniqueAndReferencesResolve) {
  const Json spec = document();
  std::set<std::string> ids;
  for_each_operation(spec, [&](const std::string& name, const Json& operation) {
    EXPECT_TRUE(ids.insert(operation["operationId"].get<std::string>()).second) << name;
    if (!operation.contains("parameters")) return;
    for (const Json& parameter : operation["parameters"]) {
      EXPECT_TRUE(resolve_ref(spec, parameter).contains("name")) << name;
    }
  });
}

TEST_F(OpenApi, SecurityMatchesTheRoutes) {
  const std::map<Access, std::string> descriptions = {
      {Access::open, "Requires no token."},         {Access::token, "Requires a valid token."},
      {Access::read, "Requires the read scope."},   {Access::write, "Requires the write scope."},
      {Access::admin, "Requires the admin scope."}, {Access::metrics, "Requires the metrics scope."}};
  const Json spec = document(true);
  for (const Route& route : router().routes()) {
    std::string method = route.method;
    for (char& c : method) c = static_cast<char>(std::tolower(c));
    const Json& security = spec["paths"][route.path][method]["security"];
    EXPECT_EQ(security.empty(), route.access == Access::open) << route.method << " " << route.path;
    EXPECT_EQ(spec["paths"][route.path][method]["description"], descriptions.at(route.access)) << route.path;
  }
  for_each_operation(document(false), [](const std::string& name, const Json& operation) {
    EXPECT_FALSE(operation.contains("security")) << name << ": a server without tokens has no security requirements";
  });
}

TEST_F(OpenApi, IsServed) {
  for (const char* path : {"/openapi.json", "/api/v1/openapi.json"}) {
    HttpRequest request;
    request.method = "GET";
    request.target = path;
    request.headers = {{"host", "localhost"}};
    const Admission admission = dispatcher_->admit(request);
    ASSERT_FALSE(admission.rejection) << path;
    const HttpResponse response = dispatcher_->handle(admission, request);
    EXPECT_EQ(response.status, 200U);
    EXPECT_EQ(Json::parse(response.body.view()), document()) << path;
  }
}

}  // namespace
}  // namespace ragfs::server
