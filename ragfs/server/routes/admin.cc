// Routes for the statistics, the cache and its disks. Each one calls the Admin operation of the same name.
#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/arguments.h"

namespace ragfs::server {
namespace {

// The arguments are the JSON body or the query parameters. RequestRules has rejected any that the route does not take.
Result<Json> admin_arguments(const Call& call) {
  if (!call.request.body.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const auto body, BodyFields::parse(call));
    return body.json();
  }
  Json arguments = Json::object();
  if (const std::string* path = call.target.parameter("path")) arguments["path"] = *path;
  RAGFS_ASSIGN_OR_RETURN(const auto limit, integer_parameter(call, "limit", 1, Admin::kMaxHotKeys));
  if (limit) arguments["limit"] = *limit;
  return arguments;
}

HttpResponse call_admin(Services& services, const Call& call, const std::string& operation) {
  const Result<Json> arguments = admin_arguments(call);
  if (!arguments) return error_reply(arguments.error());
  const HostDetails details = call.caller.sees_host_details() ? HostDetails::shown : HostDetails::hidden;
  const Result<Json> result = services.admin.call(operation, *arguments, call.context, details);
  if (!result) return error_reply(result.error());
  const bool continues = operation == "disks/drain" && result->at("can_unmount") == false;
  return json_reply(*result, continues ? 202 : 200);
}

}  // namespace

void add_admin_routes(Router& router) {
  const auto add = [&](const std::string& operation, Access access, RunOn run_on) {
    router.add({Admin::is_query(operation) ? "GET" : "POST", "/api/v1/" + operation, access,
                [operation](Services& services, Call& call) { return call_admin(services, call, operation); }, run_on});
  };
  add("status", Access::metrics, RunOn::loop);
  add("cache/stats", Access::metrics, RunOn::loop);
  add("disks", Access::admin, RunOn::loop);
  for (const char* operation : {"cache/top", "cache/on", "cache/off", "cache/flush", "cache/invalidate", "cache/verify",
                                "cache/warm", "cache/purge", "disks/drain", "disks/attach"}) {
    add(operation, Access::admin, RunOn::worker);
  }
}

}  // namespace ragfs::server
