// Reports the paths that a walk skipped for lack of permission. They are also logged, because OpenViking ignores the
// additional fields of a result.
// Thread safety: call with the GIL held.
#pragma once

#include <fmt/format.h>

#include <string_view>

#include "openviking/client/module_log.h"
#include "python/bind.h"
#include "ragfs/fs/skipped_paths.h"

namespace ragfs::python {

inline void log_skipped(std::string_view method, const SkippedPaths& skipped) {
  if (skipped.count == 0) return;
  openviking::warn(fmt::format("{}: permission denied; skipped {}{}", method, skipped.paths.front(),
                               skipped.count == 1 ? "" : fmt::format(" and {} more", skipped.count - 1)));
}

// If anything was skipped, logs it and adds "skipped" and "skipped_count" to `result`.
inline void report_skipped(std::string_view method, const SkippedPaths& skipped, py::dict& result) {
  if (skipped.count == 0) return;
  log_skipped(method, skipped);
  py::list paths;
  for (const std::string& path : skipped.paths) paths.append(text_object(path));
  result["skipped"] = paths;
  result["skipped_count"] = skipped.count;
}

}  // namespace ragfs::python
