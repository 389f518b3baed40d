#include "ragfs/fuse/staging.h"

#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"

namespace ragfs::fuse {
namespace {

constexpr std::string_view kOpenPrefix = "open-";
constexpr size_t kMaxShownNameBytes = 200;

// Other errnos, such as ENOENT, would seem to describe the application's own file.
std::unexpected<Error> staging_error(int error_number, std::string_view path) {
  const bool is_full = error_number == ENOSPC || error_number == EDQUOT || error_number == EFBIG;
  return fail(is_full ? ErrorCode::full : ErrorCode::io,
              fmt::format("staging file {}: {}", path, std::strerror(error_number)));
}

OwnedFd open_private(const std::string& path, int flags) {
  return {PosixFiles::system(), ::open(path.c_str(), flags | O_CLOEXEC, 0600)};
}

std::vector<std::string> files_with_prefix(const std::string& directory, std::string_view prefix) {
  std::vector<std::string> paths;
  std::error_code error;
  for (std::filesystem::directory_iterator it(directory, error), end; !error && it != end; it.increment(error)) {
    if (it->path().filename().string().starts_with(prefix)) paths.push_back(it->path().string());
  }
  return paths;
}

// The directory may also hold files of the user.
bool has_generated_name(std::string_view path) {
  constexpr size_t kIdDigits = 16;
  const std::string_view id = path.substr(path.rfind('/') + 1 + kOpenPrefix.size());
  return id.size() == kIdDigits && id.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

}  // namespace

StagedFile::~StagedFile() {
  if (!is_kept_) ::unlink(open_path_.c_str());
}

Result<Bytes> StagedFile::read(uint64_t offset, uint64_t size) const {
  ByteBuffer buffer(size);
  const ssize_t result = pread_fully(PosixFiles::system(), fd_.get(), buffer.data(), size, static_cast<off_t>(offset));
  if (std::cmp_not_equal(result, size)) return staging_error(result < 0 ? static_cast<int>(-result) : EIO, open_path_);
  return std::move(buffer).take(size);
}

Result<void> StagedFile::write(uint64_t offset, std::string_view data) {
  const WriteProgress progress = pwrite_fully(PosixFiles::system(), fd_.get(), data, static_cast<off_t>(offset));
  if (progress.error != 0) return staging_error(-progress.error, open_path_);
  return {};
}

Result<void> StagedFile::resize(uint64_t size) {
  if (::ftruncate(fd_.get(), static_cast<off_t>(size)) != 0) return staging_error(errno, open_path_);
  return {};
}

Result<std::string> StagedFile::keep() {
  is_kept_ = true;
  const bool is_renamed = ::access(unsaved_path_.c_str(), F_OK) == 0;
  if (!is_renamed && ::rename(open_path_.c_str(), unsaved_path_.c_str()) != 0) return staging_error(errno, open_path_);
  const OwnedFd directory = open_private(open_path_.substr(0, open_path_.rfind('/')), O_RDONLY);
  if (::fsync(fd_.get()) != 0 || directory.get() < 0 || ::fsync(directory.get()) != 0) {
    return staging_error(errno, unsaved_path_);
  }
  return unsaved_path_;
}

void StagedFile::mark_saved() {
  if (std::exchange(is_kept_, false)) ::rename(unsaved_path_.c_str(), open_path_.c_str());
}

StagingArea::StagingArea(std::string directory, std::string_view mount_point)
    : directory_(std::move(directory)), unsaved_prefix_(fmt::format("unsaved-{:08x}-", hash64(mount_point) >> 32)) {}

Result<void> StagingArea::prepare() const {
  ::mkdir(directory_.c_str(), 0700);  // create() reports a failure
  for (const std::string& path : files_with_prefix(directory_, kOpenPrefix)) {
    if (!has_generated_name(path)) continue;
    const OwnedFd file = open_private(path, O_RDWR | O_NOFOLLOW);
    if (file && ::flock(file.get(), LOCK_EX | LOCK_NB) == 0) ::unlink(path.c_str());
  }
  const auto probe = create("");
  if (probe || probe.error().code == ErrorCode::full) return {};
  return fail(ErrorCode::config, probe.error().message + "; choose another directory with --staging-dir");
}

Result<std::unique_ptr<StagedFile>> StagingArea::create(std::string_view name) const {
  // A mount that is starting may remove the file before it is locked.
  constexpr int kAttempts = 3;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    const uint64_t id = random_u64();
    std::string path = fmt::format("{}/{}{:016x}", directory_, kOpenPrefix, id);
    OwnedFd file = open_private(path, O_RDWR | O_CREAT | O_EXCL);
    if (!file) return staging_error(errno, path);
    if (::flock(file.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) continue;
    if (::access(path.c_str(), F_OK) != 0) continue;
    return std::make_unique<StagedFile>(
        std::move(file), std::move(path),
        fmt::format("{}/{}{:016x}-{}", directory_, unsaved_prefix_, id, name.substr(0, kMaxShownNameBytes)));
  }
  return staging_error(EBUSY, directory_);
}

size_t StagingArea::count_unsaved() const { return files_with_prefix(directory_, unsaved_prefix_).size(); }

}  // namespace ragfs::fuse
