#include "ragfs/store/disk/owned_directory.h"

#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <vector>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/store/disk/file_names.h"

namespace ragfs {
namespace {

Hash128 random_id() { return {random_u64(), random_u64()}; }

uint64_t boot_hash() {
  std::ifstream file("/proc/sys/kernel/random/boot_id");
  std::string id;
  std::getline(file, id);
  return hash64(id);
}

std::unexpected<Error> step_failed(int result, const std::string& path, std::string_view step) {
  Error error = error_from_errno(-result, path);
  error.message = fmt::format("{}: {} failed ({})", path, step, errno_name(-result));
  return std::unexpected<Error>(std::move(error));
}

std::unexpected<Error> directory_in_use(int result, const std::string& path) {
  return fail(ErrorCode::already_exists, fmt::format("{} is in use by another process", path), -result);
}

bool is_foreign_name(const std::string& name) { return !is_cache_file_name(name) && name != "lost+found"; }

// Decides whether a directory that contains `names`, but no file OWNER, may be emptied and used. `locked` is the result
// of locking the directory itself.
Result<void> check_directory_without_owner(const std::string& path, const std::vector<std::string>& names, int locked) {
  if (const auto foreign = std::ranges::find_if(names, is_foreign_name); foreign != names.end()) {
    return fail(ErrorCode::invalid_data,
                fmt::format("{} contains files that do not belong to RAGFS, such as {:?}; specify an empty directory",
                            path, *foreign));
  }
  const bool can_detect_user = locked == 0 || std::ranges::count(names, kLockFileName) != 0;
  if (can_detect_user || std::ranges::none_of(names, is_cache_file_name)) return {};
  return fail(ErrorCode::io,
              fmt::format("{} has lost its files OWNER and LOCK, and the directory itself cannot be locked ({}), so "
                          "another process may still use it; if none does, empty the directory",
                          path, errno_name(-locked)));
}

}  // namespace

// Opens the descriptor of a lock, and registers it with close_on_fork(), because a forked child must not keep the lock.
// Normally a DeferFork would block fork() between those two steps. It is not used here, because fork() would then hang
// if the open() hangs on a failed disk. A child that is forked between the steps therefore keeps a copy of the
// descriptor. release() unlocks explicitly, so that such a copy does not keep the lock alive.
int OwnedDirectory::LockHandle::open(DiskIo& io, const std::string& name, int flags) {
  if (const int result = io.open(name, flags, fd); result < 0) return result;
  guard = close_on_fork(fd.get());
  return 0;
}

void OwnedDirectory::LockHandle::close() {
  fd.close();
  guard = {};
}

Result<OwnedDirectory> OwnedDirectory::open(DiskIo& io, const std::string& path) {
  if (const int result = io.open_directory(path); result < 0) return step_failed(result, path, "opening the directory");
  OwnedDirectory opened;
  opened.locked_by_ = ::getpid();
  RAGFS_ASSIGN_OR_RETURN(const int locked, opened.lock_directory(io, path));
  std::vector<std::string> names;
  if (const int result = io.list(names); result < 0) return step_failed(result, path, "listing the directory");
  const Result<void> usable_without_owner = check_directory_without_owner(path, names, locked);
  // If the directory must be rejected, do so before the file LOCK is created, so that the directory stays unchanged.
  const bool lists_owner = std::ranges::count(names, kOwnerFileName) != 0;
  if (!lists_owner) RAGFS_RETURN_IF_ERROR(usable_without_owner);
  RAGFS_RETURN_IF_ERROR(opened.lock_file(io, path));
  if (lists_owner) RAGFS_RETURN_IF_ERROR(opened.read_owner(io, path));
  if (!opened.had_owner_) {
    RAGFS_RETURN_IF_ERROR(usable_without_owner);  // the file OWNER may have been deleted since the listing
    opened.disown_contents();
  }
  opened.owner_.boot_hash = boot_hash();  // informational; recovery does not use it
  opened.owner_.clean = 0;
  // The start number forms the high bits of each record's generation, so this run's records count as newer than those
  // of earlier runs.
  ++opened.owner_.start_number;
  return opened;
}

// Opens a separate descriptor for the lock. DiskIo's descriptor of the directory would hold the lock for too long,
// because it stays open in a child of fork(), and also while a system call hangs.
Result<int> OwnedDirectory::lock_directory(DiskIo& io, const std::string& path) {
  if (const int result = directory_lock_.open(io, ".", O_RDONLY | O_DIRECTORY); result < 0) {
    return step_failed(result, path, "opening the directory");
  }
  const int result = io.set_directory_lock(directory_lock_.fd.get(), LOCK_EX);
  if (result == -EWOULDBLOCK) return directory_in_use(result, path);
  return result;
}

Result<void> OwnedDirectory::lock_file(DiskIo& io, const std::string& path) {
  if (const int result = file_lock_.open(io, kLockFileName, O_RDWR | O_CREAT); result < 0) {
    return step_failed(result, path, "opening LOCK");
  }
  const int result = io.set_lock(file_lock_.fd.get(), F_WRLCK);
  if (result == -EAGAIN || result == -EACCES) return directory_in_use(result, path);
  if (result < 0) return step_failed(result, path, "locking LOCK");
  return {};
}

Result<void> OwnedDirectory::read_owner(DiskIo& io, const std::string& path) {
  std::string bytes;
  const int result = io.read_file(kOwnerFileName, kBlockBytes, bytes);
  if (result == -ENOENT) return {};
  if (result < 0) return step_failed(result, path, "reading OWNER");
  const auto owner = decode_owner(bytes);
  if (!owner) {
    return fail(ErrorCode::invalid_data,
                fmt::format("{}/OWNER is damaged or has an unsupported version; empty the directory", path));
  }
  owner_ = *owner;
  had_owner_ = true;
  was_clean_ = owner_.clean == 1;
  return {};
}

void OwnedDirectory::disown_contents() { owner_.store = random_id(); }

// Unlocks explicitly instead of only closing the descriptors. A child that was just forked may not have closed its
// copies of the descriptors yet, and those copies would keep the locks alive.
void OwnedDirectory::release(DiskIo& io) {
  if (locked_by_ == ::getpid()) {
    if (file_lock_.fd) (void)io.set_lock(file_lock_.fd.get(), F_UNLCK);
    if (directory_lock_.fd) (void)io.set_directory_lock(directory_lock_.fd.get(), LOCK_UN);
  }
  close();
}

void OwnedDirectory::close() {
  file_lock_.close();
  directory_lock_.close();
}

Result<void> OwnedDirectory::write(DiskIo& io) {
  const int result = io.replace_file(kOwnerFileName, kOwnerTemporaryName, encode_owner(owner_));
  if (result < 0) return step_failed(result, kOwnerFileName, "writing");
  return {};
}

Result<void> OwnedDirectory::mark_clean(DiskIo& io) {
  owner_.clean = 1;
  return write(io);
}

}  // namespace ragfs
