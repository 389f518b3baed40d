// Adapts a parsed command line to OpenViking: finds its ov.conf, and replaces viking:// URIs with paths.
//
// An argument is a path in the tree if its name or its type name is PATH, FROM or TO, and so is the pattern of
// `glob`. Commands thus see only paths.
// Thread safety: not synchronized.
#pragma once

#include <CLI/CLI.hpp>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/session.h"

namespace ragfs::cli {

// If no tree is configured, and the command only reads or has a URI, selects the ov.conf that OpenViking would use,
// and names it on standard error. A command that changes files never selects OpenViking's storage otherwise.
// Reports its errors. The command may run only if the result is `ok`.
ExitCode apply_openviking_arguments(Session& session, CLI::App& program);

}  // namespace ragfs::cli
