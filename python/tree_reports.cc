#include "python/tree_reports.h"

#include <cstdint>
#include <string>

#include "python/convert.h"
#include "python/gil.h"

namespace ragfs::python {
namespace {

// Returns the HTTP requests of a mount in S3. Other backends do not count requests, so their calls stand in for them.
uint64_t storage_requests_of(const MountedBackend& mount) {
  uint64_t requests = 0;
  for (const BackendMetric& metric : mount.backend->metrics()) {
    if (metric.name == "ragfs_s3_requests_total") requests += static_cast<uint64_t>(metric.value);
  }
  if (requests > 0 || mount.calls == nullptr) return requests;
  for (const OperationSnapshot& calls : mount.calls->snapshot()) requests += calls.count;
  return requests;
}

}  // namespace

py::dict tree_stats(const Instance& instance) {
  uint64_t requests = 0;
  const CacheReport report = without_gil([&] {
    for (const MountedBackend& mount : instance.backends()) requests += storage_requests_of(mount);
    return instance.cache_report();
  });
  py::dict coordination;
  for (const CacheMountReport& mount : report.mounts) {
    if (!mount.coordination) continue;
    const CoordinationStatus& status = *mount.coordination;
    coordination[text_object(mount.path)] =
        py::dict(py::arg("mode") = mode_name(status.mode), py::arg("reason") = text_object(status.reason),
                 py::arg("degraded") = mount.is_degraded && status.startup == StartupPhase::none);
  }
  return py::dict(py::arg("hits") = report.hits, py::arg("misses") = report.misses, py::arg("requests") = requests,
                  py::arg("coordination") = coordination);
}

py::list tree_mounts(const Instance& instance) {
  py::list mounts;
  for (const MountConfig& mount : instance.config().mounts) {
    mounts.append(py::make_tuple(py::bytes(mount.path), py::bytes(mount.has_local_dir() ? mount.local_dir : ""),
                                 mount.encrypted && instance.keys() != nullptr));
  }
  return mounts;
}

}  // namespace ragfs::python
