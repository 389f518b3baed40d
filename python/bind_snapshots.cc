// The parts of the storage layer that python/ragfs_python/_snapshots.py needs to guard OpenViking's snapshots.
#include <fcntl.h>

#include <filesystem>
#include <optional>
#include <string>
#include <utility>

#include "python/bind.h"
#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/s3_backend.h"
#include "ragfs/base/features.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs::python {
namespace {

using py::arg;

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

  bool is_local() const { return file_system_kind(files_, directory_.get()) == FileSystemKind::local; }

  void sync_file_system() const {
    check(without_gil([&] { return retry_interrupted([&] { return files_.syncfs(directory_.get()); }); }));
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

 private:
  OwnedFd open_directory(const std::filesystem::path& path) const {
    return {files_, files_.openat(AT_FDCWD, path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0)};
  }

  // Raises OSError for a negated errno.
  void check(int result) const {
    if (result >= 0) return;
    errno = -result;
    PyErr_SetFromErrnoWithFilename(PyExc_OSError, path_.c_str());
    throw py::error_already_set();
  }

  PosixFiles& files_ = PosixFiles::system();
  const std::filesystem::path path_;
  const OwnedFd directory_;
  std::optional<WriteOnlyLock> lock_;  // uses directory_
};

Result<bool> probe_conditions(const MountConfig& mount, const CacheConfig& cache, std::string_view key) {
  RAGFS_ASSIGN_OR_RETURN(const auto backend, open_backend(mount, cache));
  if constexpr (feature::kS3.built) {
    return s3::supports_put_conditions(static_cast<const s3::S3Backend&>(*backend).bucket(), Context(), key);
  }
  return false;
}

// Returns whether the store of the section `git.s3` enforces conditional writes at `key`.
bool has_conditional_writes(BoundClient& self, const py::dict& section, const std::string& key) {
  const auto text = [&](const char* name) { return section[name].cast<std::string>(); };
  MountConfig mount;
  mount.type = "s3fs";
  mount.cache = false;
  mount.s3.bucket = text("bucket");
  mount.s3.region = text("region");
  mount.s3.endpoint = text("endpoint");
  mount.s3.prefix = text("prefix");
  mount.s3.use_path_style = section["use_path_style"].cast<bool>();
  if (!text("access_key").empty() && !text("secret_key").empty()) {
    mount.s3.access_key_id = text("access_key");
    mount.s3.given_secret_access_key = text("secret_key");
  }
  const auto supported = without_gil([&] { return probe_conditions(mount, self.client->options().config.cache, key); });
  if (!supported) throw_error({"RuntimeError", "git.s3: " + supported.error().text()});
  return *supported;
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
  py::class_<RepositoryDirectory>(module, "RepositoryDirectory")
      .def(py::init<std::string>(), arg("path"))
      .def("try_lock", &RepositoryDirectory::try_lock)
      .def("unlock", &RepositoryDirectory::unlock)
      .def("is_local", &RepositoryDirectory::is_local)
      .def("sync_file_system", &RepositoryDirectory::sync_file_system)
      .def("revalidate", &RepositoryDirectory::revalidate, arg("name"));
  module.def("commit_error", commit_error, arg("text"), arg("is_absent"));
  type.def("_has_conditional_writes", has_conditional_writes, arg("section"), arg("key"));
  type.def("_acquire_writer_locks", acquire_writer_locks, arg("path"));
}

}  // namespace ragfs::python
