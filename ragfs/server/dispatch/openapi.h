// The OpenAPI 3.1 document of the HTTP API, read from the embedded copy of openapi.yaml.
//
// RequestRules (request_rules.h) rejects every input that the document does not list. openapi_test.cc compares the
// document with the routes.
// Thread-safety: all functions may be called from any thread.
#pragma once

#include <string_view>

#include "ragfs/json/json.h"
#include "ragfs/server/dispatch/router.h"

namespace ragfs::server {

// The text of openapi.yaml. CMake generates the definition (cmake/Targets.cmake).
std::string_view openapi_yaml();

// Returns openapi.yaml with aliases and merge keys expanded. It includes the `x-` extensions.
const Json& openapi_source();
// Returns the operation in openapi_source() that describes `route`, or nullptr.
const Json* find_operation(const Route& route);

// Returns the document that is served: openapi_source() with `version`, and without `x-fragments` and `x-scan`.
// `with_tokens` is false if the server has no access tokens; the security requirements are then omitted.
Json openapi_document(std::string_view version, bool with_tokens);

// Adds GET /openapi.json and GET /api/v1/openapi.json.
void add_openapi_routes(Router& router, std::string_view version, bool with_tokens);

}  // namespace ragfs::server
