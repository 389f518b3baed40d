// The GitStorage in a local directory. It also reads the packs and packed refs that `git gc` creates.
//
// Loose objects do not go through libgit2, because it reports a file that it may not access as missing, and does not
// replace a file that a power failure has truncated.
//
// Objects are written without a sync. swap_ref() calls syncfs() twice: before it renames the new ref into place, so
// that a ref never points to objects that are not durable, and afterwards, to make the rename durable. Only
// Durability::none omits both.
#include <fcntl.h>
#include <fmt/format.h>
#include <string.h>

#include <filesystem>
#include <utility>

#include "openviking/snapshots/git_storage.h"
#include "openviking/snapshots/libgit2.h"
#include "ragfs/backends/local/entry_lock.h"
#include "ragfs/backends/local/revalidation.h"
#include "ragfs/base/file_io.h"
#include "ragfs/base/file_system_kind.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs::openviking {
namespace {

// In this file, an int result is 0 or a negated errno.
std::string describe_errno(const std::string& path, int error) {
  return fmt::format("i/o error: {}: {}", path, ::strerror(-error));
}

int read_whole_file(PosixFiles& files, const std::string& path, std::string& out) {
  const OwnedFd fd(files,
                   retry_interrupted([&] { return files.openat(AT_FDCWD, path.c_str(), O_RDONLY | O_CLOEXEC, 0); }));
  if (!fd) return fd.get();
  for (size_t size = 0;; size = out.size()) {
    out.resize(2 * size + 4'096);
    const ssize_t got = pread_fully(files, fd.get(), out.data() + size, out.size() - size, static_cast<off_t>(size));
    if (got < 0) return static_cast<int>(got);
    if (size + static_cast<size_t>(got) == out.size()) continue;
    out.resize(size + static_cast<size_t>(got));
    return 0;
  }
}

int create_parent_directories(const std::string& path) {
  std::error_code error;
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), error);
  return -error.value();
}

void revalidate_host_path(PosixFiles& files, const std::filesystem::path& path) {
  const OwnedFd dir = open_subdirectory(files, AT_FDCWD, path.parent_path().c_str());
  if (!dir) return;
  revalidate_name(files,
                  {.dir_fd = dir.get(), .name = path.filename(), .file_system = file_system_kind(files, dir.get())});
}

// Polls, because flock(2) has no timeout.
int lock_exclusively(WriteOnlyLock& lock) {
  constexpr int64_t kLockTimeoutMs = 60'000;
  const Deadline deadline = Deadline::in_ms(kLockTimeoutMs);
  while (const int error = lock.try_lock()) {
    if (error != -EAGAIN) return error;
    if (deadline.expired() || should_abandon_wait()) return -ETIMEDOUT;
    sleep_until(Deadline::in_ms(2));
  }
  return 0;
}

class LocalGitStorage final : public GitStorage {
 public:
  LocalGitStorage(std::string directory, PosixFiles& files, Durability durability)
      : directory_(std::move(directory)), files_(files), durability_(durability) {}
  ~LocalGitStorage() override {
    if (packs_ == nullptr) return;
    const Libgit2Scope scope;
    packs_.reset();
  }

  ClientResult<std::vector<GitObject>> read_objects(std::span<const Oid> oids, uint64_t max_bytes) override {
    std::vector<GitObject> objects;
    for (const Oid& oid : oids) {
      const std::string path = path_of(object_path(oid));
      std::string stored;
      const int error = read_whole_file(files_, path, stored);
      if (error < 0 && error != -ENOENT) return object_store_error(describe_errno(path, error));
      auto object = error == 0 ? decode_loose_object(oid, stored, max_bytes) : read_packed_object(oid, max_bytes);
      if (!object && error == 0) {
        // A power failure may have truncated a new loose copy of a packed object.
        if (auto packed = read_packed_object(oid, max_bytes)) object = std::move(packed);
      }
      RAGFS_RETURN_IF_ERROR(object);
      objects.push_back(*std::move(object));
    }
    return objects;
  }

  ClientResult<void> write_objects(std::span<const LooseObject> objects) override {
    for (const LooseObject& object : objects) {
      const std::string path = path_of(object_path(object.oid));
      // Keep an intact copy. An earlier commit may depend on it, and a power failure could truncate its replacement,
      // which is not synced until swap_ref().
      std::string old;
      if (read_whole_file(files_, path, old) == 0 && decode_loose_object(object.oid, old, UINT64_MAX)) continue;
      int error = prepare_directories(path);
      if (error == 0) error = replace_file(path, object.stored, /*sync_first=*/false);
      if (error < 0) return object_store_error(describe_errno(path, error));
    }
    return {};
  }

