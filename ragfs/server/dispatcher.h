// Dispatcher: routes a request, authenticates and authorizes its caller, and redacts errors in the reply.
//
// A server without tokens is reachable from every page in a local browser. It therefore refuses requests that name
// another host (DNS rebinding) or come from another origin. SECURITY.md states the threat model.
// Thread-safety: immutable after it is made; all methods may be called from any thread.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "ragfs/server/request_rules.h"
#include "ragfs/server/router.h"
#include "ragfs/server/services.h"

namespace ragfs::server {

// What is known of a request when its header has come.
struct Admission {
  std::optional<HttpResponse> refusal;  // the answer already
  const Route* route = nullptr;
  std::vector<std::string> captures;
  Target target;
  Caller caller;
  const RequestRules* rules = nullptr;  // of `route`; set unless the request is refused
  // Set by the connection when the request is queued for a worker.
  Deadline deadline;
  const std::atomic<bool>* cancelled = nullptr;
};

class Dispatcher {
 public:
  Dispatcher(Services& services, TokenSet tokens, bool local_only);

  // Looks at everything but the body.
  Admission admit(const HttpRequest& header) const;
  // Where admission.route says. Never throws; answers 500 for what should not have happened.
  HttpResponse handle(const Admission& admission, HttpRequest& request) const;
  // The answer when it can be given without waiting, on any thread; nothing = handle() it. Never throws.
  std::optional<HttpResponse> try_handle(const Admission& admission, HttpRequest& request) const;

  const Router& router() const { return router_; }

 private:
  Call call_of(const Admission& admission, HttpRequest& request) const;
  std::optional<HttpResponse> guard_browser(const HttpRequest& header) const;
  Caller authenticate(const HttpRequest& header) const;
  std::optional<HttpResponse> authorize(const Caller& caller, Access access, std::string_view method) const;
  HttpResponse forbid(std::string_view why) const;
  HttpResponse redact_reply(const Admission& admission, const HttpRequest& request, HttpResponse response) const;

  Services& services_;
  const TokenSet tokens_;
  const bool local_only_;
  Router router_;
  std::vector<RequestRules> rules_;  // parallel to router_.routes()
};

}  // namespace ragfs::server
