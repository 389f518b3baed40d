#include "ragfs/store/disk/owned_directory.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <vector>

#include "ragfs/base/random.h"

namespace ragfs {
namespace {

constexpr const char* kLockName = "LOCK";
constexpr const char* kOwnerName = "OWNER";
constexpr const char* kOwnerTemporary = "OWNER.tmp";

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

bool allowed_in_new_directory(const std::string& name) {
  return name == kLockName || name == kOwnerTemporary || name == "lost+found";
}

}  // namespace

Result<OwnedDirectory> OwnedDirectory::open(DiskIo& io, const std::string& path) {
  if (const int result = io.open_directory(path); result < 0) return step_failed(result, path, "opening the directory");
  OwnedDirectory opened;
  std::vector<std::string> names;
  if (const int result = io.list(names); result < 0) return step_failed(result, path, "listing the directory");
  const bool has_owner = std::ranges::find(names, kOwnerName) != names.end();
  if (!has_owner && !std::ranges::all_of(names, allowed_in_new_directory)) {
    return fail(ErrorCode::invalid_data,
                fmt::format("{} contains files that do not belong to RAGFS; specify an empty directory", path));
  }
  if (const int result = io.open(kLockName, O_RDWR | O_CREAT, opened.lock_); result < 0) {
    return step_failed(result, path, "opening LOCK");
  }
  // A forked child must not keep the lock. fork() is not blocked (DeferFork) during the open(), because a disk can
  // hang. A child that is forked before this line therefore keeps the descriptor, which release() unlocks explicitly.
  opened.lock_guard_ = close_on_fork(opened.lock_.get());
  if (const int result = io.set_lock(opened.lock_.get(), F_WRLCK); result < 0) {
    if (result != -EAGAIN && result != -EACCES) return step_failed(result, path, "locking LOCK");
    return fail(ErrorCode::already_exists, fmt::format("{} is in use by another process", path), -result);
  }
  opened.locked_by_ = ::getpid();
  if (has_owner) {
    std::string bytes;
    if (const int result = io.read_file(kOwnerName, kBlockBytes, bytes); result < 0) {
      return step_failed(result, path, "reading OWNER");
    }
    const auto owner = decode_owner(bytes);
    if (!owner) {
      return fail(ErrorCode::invalid_data,
                  fmt::format("{}/OWNER is damaged or has an unsupported version; empty the directory", path));
    }
    opened.owner_ = *owner;
  } else {
    opened.owner_.store = random_id();
    opened.owner_.clean = 1;  // no earlier run can have failed
  }
  opened.was_clean_ = opened.owner_.clean == 1;
  opened.owner_.boot_hash = boot_hash();  // informational; recovery does not use it
  opened.owner_.clean = 0;
  ++opened.owner_.start_number;  // puts the generations of this run above those of earlier runs
  return opened;
}

void OwnedDirectory::disown_contents() { owner_.store = random_id(); }

// Unlocks explicitly: a child that was just forked may not have closed its copy of the descriptor yet.
void OwnedDirectory::release(DiskIo& io) {
  if (lock_.get() >= 0 && locked_by_ == ::getpid()) (void)io.set_lock(lock_.get(), F_UNLCK);
  close();
}

Result<void> OwnedDirectory::write(DiskIo& io) {
  const int result = io.replace_file(kOwnerName, kOwnerTemporary, encode_owner(owner_));
  if (result < 0) return step_failed(result, kOwnerName, "writing");
  return {};
}

Result<void> OwnedDirectory::mark_clean(DiskIo& io) {
  owner_.clean = 1;
  return write(io);
}

}  // namespace ragfs