  ClientResult<std::vector<Oid>> find_objects(const std::string& prefix) override {
    auto oids = find_packed_objects(prefix);
    if (!oids) return oids;
    const std::string path = path_of(object_path(prefix.substr(0, 2)));
    std::error_code error;
    for (std::filesystem::directory_iterator file(path, error), end; !error && file != end; file.increment(error)) {
      const Oid oid = prefix.substr(0, 2) + file->path().filename().string();
      if (oid.size() == kOidDigits && oid.starts_with(prefix)) oids->push_back(oid);
    }
    if (error && error.value() != ENOENT) return object_store_error(describe_errno(path, -error.value()));
    return oids;
  }

  ClientResult<std::optional<Oid>> read_ref(const std::string& ref) override {
    const std::string path = path_of(ref);
    std::string text;
    const int error = read_whole_file(files_, path, text);
    if (error == -ENOENT) return read_packed_ref(ref);
    if (error < 0) return ref_store_error(describe_errno(path, error));
    return parse_ref(text, path);
  }

  ClientResult<void> swap_ref(const std::string& ref, const std::optional<Oid>& before, const Oid& after) override {
    const std::string path = path_of(ref);
    if (const int error = prepare_directories(path); error < 0) {
      return ref_store_error(describe_errno(path, error));
    }
    // The lock serializes the updates. The kernel releases it if the process dies.
    const OwnedFd dir(files_, files_.openat(AT_FDCWD, directory_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0));
    WriteOnlyLock lock(files_, dir.get(), /*id=*/0);
    if (const int error = dir ? lock_exclusively(lock) : dir.get(); error < 0) {
      return ref_store_error(fmt::format("cannot lock {}: {}", directory_, ::strerror(-error)));
    }
    revalidate_host_path(files_, path);  // another host may have created the ref
    RAGFS_ASSIGN_OR_RETURN(const auto current, read_ref(ref));
    if (current != before) return ref_moved(ref, before, current);
    int error = write_ref(path, after + "\n", file_system_kind(files_, dir.get()));
    if (error == 0) error = sync_file_system(dir.get());
    if (error < 0) return ref_store_error(describe_errno(path, error));
    return {};
  }

  std::string read_index() override {
    std::string encoded;
    return read_whole_file(files_, path_of(kIndexName), encoded) == 0 ? encoded : "";
  }

  void write_index(std::string_view encoded) override {
    const std::string path = path_of(kIndexName);
    if (prepare_directories(path) == 0) (void)replace_file(path, encoded, /*sync_first=*/false);
  }

 private:
  // Creates the directories above `path`. A new repository is closed to other users, because it holds plaintext copies
  // of files that may be encrypted, or in a private bucket.
  int prepare_directories(const std::string& path) const {
    if (files_.mkdirat(AT_FDCWD, directory_.c_str(), S_IRWXU) == -ENOENT) {
      if (const int error = create_parent_directories(directory_); error < 0) return error;
      (void)files_.mkdirat(AT_FDCWD, directory_.c_str(), S_IRWXU);  // the next step reports an error
    }
    return create_parent_directories(path);
  }

  int sync_file_system(int fd) {
    return durability_ == Durability::none ? 0 : retry_interrupted([&] { return files_.syncfs(fd); });
  }

  std::string path_of(std::string_view name) const { return fmt::format("{}/{}", directory_, name); }

  // On a non-local file system, a rename can hide or destroy a ref that is being read. All refs have the same small
  // size, so one write in place is atomic.
  int write_ref(const std::string& path, std::string_view text, FileSystemKind kind) {
    if (kind == FileSystemKind::local) return replace_file(path, text, /*sync_first=*/true);
    OwnedFd fd(files_,
               retry_interrupted([&] { return files_.openat(AT_FDCWD, path.c_str(), O_WRONLY | O_CLOEXEC, 0); }));
    if (fd.get() == -ENOENT || fd.get() == -EACCES) return replace_file(path, text, /*sync_first=*/true);
    if (!fd) return fd.get();
    struct stat status = {};
    if (const int found = stat_fd(files_, fd.get(), status); found < 0) return found;
    // A hard link may belong to a copy of the repository.
    if (status.st_nlink > 1 || status.st_size != std::ssize(text)) {
      fd.close();
      return replace_file(path, text, /*sync_first=*/true);
    }
    int error = write_fully(files_, fd.get(), text).error;
    if (error == 0) error = retry_interrupted([&] { return files_.fsync(fd.get()); });
    return error < 0 ? error : fd.close();
  }

