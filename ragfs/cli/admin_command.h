// Runs a `cache`, `disk` or `stats` command on each of its targets (admin_target.h), and prints the results.
// Thread safety: not synchronized; use a Session from one thread at a time.
#pragma once

#include <functional>
#include <string>

#include "ragfs/cli/admin_target.h"

namespace ragfs::cli {

struct AdminCommand {
  std::string name;       // "cache flush"
  std::string operation;  // "cache/flush"
  // If no process is running, the command may open a cache that outlives processes, such as Redis or a cache disk.
  bool works_offline = false;
  // Prints a result, unless --json is given. This and the next two may throw Json::exception for a malformed one.
  std::function<void(Console&, const Json& result)> print;
  std::function<ExitCode(const Json& result)> exit_code;  // optional; the default is success
  // Optional; the default calls the operation once.
  std::function<Result<Json>(const AdminTarget&, const Json& arguments, Deadline)> call;
};

// The argument "path" and the paths in the results refer to the session's tree. Returns the first failure. A process
// without a cache, or without the path or disk, is skipped if the command applies to another.
ExitCode run_admin_command(Session& session, const AdminCommand& command, const Json& arguments);

// Returns the error for a result that lacks a member or has one of the wrong type.
Error unexpected_result(const std::exception& error);

}  // namespace ragfs::cli
