#include "ragfs/cli/host_directory.h"

#include <sys/mman.h>

#include <algorithm>
#include <filesystem>
#include <memory>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/cli/text.h"
#include "ragfs/clock.h"

namespace ragfs::cli {
namespace {

constexpr size_t kMaxUnmappedBytes = 4 << 20;
constexpr int64_t kNanosPerSecond = 1'000'000'000;
constexpr int64_t kStaleTempAgeNs = 3600 * kNanosPerSecond;

struct Mapping final : BytesOwner {
  Mapping(void* start, size_t size) : BytesOwner(release), address(start), size_bytes(size) {}

  static void release(BytesOwner* owner) noexcept {
    const std::unique_ptr<Mapping> mapping(static_cast<Mapping*>(owner));
    ::munmap(mapping->address, mapping->size_bytes);
  }

  void* const address;
  const size_t size_bytes;
};

std::unexpected<Error> changed_during_copy(const std::string& host_path) {
  return fail(ErrorCode::io, host_path + ": changed while it was copied");
}

}  // namespace

bool is_host_path_within(const std::string& path, const std::string& ancestor) {
  const auto resolved = [](const std::string& text) {
    std::error_code error;
    const std::filesystem::path canonical = std::filesystem::weakly_canonical(text, error);
    return (error ? std::filesystem::path(text) : canonical) / "";
  };
  return resolved(path).string().starts_with(resolved(ancestor).string());
}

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
  const Result<OwnedFd> fd = open(dir, O_RDONLY | O_DIRECTORY);
  if (!fd) return std::unexpected(fd.error());
  const std::filesystem::path host_dir = host_path(dir);
  std::vector<FileInfo> entries;
  DirReader reader(files_, fd->get());
  while (const char* const name = reader.next()) {
    struct stat status = {};
    const int found = retry_interrupted([&] { return files_.fstatat(fd->get(), name, &status, AT_SYMLINK_NOFOLLOW); });
    if (found == -ENOENT) continue;  // removed since the directory was read
    if (found < 0) return failure(found, dir);
    if (TempNames::is_temp(name)) {
      if (options_.is_target &&
          temp_names_.is_stale(name, to_ns(status.st_mtim), Clock::system().wall_ns(), kStaleTempAgeNs)) {
        (void)files_.unlinkat(fd->get(), name, 0);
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

Result<HostFile> HostDirectory::read(PathView file) const {
  const Result<OwnedFd> fd = open(file, O_RDONLY | O_NONBLOCK | O_NOCTTY);  // it may have become a FIFO or a device
  if (!fd) return std::unexpected(fd.error());
  HostFile result;
  if (const int error = files_.fstat(fd->get(), &result.status); error < 0) return failure(error, file);
  if (!S_ISREG(result.status.st_mode)) {
    return fail(ErrorCode::invalid_operation, host_path(file) + ": not a regular file");
  }
  const auto size = static_cast<size_t>(result.status.st_size);
  if (size > kMaxUnmappedBytes) {
    // FileSystem::write() takes the whole content. The kernel can drop the pages of a mapping when memory is short.
    void* const address = ::mmap(nullptr, size, PROT_READ, MAP_SHARED, fd->get(), 0);
    if (address == MAP_FAILED) return failure(-errno, file);
    ::madvise(address, size, MADV_SEQUENTIAL);
    result.content =
        Bytes::adopt(static_cast<const char*>(address), size, std::make_unique<Mapping>(address, size).release());
    return result;
  }
  ByteBuffer buffer(size);
  const ssize_t bytes = pread_fully(files_, fd->get(), buffer.data(), size, 0);
  if (bytes < 0) return failure(bytes, file);
  struct stat after = {};
  if (const int error = files_.fstat(fd->get(), &after); error < 0) return failure(error, file);
  if (!same_state(result.status, after)) return changed_during_copy(host_path(file));
  result.content = std::move(buffer).take(static_cast<size_t>(bytes));
  return result;
}

Result<void> HostDirectory::check_unchanged(PathView file, const HostFile& content) const {
  if (content.content.size() <= kMaxUnmappedBytes) return {};
  const Result<OwnedFd> fd = open(file, O_PATH);
  if (!fd) return std::unexpected(fd.error());
  struct stat status = {};
  if (const int error = files_.fstat(fd->get(), &status); error < 0) return failure(error, file);
  if (!same_state(content.status, status)) return changed_during_copy(host_path(file));
  return {};
}

Result<void> HostDirectory::make_directory(PathView dir, uint32_t mode) const {
  const Result<OwnedFd> parent = open(dir.parent(), O_PATH | O_DIRECTORY);
  if (!parent) return std::unexpected(parent.error());
  const std::string name(dir.name());
  const int error = retry_interrupted([&] { return files_.mkdirat(parent->get(), name.c_str(), mode); });
  if (error < 0) return failure(error, dir);
  return {};
}

Result<uint64_t> HostDirectory::write(PathView file, uint32_t mode, int64_t mtime_ns,
                                      const std::function<Result<Bytes>()>& next_chunk) const {
  const Result<OwnedFd> parent = open(file.parent(), O_PATH | O_DIRECTORY);
  if (!parent) return std::unexpected(parent.error());
  TempFile temp(files_, temp_names_, parent->get(), mode);
  if (temp.fd() < 0) return failure(temp.fd(), file);
  uint64_t size = 0;
  while (true) {
    const Result<Bytes> chunk = next_chunk();
    if (!chunk) return std::unexpected(chunk.error());
    if (chunk->empty()) break;
    if (const int error = write_fully(files_, temp.fd(), chunk->view()).error; error < 0) return failure(error, file);
    size += chunk->size();
  }
  const int64_t nanos = (mtime_ns % kNanosPerSecond + kNanosPerSecond) % kNanosPerSecond;
  const struct timespec times[2] = {{0, UTIME_OMIT}, {(mtime_ns - nanos) / kNanosPerSecond, nanos}};
  // Some file systems cannot set times. The next export then compares the content.
  (void)files_.futimens(temp.fd(), times);
  int error = options_.sync ? retry_interrupted([&] { return files_.fsync(temp.fd()); }) : 0;
  if (error == 0) error = temp.close();
  if (error == 0) error = temp.rename_to(std::string(file.name()).c_str(), /*exclusive=*/false);
  if (error < 0) return failure(error, file);
  return size;
}

Result<void> HostDirectory::flush() const {
  const int error = options_.sync ? files_.syncfs(fd_.get()) : 0;
  if (error < 0) return failure(error, PathView());
  return {};
}

}  // namespace ragfs::cli
