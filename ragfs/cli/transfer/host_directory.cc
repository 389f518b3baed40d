#include "ragfs/cli/transfer/host_directory.h"

#include <algorithm>
#include <filesystem>
#include <memory>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/clock.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kNanosPerSecond = 1'000'000'000;
constexpr int64_t kStaleTempAgeNs = 3600 * kNanosPerSecond;

}  // namespace

std::string HostDirectory::host_path(PathView path) const {
  if (path.is_root()) return path_;
  return (path_ == "/" ? "" : path_) + std::string(path.text());
}

std::unexpected<Error> HostDirectory::failure(int64_t negated_errno, PathView path) const {
  return std::unexpected(error_from_errno(static_cast<int>(-negated_errno), host_path(path)));
}

Result<OwnedFd> HostDirectory::open(PathView path, int flags) const {
  const std::vector<std::string_view> names = split_text(path.is_root() ? "." : path.text().substr(1), '/');
  OwnedFd current;
  for (size_t i = 0; i < names.size(); ++i) {
    const std::string name(names[i]);
    const int step_flags = (i + 1 == names.size() ? flags : O_PATH | O_DIRECTORY) | O_NOFOLLOW | O_CLOEXEC;
    const int fd =
        retry_interrupted([&] { return files_.openat((i == 0 ? fd_ : current).get(), name.c_str(), step_flags, 0); });
    if (fd < 0) return failure(fd, path);
    current = OwnedFd(files_, fd);
  }
  return current;
}

Result<std::vector<FileInfo>> HostDirectory::list(PathView dir) const {
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd fd, open(dir, O_RDONLY | O_DIRECTORY));
  const std::filesystem::path host_dir = host_path(dir);
  std::vector<FileInfo> entries;
  DirReader reader(files_, fd.get());
  while (const char* const name = reader.next()) {
    struct stat status = {};
    const int found = retry_interrupted([&] { return files_.fstatat(fd.get(), name, &status, AT_SYMLINK_NOFOLLOW); });
    if (found == -ENOENT) continue;  // removed since the directory was read
    if (found < 0) return failure(found, dir);
    if (TempNames::is_temp(name)) {
      if (options_.is_target &&
          temp_names_.is_stale(name, to_ns(status.st_mtim), Clock::system().wall_ns(), kStaleTempAgeNs)) {
        (void)files_.unlinkat(fd.get(), name, 0);
      }
      continue;
    }
    entries.push_back(info_of(name, status));
    const auto is_this_entry = [&](const std::string& file) { return file.ends_with(name) && file == host_dir / name; };
    if (std::ranges::any_of(options_.reserved_files, is_this_entry)) entries.back().kind = FileKind::other;
  }
  if (reader.error() < 0) return failure(reader.error(), dir);
  return entries;
}

bool HostDirectory::is_reserved(PathView path) const {
  const std::filesystem::path file = host_path(path);
  return std::ranges::any_of(options_.reserved_files, [&](const std::string& reserved) { return reserved == file; });
}

Result<DataSource> HostDirectory::open_source(PathView file) const {
  RAGFS_ASSIGN_OR_RETURN(OwnedFd opened,
                         open(file, O_RDONLY | O_NONBLOCK | O_NOCTTY));  // it may have become a FIFO or a device
  const auto fd = std::make_shared<OwnedFd>(std::move(opened));
  struct stat before = {};
  if (const int error = files_.fstat(fd->get(), &before); error < 0) return failure(error, file);
  if (!S_ISREG(before.st_mode)) return fail(ErrorCode::invalid_operation, host_path(file) + ": not a regular file");
  const auto read_unchanged = [this, fd, before, path = Path(file)](uint64_t offset, uint64_t size) -> Result<Bytes> {
    ByteBuffer buffer(size);
    const ssize_t bytes = pread_fully(files_, fd->get(), buffer.data(), size, static_cast<off_t>(offset));
    if (bytes < 0) return failure(bytes, path);
    struct stat after = {};
    if (const int error = files_.fstat(fd->get(), &after); error < 0) return failure(error, path);
    if (static_cast<uint64_t>(bytes) == size && same_state(before, after)) return std::move(buffer).take(size);
    return fail(ErrorCode::io, host_path(path) + ": changed while it was copied");
  };
  return DataSource{static_cast<uint64_t>(before.st_size), read_unchanged};
}

Result<Bytes> HostDirectory::read(PathView file) const {
  RAGFS_ASSIGN_OR_RETURN(const DataSource source, open_source(file));
  return source.read(0, source.size);
}

Result<void> HostDirectory::make_directory(PathView dir, uint32_t mode) const {
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd parent, open(dir.parent(), O_PATH | O_DIRECTORY));
  const std::string name(dir.name());
  const int error = retry_interrupted([&] { return files_.mkdirat(parent.get(), name.c_str(), mode); });
  if (error < 0) return failure(error, dir);
  return {};
}

Result<uint64_t> HostDirectory::write(PathView file, uint32_t mode, int64_t mtime_ns,
                                      const std::function<Result<Bytes>()>& next_chunk) const {
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd parent, open(file.parent(), O_PATH | O_DIRECTORY));
  TempFile temp(files_, temp_names_, parent.get(), mode);
  if (temp.fd() < 0) return failure(temp.fd(), file);
  uint64_t size = 0;
  while (true) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes chunk, next_chunk());
    if (chunk.empty()) break;
    if (const int error = write_fully(files_, temp.fd(), chunk.view()).error; error < 0) return failure(error, file);
    size += chunk.size();
  }
  const int64_t nanos = (mtime_ns % kNanosPerSecond + kNanosPerSecond) % kNanosPerSecond;
  const struct timespec times[2] = {{0, UTIME_NOW}, {(mtime_ns - nanos) / kNanosPerSecond, nanos}};
  // Some file systems cannot set times.
  (void)files_.futimens(temp.fd(), times);
  int error = options_.sync ? retry_interrupted([&] { return files_.fsync(temp.fd()); }) : 0;
  if (error == 0) error = temp.close_and_replace(std::string(file.name()).c_str());
  if (error < 0) return failure(error, file);
  return size;
}

Result<void> HostDirectory::flush() const {
  const int error = options_.sync ? files_.syncfs(fd_.get()) : 0;
  if (error < 0) return failure(error, PathView());
  return {};
}

}  // namespace ragfs::cli
