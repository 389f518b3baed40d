#include "tools/stress/atomic_file_store.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <utility>

#include "ragfs/base/file_io.h"

namespace ragfs::stress {
namespace {

constexpr std::string_view kTempPrefix = ".new.";  // followed by a number
constexpr mode_t kFileMode = 0600;

}  // namespace

AtomicFileStore::AtomicFileStore(std::string dir) : dir_(std::move(dir)) {
  std::error_code ignored;
  std::filesystem::create_directories(dir_, ignored);
  for (const auto& entry : std::filesystem::directory_iterator(dir_, ignored)) {
    const std::string name = entry.path().filename();
    if (name.starts_with(kTempPrefix)) std::filesystem::remove(entry.path(), ignored);
  }
}

Result<void> AtomicFileStore::write(std::string_view name, std::initializer_list<std::string_view> parts) const {
  static std::atomic<uint64_t> counter{0};
  PosixFiles& files = PosixFiles::system();
  const std::string temp_path = path_of(fmt::format("{}{}", kTempPrefix, counter.fetch_add(1)));
  const OwnedFd fd(files,
                   files.openat(AT_FDCWD, temp_path.c_str(), O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, kFileMode));
  if (!fd) return std::unexpected(error_from_errno(-fd.get(), temp_path));
  for (const std::string_view part : parts) {
    if (const WriteProgress progress = write_fully(files, fd.get(), part); progress.error != 0) {
      return std::unexpected(error_from_errno(-progress.error, temp_path));
    }
  }
  const int renamed = files.renameat2(AT_FDCWD, temp_path.c_str(), AT_FDCWD, path_of(name).c_str(), 0);
  return renamed == 0 ? Result<void>() : std::unexpected(error_from_errno(-renamed, temp_path));
}

Result<std::optional<std::string>> AtomicFileStore::read(std::string_view name) const {
  PosixFiles& files = PosixFiles::system();
  const int opened = files.openat(AT_FDCWD, path_of(name).c_str(), O_RDONLY | O_CLOEXEC, 0);
  if (opened == -ENOENT) return std::nullopt;
  if (opened < 0) return std::unexpected(error_from_errno(-opened, path_of(name)));
  const OwnedFd fd(files, opened);
  struct stat status = {};
  if (const int result = files.fstat(fd.get(), &status); result != 0) {
    return std::unexpected(error_from_errno(-result, path_of(name)));
  }
  std::string text(static_cast<size_t>(status.st_size), '\0');
  const ssize_t bytes_read = pread_fully(files, fd.get(), text.data(), text.size(), 0);
  if (bytes_read < 0) return std::unexpected(error_from_errno(static_cast<int>(-bytes_read), path_of(name)));
  text.resize(static_cast<size_t>(bytes_read));
  return text;
}

bool AtomicFileStore::remove(std::string_view name) const {
  return PosixFiles::system().unlinkat(AT_FDCWD, path_of(name).c_str(), 0) == 0;
}

std::vector<std::string> AtomicFileStore::names() const {
  std::vector<std::string> names;
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(dir_, ignored)) {
    std::string name = entry.path().filename();
    if (!name.starts_with('.')) names.push_back(std::move(name));
  }
  std::ranges::sort(names);
  return names;
}

}  // namespace ragfs::stress
