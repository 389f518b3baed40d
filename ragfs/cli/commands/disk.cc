// The `disk` commands: list, drain and attach the cache disks of running processes.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "ragfs/cli/admin/admin_command.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/text.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kDrainTimeoutMs = 60'000;  // after the grace period, unless --timeout is given
// libcurl counts in whole milliseconds, so a request can time out just before its deadline.
constexpr int64_t kEarlyTimeoutNs = 10'000'000;

std::string disk_field(const Console& console, const Json& disk, const char* name) {
  return console.name(disk.at(name).get<std::string>());
}

void print_disks(Console& console, const Json& reply) {
  const Json& disks = reply.at("disks");
  if (disks.empty()) return console.line("the cache has no local disks");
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

// Makes a path absolute, because the server has its own working directory. A number is the position of a disk.
// Symbolic links stay, since resolving them could hang on a failed disk.
std::string disk_name_for_server(const std::string& name) {
  if (name.find_first_not_of("0123456789") == std::string::npos) return name;
  std::error_code error;
  const std::filesystem::path path = std::filesystem::absolute(name, error);
  return error ? name : path.lexically_normal().string();
}

// Repeats the call until the disk can be unmounted. The loop needs no sleep: the process waits for the drain, for up to
// kDrainWaitMs (runtime/admin/admin.cc), before it replies with `can_unmount: false`.
Result<Json> drain_and_wait(const AdminTarget& target, const Json& arguments, Deadline deadline) {
  if (deadline.is_never()) deadline = Deadline::in_ms(arguments.at("grace_ms").get<int64_t>() + kDrainTimeoutMs);
  while (true) {
    Result<Json> reply = target.call("disks/drain", arguments, deadline);
    if (reply ? reply->at("can_unmount").get<bool>() : reply.error().code != ErrorCode::timeout) return reply;
    if (deadline.remaining_ns() < kEarlyTimeoutNs) {
      return fail(ErrorCode::timeout,
                  fmt::format("{} cannot be unmounted yet. A drain that has started continues; see `ragfs disk list`",
                              arguments.at("directory").get<std::string>()));
    }
    if (!reply) return reply;
  }
}

}  // namespace

ExitCode run_disk_list(Session& session) {
  return run_admin_command(session, {.name = "disk list", .operation = "disks", .print = print_disks}, Json::object());
}

ExitCode run_disk_drain(Session& session, const std::string& directory, double grace_s) {
  const auto print = [&](Console& console, const Json& reply) {
    const std::string state = disk_field(console, reply.at("disk"), "state");
    if (state != "absent") {
      console.line(fmt::format("{} is {} and can be unmounted", console.name(directory), state));
      return;
    }
    // Do not say that an absent disk can be unmounted, because another process may be using it. The command still
    // succeeds, because it also reaches each of several workers that have the same directory.
    console.line(fmt::format("{} is absent, so this process does not use it", console.name(directory)));
    const std::string reason = disk_field(console, reply.at("disk"), "reason");
    if (!reason.empty()) console.line("  " + reason);
  };
  return run_admin_command(
      session, {.name = "disk drain", .print = print, .call = drain_and_wait},
      {{"directory", disk_name_for_server(directory)}, {"grace_ms", std::llround(grace_s * 1000)}});
}

ExitCode run_disk_attach(Session& session, const std::string& directory) {
  const auto print = [&](Console& console, const Json& disk) {
    console.line(fmt::format("{} is {}", console.name(directory), disk_field(console, disk, "state")));
  };
  return run_admin_command(session, {.name = "disk attach", .operation = "disks/attach", .print = print},
                           {{"directory", disk_name_for_server(directory)}});
}

}  // namespace ragfs::cli
