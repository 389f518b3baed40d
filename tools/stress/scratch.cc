#include "tools/stress/scratch.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <ctime>
#include <filesystem>

namespace ragfs::stress {
namespace {

constexpr uintmax_t kMinFreeBytes = uintmax_t{256} << 20;
constexpr std::string_view kDirectoryPrefix = "ragfs_stress_";
constexpr time_t kMinAbandonedAgeSeconds = 60;  // a new directory is briefly unlocked

std::filesystem::path scratch_parent() {
  const std::filesystem::path memory = "/dev/shm";
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(memory, error);
  const bool fits = !error && space.available >= kMinFreeBytes && ::access(memory.c_str(), W_OK) == 0;
  return fits ? memory : std::filesystem::temp_directory_path(error);
}

int open_directory(const std::string& path) {
  return ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

void remove_abandoned(const std::filesystem::path& parent) {
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator(parent, error)) {
    if (!entry.path().filename().string().starts_with(kDirectoryPrefix)) continue;
    const int lock = open_directory(entry.path());
    if (lock < 0) continue;
    struct stat status = {};
    const bool is_old = ::fstat(lock, &status) == 0 && status.st_ctime + kMinAbandonedAgeSeconds < ::time(nullptr);
    if (is_old && ::flock(lock, LOCK_EX | LOCK_NB) == 0) std::filesystem::remove_all(entry.path(), error);
    ::close(lock);
  }
}

}  // namespace

Result<std::shared_ptr<ScratchDirectory>> ScratchDirectory::make() {
  const std::filesystem::path parent = scratch_parent();
  remove_abandoned(parent);
  std::string name = (parent / kDirectoryPrefix).string() + "XXXXXX";
  if (::mkdtemp(name.data()) == nullptr) return fail(ErrorCode::io, "cannot create " + name);
  const int lock = open_directory(name);
  if (lock >= 0) (void)::flock(lock, LOCK_EX | LOCK_NB);
  return std::make_shared<ScratchDirectory>(PrivateTag(), std::move(name), lock);
}

ScratchDirectory::~ScratchDirectory() {
  std::error_code ignored;
  std::filesystem::remove_all(path_, ignored);
  if (lock_fd_ >= 0) ::close(lock_fd_);
}

}  // namespace ragfs::stress
