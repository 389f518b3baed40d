// Routes for the web console: its page and files, and the caller's permissions, which decide what the console shows.
#include <nlohmann/json.hpp>

#include "ragfs/server/console.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

HttpResponse service_info(Services& services, Call&) {
  return json_reply({{"service", "ragfs"}, {"version", services.version}, {"status", "running"}});
}

HttpResponse front_page(Services& services, Call& call) {
  HttpResponse response = prefers_html(call.request) ? console_page_reply() : service_info(services, call);
  response.headers.emplace_back("Vary", "Accept");
  return response;
}

HttpResponse console_file(Services&, Call& call) { return console_file_reply(call.captures.front()); }

HttpResponse whoami(Services&, Call& call) {
  const Caller& caller = call.caller;
  Json json = json_with_name("root", caller.root.text());
  json["account"] = caller.account;
  json["scopes"] = Json::array();
  if (caller.scopes.read) json["scopes"].push_back("read");
  if (caller.scopes.write) json["scopes"].push_back("write");
  if (caller.scopes.admin) json["scopes"].push_back("admin");
  if (caller.scopes.metrics) json["scopes"].push_back("metrics");
  return json_reply(json);
}

}  // namespace

void add_console_routes(Router& router) {
  router.add({"GET", "/", Access::open, front_page, RunOn::loop});
  router.add({"GET", "/api/v1", Access::open, service_info, RunOn::loop});
  router.add({"GET", "/console/{name}", Access::open, console_file, RunOn::loop});
  router.add({"GET", "/api/v1/whoami", Access::token, whoami, RunOn::loop});
}

}  // namespace ragfs::server
