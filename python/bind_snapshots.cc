// The parts of the storage layer that python/ragfs_python/_snapshots.py needs to guard OpenViking's snapshots.
#include <fcntl.h>

#include <deque>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "python/bind.h"
#include "python/snapshot_objects.h"
#include "python/snapshot_scan.h"
#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/base/features.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/with_parents.h"
#include "ragfs/mirror/privacy.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::python {
namespace {

using py::arg;

// Returns None, or the object's kind and a memoryview of its content.
py::object git_object(std::optional<GitObject> found) {
  if (!found) return py::none();
  const py::object kind = text_object(found->kind());
  return py::make_tuple(kind, py::memoryview(py::cast(*std::move(found))));
}

py::buffer_info content_buffer(const GitObject& object) {
  const std::string_view content = object.content();
  return {reinterpret_cast<const uint8_t*>(content.data()), static_cast<py::ssize_t>(content.size())};
}

// The directory of a local repository. Its lock is the one that release 0.8 takes, so both exclude each other.
class RepositoryDirectory {
 public:
  explicit RepositoryDirectory(std::filesystem::path path) : path_(std::move(path)), directory_(open_directory(path_)) {
    check(directory_.get());
  }

  // Returns false if the lock has another holder.
  bool try_lock() {
    const int result = without_gil([&] {
      if (!lock_) lock_.emplace(files_, directory_.get(), /*id=*/0);
      return lock_->try_lock();
    });
    if (result != -EAGAIN) check(result);
    return result == 0;
  }

  void unlock() {
    without_gil_or_signals([&] { lock_.reset(); });
  }

  // Applies the rule for backups, because the repository holds copies of the files in `original`.
  void make_private(const std::string& original) const {
    without_gil([&] { (void)ragfs::make_private(path_, original); });
  }

  bool is_local() const { return file_system_kind(files_, directory_.get()) == FileSystemKind::local; }

  void sync_file_system() const {
    check(without_gil([&] { return retry_interrupted([&] { return files_.syncfs(directory_.get()); }); }));
  }

  // `name` is a file in the repository, or "." for its directory.
  void sync(const std::string& name) const {
    check(without_gil([&] {
      const OwnedFd file(files_, files_.openat(directory_.get(), name.c_str(), O_RDONLY | O_CLOEXEC, 0));
      return file ? retry_interrupted([&] { return files_.fsync(file.get()); }) : file.get();
    }));
  }

  // Lets this host find the file `name` after another host has created or replaced it.
  void revalidate(const std::string& name) const {
    without_gil([&] {
      const std::filesystem::path file = path_ / name;
      const OwnedFd parent = open_directory(file.parent_path());
      if (!parent) return;
      const FileSystemKind kind = file_system_kind(files_, parent.get());
      revalidate_name(files_, {.dir_fd = parent.get(), .name = file.filename(), .file_system = kind});
    });
  }

  // The following methods are the functions of snapshot_objects.h. Names are bytes.
  py::object read_object(const std::string& oid) const {
    const std::optional<std::string> name = object_name(oid);
    if (!name) return py::none();
    return git_object(checked(without_gil([&] { return python::read_object(directory_.get(), *name); }), *name));
  }

  const char* condition_of(const std::string& name) const {
    switch (checked(without_gil([&] { return python::condition_of(directory_.get(), name); }), name)) {
      case ObjectCondition::sound: return "sound";
      case ObjectCondition::damaged: return "damaged";
      case ObjectCondition::unknown: break;
    }
    return "unknown";
  }

  py::list objects_since(int64_t since_ns) const {
    const auto found =
        checked(without_gil([&] { return python::objects_since(directory_.get(), since_ns); }), "objects");
    py::list names;
    for (const std::string& name : found) names.append(bytes_object(name));
    return names;
  }

 private:
  OwnedFd open_directory(const std::filesystem::path& path) const {
    return {files_, files_.openat(AT_FDCWD, path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0)};
  }

  [[noreturn]] static void raise_os_error(int sys_errno, const std::filesystem::path& path) {
    errno = sys_errno;
    PyErr_SetFromErrnoWithFilename(PyExc_OSError, path.c_str());
    throw py::error_already_set();
  }

  // `result` is a negated errno after a failure.
  void check(int result) const {
    if (result < 0) raise_os_error(-result, path_);
  }

  template <typename T>
  T checked(Result<T> result, const std::string& name) const {
    if (!result) raise_os_error(result.error().sys_errno, path_ / name);
    return *std::move(result);
  }