  // Writes a temporary file and renames it. `sync_first` makes it and all earlier writes durable before the rename.
  int replace_file(const std::string& path, std::string_view data, bool sync_first) {
    constexpr mode_t kMode = 0666;
    const std::string staged = path_of(fmt::format("tmp_{:016x}", random_u64()));
    OwnedFd fd(files_, retry_interrupted([&] {
                 return files_.openat(AT_FDCWD, staged.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, kMode);
               }));
    if (!fd) return fd.get();
    int error = write_fully(files_, fd.get(), data).error;
    // syncfs may not reach the server.
    const bool is_local = file_system_kind(files_, fd.get()) == FileSystemKind::local;
    if (error == 0 && !is_local) error = retry_interrupted([&] { return files_.fsync(fd.get()); });
    if (error == 0 && sync_first) error = sync_file_system(fd.get());
    if (error == 0) error = fd.close();
    if (error == 0 && ::rename(staged.c_str(), path.c_str()) != 0) error = -errno;
    if (error < 0) ::unlink(staged.c_str());
    return error;
  }

  // The file has a line `OID REF` for each ref.
  ClientResult<std::optional<Oid>> read_packed_ref(const std::string& ref) {
    const std::string path = path_of("packed-refs");
    std::string text;
    const int error = read_whole_file(files_, path, text);
    if (error < 0 && error != -ENOENT) return ref_store_error(describe_errno(path, error));
    const size_t at = text.find(fmt::format(" {}\n", ref));
    if (at == std::string::npos) return std::nullopt;
    const size_t line = text.rfind('\n', at) + 1;  // 0 in the first line
    return parse_ref(std::string_view(text).substr(line), path);
  }

  // Needs a Libgit2Scope.
  bool open_packs() {
    if (packs_ != nullptr) return true;
    git_odb* database = nullptr;
    if (git_odb_new(&database) != 0) return false;
    Libgit2Ptr<git_odb, git_odb_free> owned(database);
    git_odb_backend* backend = nullptr;  // owned by `database`
    if (git_odb_backend_pack(&backend, path_of("objects").c_str()) != 0) return false;
    if (git_odb_add_backend(database, backend, 1) != 0) return false;
    packs_ = std::move(owned);
    return true;
  }

  ClientResult<GitObject> read_packed_object(const Oid& oid, uint64_t max_bytes) {
    const Libgit2Scope scope;
    if (!open_packs()) return object_store_error(libgit2_message());
    const git_oid id = oid_of(oid);
    size_t size = 0;
    git_object_t type{};
    const int status = git_odb_read_header(&size, &type, packs_.get(), &id);
    if (status == GIT_ENOTFOUND) return object_not_found(oid);
    RAGFS_RETURN_IF_ERROR(check_object_size(size, max_bytes));
    git_odb_object* found = nullptr;
    if (status != 0 || git_odb_read(&found, packs_.get(), &id) != 0) return object_store_error(libgit2_message());
    const Libgit2Ptr<git_odb_object, git_odb_object_free> owned(found);
    return GitObject{git_object_type2string(type),
                     std::string(static_cast<const char*>(git_odb_object_data(found)), git_odb_object_size(found))};
  }

  ClientResult<std::vector<Oid>> find_packed_objects(const std::string& prefix) {
    struct Search {
      const std::string& prefix;
      std::vector<Oid> oids;
    } search{prefix, {}};
    const auto visit = [](const git_oid* id, void* payload) {
      auto& state = *static_cast<Search*>(payload);
      if (Oid oid = oid_text(*id); oid.starts_with(state.prefix)) state.oids.push_back(std::move(oid));
      return 0;
    };
    const Libgit2Scope scope;
    if (!open_packs() || git_odb_foreach(packs_.get(), visit, &search) != 0) {
      return object_store_error(libgit2_message());
    }
    return std::move(search.oids);
  }

  const std::string directory_;
  PosixFiles& files_;
  const Durability durability_;
  Libgit2Ptr<git_odb, git_odb_free> packs_;  // opened on first use
};

}  // namespace

std::unique_ptr<GitStorage> local_git_storage(std::string directory, PosixFiles& files, Durability durability) {
  return std::make_unique<LocalGitStorage>(std::move(directory), files, durability);
}

}  // namespace ragfs::openviking
