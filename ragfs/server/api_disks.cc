// Routes that list, drain and attach the local disks of the cache.
//
// A caller that may not see host paths gets a disk's position, such as "0", as its directory. Every caller may name a
// disk in either way.
#include <fmt/format.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/server/api.h"
#include "ragfs/server/arguments.h"

namespace ragfs::server {
namespace {

constexpr int64_t kMaxGraceMs = 3'600'000;
constexpr int64_t kDrainWaitMs = 2'000;  // per request, so that a long grace period does not occupy a worker

Json disk_json(const Caller& caller, const ProviderDisk& disk, size_t position) {
  const bool detailed = caller.sees_host_details();
  return {{"directory", detailed ? disk.directory : std::to_string(position)},
          {"state", disk.state_name()},
          {"reason", detailed ? disk.reason : ""},
          {"objects", disk.objects},
          {"used_bytes", disk.used_bytes},
          {"capacity_bytes", disk.capacity_bytes}};
}

struct NamedDisk {
  size_t position = 0;
  std::string directory;
};

// Resolves the field "directory". Errors: invalid_argument, not_found, not_supported.
Result<NamedDisk> find_disk(Services& services, const BodyFields& body) {
  const auto name = body.text("directory");
  if (!name) return std::unexpected(name.error());
  const auto disks = services.instance.disks();
  if (!disks) return std::unexpected(disks.error());
  const auto normal = [](const std::string& path) { return std::filesystem::path(path + "/").lexically_normal(); };
  for (size_t position = 0; position < disks->size(); ++position) {
    const std::string& directory = (*disks)[position].directory;
    if (normal(*name) == normal(directory) || *name == std::to_string(position)) return NamedDisk{position, directory};
  }
  return fail_client_safe(ErrorCode::not_found,
                          fmt::format("{} is not a cache disk of this server; see `ragfs disk list`", *name));
}

Result<Json> current_disk_json(Services& services, const Caller& caller, size_t position) {
  const auto disks = services.instance.disks();
  if (!disks) return std::unexpected(disks.error());
  return disk_json(caller, disks->at(position), position);
}

HttpResponse list_disks(Services& services, Call& call) {
  const auto disks = services.instance.disks();
  if (!disks) return error_reply(disks.error());
  Json list = Json::array();
  for (const ProviderDisk& disk : *disks) list.push_back(disk_json(call.caller, disk, list.size()));
  return json_reply({{"disks", std::move(list)}});
}

// The disk keeps serving reads for `grace_ms`. Replies 200 if the disk is closed and can be unmounted. Replies 202 if
// the drain continues in the background; the client then repeats the request to wait again.
HttpResponse drain_disk(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto grace_ms = body->integer("grace_ms", 0, kMaxGraceMs);
  if (!grace_ms) return error_reply(grace_ms.error());
  const auto disk = find_disk(services, *body);
  if (!disk) return error_reply(disk.error());
  const Deadline until = Deadline::earlier(call.context.deadline, Deadline::in_ms(kDrainWaitMs));
  const auto drained = services.instance.drain_disk(disk->directory, grace_ms->value_or(0), until);
  if (!drained && drained.error().code != ErrorCode::timeout) return error_reply(drained.error());
  const auto json = current_disk_json(services, call.caller, disk->position);
  if (!json) return error_reply(json.error());
  return json_reply({{"can_unmount", drained.has_value()}, {"disk", *json}}, drained ? 200 : 202);
}

HttpResponse attach_disk(Services& services, Call& call) {
  const auto body = BodyFields::parse(call);
  if (!body) return error_reply(body.error());
  const auto disk = find_disk(services, *body);
  if (!disk) return error_reply(disk.error());
  const auto attached = services.instance.attach_disk(disk->directory, call.context.deadline);
  if (!attached) return error_reply(attached.error());
  const auto json = current_disk_json(services, call.caller, disk->position);
  return json ? json_reply(*json) : error_reply(json.error());
}

}  // namespace

void add_disk_routes(Router& router) {
  router.add({"GET", "/api/v1/disks", Access::admin, list_disks, RunOn::loop});
  router.add({"POST", "/api/v1/disks/drain", Access::admin, drain_disk});
  router.add({"POST", "/api/v1/disks/attach", Access::admin, attach_disk});
}

}  // namespace ragfs::server
