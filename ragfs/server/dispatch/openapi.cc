#include "ragfs/server/dispatch/openapi.h"

#include <cctype>
#include <nlohmann/json.hpp>
#include <string>

#include "ragfs/config/node.h"
#include "ragfs/json/json.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

Json yaml_to_json(const Node& node) {
  Json json;
  switch (node.kind) {
    case Node::Kind::null: break;
    case Node::Kind::scalar:
      if (!node.quoted) json = parse_json(node.text);
      if (!json.is_number() && !json.is_boolean()) json = node.text;
      break;
    case Node::Kind::sequence:
      json = Json::array();
      for (const Node& item : node.items) json.push_back(yaml_to_json(item));
      break;
    case Node::Kind::map:
      json = Json::object();
      for (const NodeEntry& entry : node.entries) {
        if (entry.key != "<<") {
          json[entry.key] = yaml_to_json(entry.value);
          continue;
        }
        // yaml-cpp does not expand merge keys. The map's own keys take precedence.
        for (const NodeEntry& merged : entry.value.entries) json.emplace(merged.key, yaml_to_json(merged.value));
      }
      break;
  }
  return json;
}

}  // namespace

const Json& openapi_source() {
  static const Json source = [] {
    const Result<Node> root = parse_document(openapi_yaml(), "openapi.yaml");
    // A syntax error fails openapi_test.cc. With an empty document, no route accepts any input.
    return root ? yaml_to_json(*root) : Json{{"paths", Json::object()}, {"components", Json::object()}};
  }();
  return source;
}

const Json* find_operation(const Route& route) {
  std::string method = route.method;
  for (char& c : method) c = static_cast<char>(std::tolower(c));
  const Json& paths = openapi_source().at("paths");
  const auto item = paths.find(route.path);
  return item != paths.end() && item->contains(method) ? &item->at(method) : nullptr;
}

Json openapi_document(std::string_view version, bool with_tokens) {
  Json document = openapi_source();
  document.erase("x-fragments");  // holds only YAML anchors, which are already expanded
  document["info"]["version"] = version;
  for (Json& item : document["paths"]) {
    for (Json& operation : item) {
      operation.erase("x-scan");  // internal; see RequestRules::is_scan()
      if (!with_tokens) operation.erase("security");
    }
  }
  if (!with_tokens) document["components"].erase("securitySchemes");
  return document;
}

void add_openapi_routes(Router& router, std::string_view version, bool with_tokens) {
  // The document is rarely requested, so it is serialized on demand instead of at start-up.
  const Handler handler = [version = std::string(version), with_tokens](Services&, Call&) {
    return json_reply(openapi_document(version, with_tokens));
  };
  router.add({"GET", "/openapi.json", Access::token, handler});
  router.add({"GET", "/api/v1/openapi.json", Access::token, handler});
}

}  // namespace ragfs::server
