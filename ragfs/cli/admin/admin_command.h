// Runs a `cache`, `disk` or `stats` command on each of its targets, and prints the results.
//
// A target is a process that executes the command (admin_target.h). It is the HTTP server if the session names one.
// Otherwise, inside `ragfs shell`, it is this process. In all other cases, the targets are the local processes that
// use the session's configuration file or share a backend with it. They are reached through their control sockets.
// Thread safety: not synchronized; use a Session from one thread at a time.
#pragma once

#include <functional>
#include <string>

#include "ragfs/cli/admin/admin_target.h"

namespace ragfs::cli {

struct AdminCommand {
  std::string name;       // for messages: "cache flush"
  std::string operation;  // what a target is asked to run (runtime/admin/admin.h): "cache/flush"
  // If true and no target is found, the command runs in this process instead. If a cache is configured, it must then
  // be one that outlives processes, such as Redis or a cache disk.
  bool works_offline = false;
  // The three callbacks may throw Json::exception if a result is malformed. run_admin_command() reports that.
  // Prints one target's result. Not called if --json is given.
  std::function<void(Console&, const Json& result)> print;
  std::function<ExitCode(const Json& result)> exit_code;  // optional; the default is success
  // Obtains one target's result. Optional; the default calls `operation` once.
  std::function<Result<Json>(const AdminTarget&, const Json& arguments, Deadline)> call;
};

// Runs `command` on every target, even after a failure. Returns the exit code of the first failure, or success.
// A target may mount the same backend at another path. So arguments["path"] is translated from the session's paths to
// the target's, and the paths in its result are translated back.
// The command does not apply to a target that fails with not_found, or that fails and has no cache. Such a target only
// causes a warning, unless the command applies to no target at all.
ExitCode run_admin_command(Session& session, const AdminCommand& command, const Json& arguments);

// Returns the error for a result that lacks a member or has one of the wrong type.
Error unexpected_result(const std::exception& error);

// Makes a local process probe its components, so that its next report is current. An idle process may not have noticed
// an outage. Uses at most half of the time until `deadline`.
void refresh_health(const AdminTarget& target, Deadline deadline);

// Prints one line for each mount in the member "coordination" of a result.
void print_coordination(Console& console, const Json& coordination);

}  // namespace ragfs::cli
