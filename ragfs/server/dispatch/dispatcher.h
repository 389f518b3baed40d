// Dispatcher: routes a request, authenticates and authorizes its caller, and redacts errors in the reply.
//
// A server without tokens admits only its own user and root, but every page in their browsers can reach it. It
// therefore rejects requests that name another host (DNS rebinding) or come from another origin. SECURITY.md states the
// threat model.
// Thread-safety: all methods may be called from any thread, but replace_tokens() from only one at a time.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/fs/striped_snapshot.h"
#include "ragfs/server/dispatch/request_rules.h"
#include "ragfs/server/dispatch/router.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

// The result of routing and authorizing a request, before its body is read.
struct Admission {
  std::optional<HttpResponse> rejection;  // if set, send this response and do not run the handler
  const Route* route = nullptr;
  std::vector<std::string> captures;  // values of the {...} placeholders in the route's path
  Target target;                      // the path and the query parameters of the request's URL
  Caller caller;
  const RequestRules* rules = nullptr;  // of `route`; set unless the request is rejected
  bool may_spool = false;               // the body may exceed max_request_body_bytes; see Route::accepts_spool
  // Set by the connection when the request is queued for a worker.
  Deadline deadline;
  const Cancellation* cancellation = nullptr;  // requested when the connection closes
};

class Dispatcher {
 public:
  // `local_only`: the server listens on a loopback address. If it also has no tokens, Host must be a loopback host.
  Dispatcher(Services& services, TokenSet tokens, bool local_only);

  // Routes, authorizes and validates a request without its body.
  Admission admit(const HttpRequest& request) const;
  // Returns the rejection if an admitted request may not have a body of `bytes`.
  std::optional<HttpResponse> check_body_size(const Admission& admission, const HttpRequest& request,
                                              uint64_t bytes) const;
  // Runs the route's handler. Call it on the thread that Route::run_on names. Exceptions become error responses.
  HttpResponse handle(const Admission& admission, HttpRequest& request) const;
  // Runs the route's fast path, which does not block. Returns nothing if the request needs handle(). Never throws.
  std::optional<HttpResponse> try_handle(const Admission& admission, HttpRequest& request) const;
  // Withholds error messages that may contain host paths or server addresses, unless the caller has the admin or
  // metrics scope (redaction.h). handle() and try_handle() do this themselves.
  HttpResponse redact_reply(const Admission& admission, const HttpRequest& request, HttpResponse response) const;

  // Later calls of admit() use `tokens`, which must be empty only if the server has no tokens. Returns the revoked IDs;
  // see TokenSet::inherit_ids().
  std::vector<size_t> replace_tokens(TokenSet tokens);

  // Whether the caller of admit() must set HttpRequest::is_from_other_user.
  bool admits_only_own_user() const { return !has_tokens_ && !services_.config.insecure; }

  const Router& router() const { return router_; }

 private:
  // Builds the handler's argument, including a Context with the caller's account, root and deadline.
  Call make_call(const Admission& admission, const Caller& caller, HttpRequest& request) const;
  // check_origin() and authorize() return the rejection, or nothing if the request may proceed.
  std::optional<HttpResponse> check_origin(const HttpRequest& request) const;
  Caller authenticate(const HttpRequest& request) const;
  std::optional<HttpResponse> authorize(const HttpRequest& request, const Caller& caller, Access access,
                                        std::string_view method) const;
  HttpResponse forbid(std::string_view reason) const;

  Services& services_;
  const bool has_tokens_;
  StripedSnapshot<TokenSet> tokens_;
  const bool local_only_;
  Router router_;
  std::vector<RequestRules> rules_;  // parallel to router_.routes()
};

}  // namespace ragfs::server
