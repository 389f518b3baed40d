#include "python/bind_borrowing.h"

#include <fcntl.h>

#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/path_resolver.h"
#include "python/lock_deadline.h"
#include "ragfs/backends/local/local_paths.h"
#include "ragfs/backends/local/temp_files.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/agent_context.h"
#include "ragfs/fs/confirmed_stat.h"
#include "ragfs/fs/names.h"
#include "ragfs/locks/automatic_locks.h"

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

// Returns whether a move of `path` must lock a subtree. Raises the error of stat(), so that the lock of a missing
// source creates no directories.
bool moves_tree(const BoundClient& self, const Context& context, std::string_view path) {
  return value_or_throw(without_gil([&]() -> ClientResult<bool> {
    openviking::ResolvedPath source;
    const openviking::PathResolver resolver(self.client->instance().table());
    RAGFS_RETURN_IF_ERROR(resolver.resolve(path, openviking::ClientOp::stat, source));
    const Result<FileInfo> info = stat_for_lock(*source.mount.file_system, context, source.in_mount());
    if (!info) return std::unexpected(to_client_error(info.error(), source.plugin(), openviking::ClientOp::stat));
    return info->is_dir();
  }));
}

// Returns the locks that ClientWriter takes for the method `name`, as requests of pathlock_acquire_batch().
// `arguments` are all those of the method, so the last one is the context. An invalid path needs no lock, because the
// method will reject it.
py::list automatic_locks(const BoundClient& self, const std::string& name, const py::tuple& arguments) {
  const Context context = context_of(arguments[arguments.size() - 1]);
  const openviking::PathResolver resolver(self.client->instance().table());
  py::list requests;
  const auto add = [&](std::string_view path, bool is_tree) {
    openviking::ResolvedPath location;
    if (!resolver.resolve(path, openviking::ClientOp::read, location)) return;
    if (!needs_automatic_lock(context, location.mount.file_system->traits(), location.path)) return;
    requests.append(
        py::dict(py::arg("path") = text_object(location.path.text()), py::arg("kind") = is_tree ? "tree" : "exact"));
  };
  const auto text_at = [&](size_t index) { return std::string(text_of(arguments[index], "path")); };
  if (name == "mv") {
    add(text_at(0), moves_tree(self, context, text_at(0)));
    add(text_at(1), false);
  } else if (name == "copy_within_mount") {
    add(text_at(1), false);
  } else if (name == "_write_files") {
    for (const std::string& path : texts_of(arguments[0], "paths")) add(path, false);
  } else if (name == "write_context") {
    const std::string directory = std::string(openviking::trim_path(text_at(0))) + "/";
    if (!arguments[1].is_none()) add(directory + text_at(4), false);
    if (!arguments[2].is_none()) add(directory + std::string(kAbstractName), false);
    if (!arguments[3].is_none()) add(directory + std::string(kOverviewName), false);
  } else {
    add(text_at(0), name == "rm" && flag_of(arguments[1], "recursive"));
  }
  return requests;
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
  module.def("stays_inside", stays_inside, py::arg("local_dir"), py::arg("path"));
  type.def("_automatic_locks", automatic_locks, py::arg("name"), py::arg("arguments"));
  type.def("_settings", effective_settings);
  type.def("_normalize", storage_path, py::arg("path"));
  type.def_static("_is_internal", has_internal_component, py::arg("path"));
  type.def("_prepare_borrowed_lock", prepare_borrowed_lock, py::arg("paths"));
}

}  // namespace ragfs::python