  PosixFiles& files_ = PosixFiles::system();
  const std::filesystem::path path_;
  const OwnedFd directory_;
  std::optional<WriteOnlyLock> lock_;  // uses directory_
};

MountConfig mount_of_section(const py::dict& section) {
  const auto text = [&](const char* name) { return section[name].cast<std::string>(); };
  MountConfig mount;
  mount.type = "s3fs";
  mount.cache = false;
  mount.s3.bucket = text("bucket");
  mount.s3.region = text("region");
  mount.s3.endpoint = text("endpoint");
  mount.s3.prefix = text("prefix");
  mount.s3.use_path_style = section["use_path_style"].cast<bool>();
  mount.s3.access_key_id = text("access_key");
  mount.s3.given_secret_access_key = text("secret_key");
  return mount;
}

// The bucket that the section `git.s3` names. Its keys include the prefix. All methods raise RuntimeError.
class RepositoryBucket {
 public:
  RepositoryBucket(const BoundClient& client, const py::dict& section) {
    const MountConfig mount = mount_of_section(section);
    backend_ = checked(without_gil([&] { return open_backend(mount, client.client->options().config.cache); }));
  }
  ~RepositoryBucket() {
    without_gil_or_signals([&] { backend_.reset(); });
  }
  RepositoryBucket(const RepositoryBucket&) = delete;
  RepositoryBucket& operator=(const RepositoryBucket&) = delete;

  // Only the first successful call sends requests.
  bool has_conditional_writes(const std::string& key) const {
    if constexpr (feature::kS3.built) {
      return checked(without_gil([&] { return s3::supports_put_conditions(bucket(), Context(), key); }));
    }
    return false;
  }

  // Like RepositoryDirectory::read_object(), for the repository whose keys start with `prefix`.
  py::object read_object(const std::string& prefix, const std::string& oid) const {
    if constexpr (feature::kS3.built) {
      const std::optional<std::string> name = object_name(oid);
      if (!name) return py::none();
      return git_object(checked(without_gil([&]() -> Result<std::optional<GitObject>> {
        const std::string key = prefix + *name;
        RAGFS_ASSIGN_OR_RETURN(const auto stored,
                               bucket().parse_get(bucket().send(Context(), s3::Bucket::get_request(key, 0, 0))));
        return stored ? parse_object(stored->data.view(), *name) : std::nullopt;
      })));
    }
    return py::none();
  }

 private:
  template <typename T>
  static T checked(Result<T> result) {
    if (!result) throw_error({"RuntimeError", "git.s3: " + result.error().text()});
    return *std::move(result);
  }

  const s3::Bucket& bucket() const { return static_cast<const s3::S3Backend&>(*backend_).bucket(); }

