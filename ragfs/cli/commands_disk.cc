// The `disk` commands: list, drain and attach the cache disks of a running server.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <functional>
#include <nlohmann/json.hpp>

#include "ragfs/cli/commands.h"
#include "ragfs/cli/server_client.h"
#include "ragfs/cli/text.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kDrainTimeoutMs = 60'000;  // after the grace period, unless --timeout is given

// Runs `call` and prints its result, with `print` unless --json is given.
ExitCode run_on_server(Session& session, std::string_view command,
                       const std::function<Result<Json>(const ServerClient&, Deadline)>& call,
                       const std::function<void(Console&, const Json&)>& print) {
  Console& console = session.console();
  // The usual hints are about files, so none is shown.
  const auto report = [&](const Error& error) { return console.report(command, error, ""); };
  const Result<ServerClient> client = ServerClient::create(session);
  if (!client) return report(client.error());
  try {
    const Result<Json> reply = call(*client, session.context().deadline);
    if (!reply) return report(reply.error());
    if (console.json()) {
      console.print_json(*reply);
    } else {
      print(console, *reply);
    }
  } catch (const Json::exception& error) {
    return report({ErrorCode::serialization, fmt::format("unexpected response from the server: {}", error.what())});
  }
  return ExitCode::ok;
}

std::string disk_field(const Console& console, const Json& disk, const char* name) {
  return console.name(disk.at(name).get<std::string>());
}

void print_disks(Console& console, const Json& reply) {
  const Json& disks = reply.at("disks");
  if (disks.empty()) return console.line("the server's cache has no local disks");
  size_t width = std::string_view("DIRECTORY").size();
  for (const Json& disk : disks) width = std::max(width, disk_field(console, disk, "directory").size());
  constexpr std::string_view kRow = "{:<{}}  {:<9}  {:>11}  {:>10}  {:>10}";
  console.line(fmt::format(kRow, "DIRECTORY", width, "STATE", "OBJECTS", "USED", "CAPACITY"));
  for (const Json& disk : disks) {
    const auto number = [&](const char* name) { return disk.at(name).get<uint64_t>(); };
    console.line(fmt::format(kRow, disk_field(console, disk, "directory"), width, disk_field(console, disk, "state"),
                             format_count(number("objects")), format_bytes(number("used_bytes")),
                             format_bytes(number("capacity_bytes"))));
    if (const std::string reason = disk_field(console, disk, "reason"); !reason.empty()) console.line("  " + reason);
  }
}

// Repeats the request until the disk can be unmounted. The loop needs no sleep: the server waits for the drain, for up
// to kDrainWaitMs (server/api_disks.cc), before it replies with `can_unmount: false`.
Result<Json> drain_and_wait(const ServerClient& client, const std::string& directory, int64_t grace_ms,
                            Deadline deadline) {
  if (deadline.is_never()) deadline = Deadline::in_ms(grace_ms + kDrainTimeoutMs);
  while (true) {
    Result<Json> reply = client.post("/disks/drain", {{"directory", directory}, {"grace_ms", grace_ms}}, deadline);
    if (!reply && reply.error().code == ErrorCode::timeout && deadline.expired()) {
      return fail(ErrorCode::timeout,
                  fmt::format("{} cannot be unmounted yet. A drain that has started continues; see `ragfs disk list`",
                              directory));
    }
    if (!reply || reply->at("can_unmount").get<bool>()) return reply;
  }
}

}  // namespace

ExitCode run_disk_list(Session& session) {
  const auto call = [](const ServerClient& client, Deadline deadline) { return client.get("/disks", deadline); };
  return run_on_server(session, "disk list", call, print_disks);
}

ExitCode run_disk_drain(Session& session, const std::string& directory, double grace_s) {
  const auto call = [&](const ServerClient& client, Deadline deadline) {
    return drain_and_wait(client, directory, std::llround(grace_s * 1000), deadline);
  };
  return run_on_server(session, "disk drain", call, [&](Console& console, const Json& reply) {
    console.line(fmt::format("{} is {} and can be unmounted", console.name(directory),
                             disk_field(console, reply.at("disk"), "state")));
  });
}

ExitCode run_disk_attach(Session& session, const std::string& directory) {
  const auto call = [&](const ServerClient& client, Deadline deadline) {
    return client.post("/disks/attach", {{"directory", directory}}, deadline);
  };
  return run_on_server(session, "disk attach", call, [&](Console& console, const Json& disk) {
    console.line(fmt::format("{} is {}", console.name(directory), disk_field(console, disk, "state")));
  });
}

}  // namespace ragfs::cli
