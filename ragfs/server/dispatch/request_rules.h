// RequestRules: the query parameters, headers and body that one route accepts.
//
// The rules are derived from the route's OpenAPI description, so an input that is not documented is rejected before the
// handler runs. Values are validated by the handlers (arguments.h).
// Thread-safety: immutable after construction.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/server/dispatch/router.h"
#include "ragfs/server/http/http_message.h"

namespace ragfs::server {

class RequestRules {
 public:
  // One entry per route of `router`, in the same order. A route without a description accepts no input.
  static std::vector<RequestRules> for_routes(const Router& router);

  // Checks the parameters and header fields, before the body arrives. Returns the rejection, if any.
  std::optional<HttpResponse> check_header(const HttpRequest& request, const Target& target,
                                           const Caller& caller) const;
  // Checks the structure and field names of a JSON body. Returns the rejection, if any.
  std::optional<HttpResponse> check_body(const HttpRequest& request) const;

  // Returns the rejection if the route does not accept a body of `bytes`.
  std::optional<HttpResponse> check_body_size(const HttpRequest& request, uint64_t bytes) const;

  bool expects_json(const HttpRequest& request) const;

  // True for routes whose work grows with the size of the tree or file, not with the request. Such requests may
  // occupy only a part of the worker threads.
  bool is_scan() const { return scan_; }

 private:
  std::optional<HttpResponse> check_header_fields(const HttpRequest& request) const;

  std::vector<std::string> parameters_;
  std::vector<std::string> headers_;  // in lower case
  std::vector<std::string> fields_;   // top-level fields of a JSON body
  // The accepted body types: application/octet-stream and application/json. With both, Content-Type decides.
  bool takes_bytes_ = false;
  bool takes_json_ = false;
  bool scan_ = false;
};

// True if the request's Content-Type is application/json.
bool has_json_type(const HttpRequest& request);

}  // namespace ragfs::server