  std::shared_ptr<Backend> backend_;
};

// Returns the result of scan_for_lender() as None, or as the mtimes of the changed files by path, the new record and
// the latest ctime.
py::object scan_directory(const std::string& local_dir, const std::string& account,
                          const std::vector<std::string>& paths, std::string_view record) {
  const auto scan = without_gil([&] { return scan_for_lender(local_dir, account, paths, record); });
  if (!scan) return py::none();
  const py::dict times;
  for (const auto& [path, mtime_ns] : scan->changes) {
    set_item(times.ptr(), text_object(path).ptr(), PyLong_FromLongLong(mtime_ns));
  }
  return py::make_tuple(times, bytes_object(scan->record), scan->latest_ctime_ns);
}

bool is_on_disk(const openviking::ResolvedPath& location) {
  return !location.mount.file_system->traits().costs.at_least(CallCost::local_query);
}

// Like ClientWriter::write() for each file, but as one mutation, whose files share their checks and syncs.
// Returns whether each file was written. Errors: those of an invalid path and of the locks, before any write.
ClientResult<std::vector<bool>> write_batch(openviking::Client& client, const Context& context,
                                            const std::vector<std::string>& paths,
                                            const std::deque<WriteData>& contents) {
  MountTable& table = client.instance().table();
  const openviking::PathResolver resolver(table);
  std::deque<openviking::ResolvedPath> locations;  // a deque, because the elements must not move
  std::vector<openviking::ClientLocks::Target> targets;
  std::vector<WriteItem> items;
  for (size_t i = 0; i < paths.size(); ++i) {
    openviking::ResolvedPath& location = locations.emplace_back();
    RAGFS_RETURN_IF_ERROR(resolver.resolve(paths[i], openviking::ClientOp::write, location));
    targets.push_back({.location = &location, .tree = false});
    items.emplace_back(location.path, contents.at(i).view());
  }
  RAGFS_ASSIGN_OR_RETURN(auto guard, client.locks().hold(context, targets));
  // On a disk, creating the parents first is cheaper than the failed attempts. The writes report any error.
  for (size_t i = 0; i < items.size(); ++i) {
    const bool is_new_parent = i == 0 || items[i].path.parent() != items[i - 1].path.parent();
    if (is_new_parent && is_on_disk(locations[i]))
      (void)create_missing_parents(table, guard.bound(context), items[i].path);
  }
  std::vector<bool> written;
  for (const Result<WriteResult>& result : write_many_with_parents(table, guard.bound(context), items)) {
    written.push_back(result.has_value());
  }
  return openviking::finish_mutation<std::vector<bool>>(guard, std::move(written));
}

std::vector<bool> write_files(BoundClient& self, const std::vector<std::string>& paths, const py::list& contents,
                              py::handle ctx) {
  const Context context = context_of(ctx);
  std::deque<WriteData> buffers;
  for (const py::handle content : contents) buffers.emplace_back(content);
  return value_or_throw(without_gil([&] { return write_batch(*self.client, context, paths, buffers); }));
}

// Raises the error that writes to `paths` would get from the lock set in `ctx`. An invalid path is left to its write.
void check_lock_set(BoundClient& self, const std::vector<std::string>& paths, py::handle ctx) {
  const Context context = context_of(ctx);
  value_or_throw(without_gil([&]() -> ClientResult<bool> {
    const openviking::PathResolver resolver(self.client->instance().table());
    std::deque<openviking::ResolvedPath> locations;
    std::vector<openviking::ClientLocks::Target> targets;
    for (const std::string& path : paths) {
      openviking::ResolvedPath& location = locations.emplace_back();
      if (resolver.resolve(path, openviking::ClientOp::write, location)) {
        targets.push_back({.location = &location, .tree = false});
      }
    }
    RAGFS_ASSIGN_OR_RETURN(auto guard, self.client->locks().hold(context, targets));
    return openviking::finish_mutation<bool>(guard, true);
  }));
}

void acquire_writer_locks(BoundClient& self, const std::string& path) {
  const Result<void> may_write = without_gil([&]() -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const Path root, Path::parse(path));
    return self.client->instance().acquire_writer_locks(root, Context().deadline);
  });
  if (!may_write) throw_error(openviking::to_lock_error(may_write.error()));
}

// Returns upstream's exception for a file that a commit cannot read. Its text is reworded as error_text.h describes.
py::object commit_error(py::handle text, bool is_absent) {
  return exception_object(
      {"RuntimeError", "vfs: " + std::string(text_of(text, "text")), is_absent ? ErrorCode::not_found : ErrorCode::io});
}

}  // namespace

void bind_snapshots(py::module_& module, ClientClass& type) {
  py::class_<GitObject>(module, "_GitObject", py::buffer_protocol()).def_buffer(content_buffer);
  py::class_<RepositoryDirectory>(module, "RepositoryDirectory")
      .def(py::init<std::string>(), arg("path"))
      .def("try_lock", &RepositoryDirectory::try_lock)
      .def("unlock", &RepositoryDirectory::unlock)
      .def("make_private", &RepositoryDirectory::make_private, arg("original"))
      .def("is_local", &RepositoryDirectory::is_local)
      .def("sync_file_system", &RepositoryDirectory::sync_file_system)
      .def("sync", &RepositoryDirectory::sync, arg("name"))
      .def("revalidate", &RepositoryDirectory::revalidate, arg("name"))
      .def("read_object", &RepositoryDirectory::read_object, arg("oid"))
      .def("condition_of", &RepositoryDirectory::condition_of, arg("name"))
      .def("objects_since", &RepositoryDirectory::objects_since, arg("since_ns"));
  py::class_<RepositoryBucket>(module, "RepositoryBucket")
      .def(py::init<const BoundClient&, const py::dict&>(), arg("client"), arg("section"))
      .def("has_conditional_writes", &RepositoryBucket::has_conditional_writes, arg("key"))
      .def("read_object", &RepositoryBucket::read_object, arg("prefix"), arg("oid"));
  module.def("is_own_file", is_own_file, arg("path"));
  module.def("ends_with_white_space", ends_with_white_space, arg("path"));
  module.def("scan_directory", scan_directory, arg("local_dir"), arg("account"), arg("paths"), arg("record"));
  module.def("commit_error", commit_error, arg("text"), arg("is_absent"));
  type.def("_write_files", write_files, arg("paths"), arg("contents"), arg("ctx"));
  type.def("_check_lock_set", check_lock_set, arg("paths"), arg("ctx"));
  type.def("_acquire_writer_locks", acquire_writer_locks, arg("path"));
}

}  // namespace ragfs::python
