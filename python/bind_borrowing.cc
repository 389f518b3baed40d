#include "python/bind_borrowing.h"

#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/path_resolver.h"
#include "python/lock_deadline.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/fs/names.h"

namespace ragfs::python {
namespace {

py::dict effective_settings(const BoundClient& self) {
  const openviking::Options& options = self.client->options();
  py::dict out;
  out["has_cache"] = options.cache_enabled;
  out["has_keys"] = options.keys != nullptr;
  out["durability"] = options.config.python.durability;
  out["git"] = options.git_section;
  out["lock_provider"] = options.pathlock.provider;
  out["lock_expire_secs"] = options.pathlock.lock_expire_secs;
  out["lock_timeout_secs"] = options.pathlock.lock_timeout_secs;
  return out;
}

// Returns the normalized path of a stored file, or None if the path is invalid, in no mount, or in a control backend.
py::object storage_path(const BoundClient& self, py::handle path) {
  const std::string_view text = text_of(path, "path");
  openviking::ResolvedPath location;
  const openviking::PathResolver resolver(self.client->instance().table());
  if (!resolver.resolve(text, openviking::ClientOp::read, location)) return py::none();
  if (location.mount.file_system->traits().is_control()) return py::none();
  return text_object(location.path.text());
}

// The objects of the S3 backend are named here, because a build may lack that backend.
bool has_internal_component(const std::string& text) {
  for (PathView path = PathView::from_normal(text); !path.is_root(); path = path.parent()) {
    const std::string_view name = path.name();
    if (is_internal_name(name) || TempNames::is_temp(name) || name.starts_with(".ragfs-s3-")) return true;
  }
  return false;
}

// Does for a borrowed lock set what the grant of our own does: it refuses a second writer if the locks are in memory,
// and makes the cache revalidate the locked files. Returns a function that ends this revalidation for one of `paths`.
py::cpp_function prepare_borrowed_lock(const BoundClient& self, const std::vector<std::string>& paths) {
  CacheRefresh refresh;
  const Result<void> prepared = without_gil([&]() -> Result<void> {
    const Instance& instance = self.client->instance();
    std::vector<LockRequest> requests;
    for (const std::string& text : paths) {
      const Result<Path> path = Path::parse(text);
      if (!path) continue;  // no file can have that name
      if (Result<void> may_write = instance.acquire_writer_locks(*path, {}); !may_write) return may_write;
      requests.push_back({.path = path->text()});
    }
    refresh = instance.refresh_of(requests);
    refresh.run();
    return {};
  });
  if (!prepared) throw_error(openviking::to_lock_error(prepared.error()));
  return py::cpp_function([end = std::move(refresh.end_for_path)](const std::string& path) { end(path); });
}

}  // namespace

void bind_borrowing(py::module_& module, ClientClass& type) {
  py::class_<LockDeadline>(module, "LockDeadline")
      .def(py::init<double>(), py::arg("seconds"))
      .def("set", &LockDeadline::set, py::arg("seconds"));
  type.def("_settings", effective_settings);
  type.def("_normalize", storage_path, py::arg("path"));
  type.def_static("_is_internal", has_internal_component, py::arg("path"));
  type.def("_prepare_borrowed_lock", prepare_borrowed_lock, py::arg("paths"));
}

}  // namespace ragfs::python
