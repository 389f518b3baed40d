// Router: maps a method and a URL path to a handler and the access that it requires.
//
// openapi_test.cc checks that the routes match the OpenAPI document.
// Thread-safety: add all routes first; match() may then be called from any thread.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/context.h"
#include "ragfs/server/dispatch/caller.h"
#include "ragfs/server/http/http_message.h"
#include "ragfs/server/http/target.h"

namespace ragfs::server {

struct Services;

// The credentials that a route requires. `read`, `write`, `admin` and `metrics` each require a token that has the
// permission of the same name (Scopes in caller.h).
enum class Access : uint8_t {
  open,   // none
  token,  // any valid token
  read,
  write,
  admin,
  metrics,
};

// The thread that runs a handler. Only handlers that never block may run on the event loop.
enum class RunOn : uint8_t { worker, loop };

// The request that a handler serves, with its caller and context.
struct Call {
  HttpRequest& request;
  const Target& target;  // the decoded URL path and query parameters
  const Caller& caller;
  Context context;
  std::vector<std::string> captures;  // values of the {...} placeholders in the route's path, in order
};

using Handler = std::function<HttpResponse(Services&, Call&)>;
// Runs on the event loop and must not block. Returns nothing if the request needs the regular handler.
using FastPathHandler = std::function<std::optional<HttpResponse>(Services&, Call&)>;

struct Route {
  std::string method;
  std::string path;  // "/api/v1/handles/{id}/read"
  Access access = Access::admin;
  Handler handler;
  RunOn run_on = RunOn::worker;
  FastPathHandler fast_path;  // optional; tried before `handler`
  // Optional. Returns whether `handler` accepts the body of this request in HttpRequest::spool. Must not block.
  std::function<bool(Services&, const Target&)> accepts_spool;
};

class Router {
 public:
  void add(Route route);
  const std::vector<Route>& routes() const { return routes_; }

  struct Match {
    const Route* route = nullptr;  // nullptr if no route matches
    std::vector<std::string> captures;
    std::vector<std::string> allowed;  // without a route: the methods of this path; empty if the path is unknown
  };
  // HEAD matches GET. Literal paths take precedence over placeholders, so /handles/open does not match /handles/{id}.
  // One trailing '/' is ignored.
  Match match(std::string_view method, std::string_view path) const;

 private:
  std::vector<Route> routes_;
  std::map<std::string, std::vector<size_t>, std::less<>> literal_;  // indexes of routes without placeholders, by path
  std::vector<size_t> patterns_;                                     // indexes of routes with placeholders
};

}  // namespace ragfs::server
