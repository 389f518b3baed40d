// The checks of the `doctor` command that need no running process: the configuration, everything that `serve` needs to
// start, the mounts, and the cache. For OpenViking's ov.conf, they follow what the Python module would do.
// Thread safety: not synchronized; use a Session from one thread at a time.
#pragma once

#include <string>
#include <vector>

#include "ragfs/cli/exit_code.h"
#include "ragfs/cli/session.h"
#include "ragfs/runtime/health/health_report.h"

namespace ragfs::cli {

struct Finding {
  std::string subject;  // "mount /local"
  std::string detail;   // one sentence
  std::string hint;     // what the operator should do; may be empty
  ExitCode code = ExitCode::ok;
  bool is_warning = false;  // the check has passed, but the operator should read the detail

  static Finding warning(std::string subject, const std::string& detail, std::string hint = {}) {
    return {.subject = std::move(subject), .detail = "warning: " + detail, .hint = std::move(hint), .is_warning = true};
  }
  bool passed() const { return code == ExitCode::ok; }
};

// What the running processes of a tree occupy.
struct Serving {
  bool is_served = false;          // it is then no failure if server.address is in use
  std::vector<std::string> disks;  // these processes report on their cache disks, so the checks leave them alone
};

std::vector<Finding> run_checks(Session& session, const Serving& serving = {});

// A component that is down fails the check. A degraded one gives a warning.
Finding finding_of(const ComponentHealth& component);

}  // namespace ragfs::cli
