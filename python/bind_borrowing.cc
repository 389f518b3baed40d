#include "python/bind_borrowing.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <exception>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/borrowed_lock_scope.h"
#include "openviking/client/path_resolver.h"
#include "python/lock_deadline.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/base/result_macros.h"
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

bool has_internal_component(const std::string& text) {
  for (PathView path = PathView::from_normal(text); !path.is_root(); path = path.parent()) {
    const std::string_view name = path.name();
    if (is_internal_name(name) || TempNames::is_temp(name) || name.starts_with(s3::kReservedPrefix)) return true;
  }
  return false;
}

// Returns whether the lookup of `path` in a mount of `local_dir` ends inside that directory, or finds nothing.
bool stays_inside(const std::string& local_dir, const std::string& path) {
  const Result<OpenedPath> opened = without_gil([&]() -> Result<OpenedPath> {
    RAGFS_ASSIGN_OR_RETURN(const LocalPaths paths, LocalPaths::open(PosixFiles::system(), local_dir, Path()));
    RAGFS_ASSIGN_OR_RETURN(const Path in_mount, Path::parse(path));
    const Context context;
    TrackedCall call{.ctx = context};
    return paths.open(call, in_mount, O_PATH);
  });
  return opened || opened.error().code == ErrorCode::not_found;
}

// Creates a directory or an empty file that only this user can access, for data that OpenViking's module would store
// with the default mode. An existing path is neither changed nor opened, because closing a database would drop
// SQLite's locks. Errors are left to the first use of the path.
void create_private(const std::string& path, bool is_directory) {
  without_gil([&] {
    (void)(is_directory ? ::mkdir(path.c_str(), S_IRWXU) : ::mknod(path.c_str(), S_IFREG | S_IRUSR | S_IWUSR, 0));
  });
}

// Converts the locks to the requests of pathlock_acquire_batch().
py::list requests_object(const std::vector<LockRequest>& requests) {
  py::list out;
  for (const LockRequest& request : requests) {
    out.append(
        py::dict(py::arg("path") = text_object(request.path), py::arg("kind") = request.tree ? "tree" : "exact"));
  }
  return out;
}

// Returns `mutate(*arguments)`. If that method of this client needs automatic locks, it first calls `take(requests)`.
// An exception of `take` stops the mutation, and is raised here. See BorrowedLockScope for `creates_directories`.
py::object with_borrowed_locks(const BoundClient& self, const py::object& take, bool creates_directories,
                               const py::object& mutate, const py::tuple& arguments) {
  std::exception_ptr refusal;
  const auto take_with_gil = [&](const std::vector<LockRequest>& requests) {
    const PyGILState_STATE state = block_if_finalizing([] { return PyGILState_Ensure(); });
    const bool is_interrupted = PyErr_Occurred() != nullptr;  // without_gil() raises that exception.
    try {
      if (!is_interrupted) call_python(take, requests_object(requests));
    } catch (const std::exception&) {
      refusal = std::current_exception();
    }
    PyGILState_Release(state);
    return !is_interrupted && !refusal;
  };
  const openviking::BorrowedLockScope scope(self.client->locks(), creates_directories, take_with_gil);
  auto result = py::reinterpret_steal<py::object>(
      block_if_finalizing([&] { return PyObject_CallObject(mutate.ptr(), arguments.ptr()); }));
  if (refusal) {
    PyErr_Clear();
    std::rethrow_exception(refusal);
  }
  if (!result) throw py::error_already_set();
  return result;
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
  py::class_<LockDeadline>(module, "LockDeadline").def(py::init<>()).def("set", &LockDeadline::set, py::arg("seconds"));
  module.def("stays_inside", stays_inside, py::arg("local_dir"), py::arg("path"));
  module.def("create_private", create_private, py::arg("path"), py::arg("is_directory"));
  type.def("_with_borrowed_locks", with_borrowed_locks, py::arg("take"), py::arg("creates_directories"),
           py::arg("mutate"), py::arg("arguments"));
  type.def("_settings", effective_settings);
  type.def("_normalize", storage_path, py::arg("path"));
  type.def_static("_is_internal", has_internal_component, py::arg("path"));
  type.def("_prepare_borrowed_lock", prepare_borrowed_lock, py::arg("paths"));
}

}  // namespace ragfs::python
