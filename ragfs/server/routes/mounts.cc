// Routes that list, add and remove mounts, and list the backend types of this build ("plugins" in AGFS).
#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/config/loader.h"
#include "ragfs/config/variables.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/private_files.h"
#include "ragfs/runtime/setup/storage_profile.h"
#include "ragfs/server/routes/api.h"
#include "ragfs/server/routes/arguments.h"

namespace ragfs::server {
namespace {

HttpResponse list_mounts(Services& services, Call&) {
  Json mounts = Json::array();
  for (const MountStatus& mount : services.instance.mounts()) {
    Json json = json_with_name("path", mount.path);
    json["pluginName"] = mount.type;
    json["status"] = "mounted";
    json["config"] = {{"cache", mount.cached}};
    mounts.push_back(std::move(json));
  }
  return json_reply({{"mounts", std::move(mounts)}});
}

bool is_scalar(const Json& value) { return value.is_string() || value.is_boolean() || value.is_number(); }

// JSON text is also valid YAML. A request has no variables, so a string that looks like one is marked as literal.
std::string as_yaml(const Json& value) {
  if (value.is_string()) return std::string(literal_tag_for(value.get_ref<const std::string&>())) + dump(value);
  if (!value.is_structured()) return dump(value);
  std::string items;
  for (const auto& [key, item] : value.items()) {
    if (!items.empty()) items += ", ";
    if (value.is_object()) items += dump(Json(key)) + ": ";
    items += as_yaml(item);
  }
  return value.is_object() ? "{" + items + "}" : "[" + items + "]";
}

// Formats a scalar, an array of strings or an object of scalars as a YAML value. Errors: invalid_argument.
Result<std::string> config_value(const std::string& key, const Json& value) {
  bool supported = is_scalar(value);
  if (value.is_array()) {
    supported = std::ranges::all_of(value, [](const Json& element) { return element.is_string(); });
  }
  if (value.is_object()) supported = std::ranges::all_of(value, is_scalar);
  if (!supported) {
    return fail(
        ErrorCode::invalid_argument,
        fmt::format("config.{} must be a string, number, boolean, array of strings, or object of scalars", key));
  }
  return as_yaml(value);
}

// Converts the request to YAML and parses that, so that it is validated like a configuration file.
// Errors: invalid_argument; config.
Result<MountConfig> parse_mount(const std::string& type, const Path& path, const Json& config) {
  std::string text = fmt::format("storage:\n  agfs:\n    mounts:\n      - path: {}\n        type: {}\n",
                                 as_yaml(Json(path.text())), dump(Json(type)));
  for (const auto& [key, value] : config.items()) {
    if (key == "path" || key == "type") return fail(ErrorCode::invalid_argument, "config." + key + " is not allowed");
    if (key == "backups") {
      return fail_client_safe(ErrorCode::config, "backups (multi-write) can be set only in the configuration file");
    }
    RAGFS_ASSIGN_OR_RETURN(const auto yaml, config_value(key, value));
    text += fmt::format("        {}: {}\n", dump(Json(key)), yaml);
  }
  auto parsed = parse_config(text, "mount");
  // The parser's message describes the client's own request, so it need not be redacted.
  if (!parsed) return fail_client_safe(parsed.error().code, parsed.error().message);
  if (parsed->mounts.size() != 1) return fail(ErrorCode::invalid_argument, "config must describe exactly one mount");
  return std::move(parsed->mounts.front());
}

HttpResponse mount(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto type = body->text("fstype");
  if (!type) return error_reply(type.error());
  const auto path = body->path(call);
  if (!path) return error_reply(path.error());
  Json config = Json::object();
  if (const auto field = body->json().find("config"); field != body->json().end() && !field->is_null()) {
    if (!field->is_object()) return error_reply({ErrorCode::invalid_argument, "config must be an object"});
    config = *field;
  }
  const auto parsed = parse_mount(*type, *path, config);
  if (!parsed) return error_reply(parsed.error());
  if (uses_host_resources(*parsed) && !services.live.allow_local_mounts) {
    return error_reply(
        403, "permission_denied",
        "clients may not mount directories, buckets or databases; use the server's configuration file, or set "
        "server.allow_local_mounts");
  }
  Config extended = services.instance.config();
  extended.server = services.config;
  extended.mounts = services.instance.mount_configs();
  extended.mounts.push_back(*parsed);
  if (const auto apart = check_secrets_not_served(extended); !apart) return error_reply(apart.error());
  // Excludes writes and handle calls below the path. lock_trees() takes two subtrees for renames; here both are equal.
  const auto lock = services.handles.lock_trees(*path, *path, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto done = services.instance.mount(*parsed);
  if (!done) return error_reply(done.error());
  services.handles.invalidate_below(*path);  // open handles become stale: the new mount hides their files
  if (services.control != nullptr) services.control->update_mounts();
  return message_reply("plugin mounted");
}

HttpResponse unmount(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto path = body->path(call);
  if (!path) return error_reply(path.error());
  const auto lock = services.handles.lock_trees(*path, *path, call.context.deadline);
  if (!lock) return error_reply(lock.error());
  const auto done = services.instance.unmount(*path);
  if (!done) return error_reply(done.error());
  services.handles.invalidate_below(*path);
  if (services.control != nullptr) services.control->update_mounts();
  return message_reply("plugin unmounted");
}

HttpResponse list_plugins(Services& services, Call&) {
  Json plugins = Json::array();
  const std::vector<MountStatus> mounts = services.instance.mounts();
  for (const std::string& name : known_backends()) {
    Json paths = Json::array();
    for (const MountStatus& mount : mounts) {
      if (mount.type == name) paths.push_back({{"path", mount.path}, {"config", Json::object()}});
    }
    plugins.push_back({{"name", name},
                       {"library_path", ""},
                       {"is_external", false},
                       {"mounted_paths", std::move(paths)},
                       {"config_params", Json::array()}});
  }
  return json_reply({{"plugins", std::move(plugins)}});
}

HttpResponse libraries_not_supported(Services&, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto library = body->text("library_path");
  if (!library) return error_reply(library.error());
  return error_reply({ErrorCode::not_supported, "plugin libraries are not supported; all backends are built in"});
}

}  // namespace

void add_mount_routes(Router& router) {
  router.add({"GET", "/api/v1/mounts", Access::admin, list_mounts});
  router.add({"POST", "/api/v1/mount", Access::admin, mount});
  router.add({"POST", "/api/v1/unmount", Access::admin, unmount});
  router.add({"GET", "/api/v1/plugins", Access::admin, list_plugins});
  router.add({"POST", "/api/v1/plugins/load", Access::admin, libraries_not_supported});
  router.add({"POST", "/api/v1/plugins/unload", Access::admin, libraries_not_supported});
}

}  // namespace ragfs::server
