#include "ragfs/fuse/staging.h"

#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"

namespace ragfs::fuse {
namespace {

constexpr std::string_view kOpenPrefix = "open-";
constexpr std::string_view kNotePrefix = "note-";
constexpr std::string_view kUnsavedPrefix = "unsaved-";
constexpr size_t kMaxShownNameBytes = 200;

// Converts the errno of a call on a staged file to the code `full` or `config`. The errno is not passed on, because an
// application would take a value like ENOENT for a fact about its own file. The code `io` is not used either, because
// it would be retried like a failure of a remote storage.
std::unexpected<Error> staging_error(int error_number, std::string_view path) {
  const bool is_full = error_number == ENOSPC || error_number == EDQUOT || error_number == EFBIG;
  return fail(is_full ? ErrorCode::full : ErrorCode::config,
              fmt::format("staging file {}: {}", path, std::strerror(error_number)));
}

OwnedFd open_private(const std::string& path, int flags) {
  return {PosixFiles::system(), ::open(path.c_str(), flags | O_CLOEXEC, 0600)};
}

bool is_present(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

bool sync_path(const std::string& path) {
  const OwnedFd file = open_private(path, O_RDONLY);
  return file && ::fsync(file.get()) == 0;
}

// Returns whether `id` has the form that StagingArea::create() generates. The directory may also hold files of the
// user, which must be left alone.
bool is_generated_id(std::string_view id) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  constexpr size_t kHashEnd = 8;
  constexpr size_t kNumberEnd = kHashEnd + 1 + 16;
  return id.find_first_not_of(kDigits) == kHashEnd && id.find_first_not_of(kDigits, kHashEnd + 1) == kNumberEnd;
}

std::vector<std::string> ids_with_prefix(const std::string& directory, std::string_view prefix) {
  std::vector<std::string> ids;
  std::error_code error;
  for (std::filesystem::directory_iterator it(directory, error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename();
    if (name.starts_with(prefix)) ids.push_back(name.substr(prefix.size()));
  }
  std::erase_if(ids, [](const std::string& id) { return !is_generated_id(id); });
  return ids;
}

std::string last_line_of(const std::string& path) {
  std::ifstream file(path);
  std::string last;
  for (std::string line; std::getline(file, line);) last = line;
  return last;
}

}  // namespace

StagedPaths::StagedPaths(std::string_view directory, std::string_view id)
    : open(fmt::format("{}/{}{}", directory, kOpenPrefix, id)),
      note(fmt::format("{}/{}{}", directory, kNotePrefix, id)),
      unsaved(fmt::format("{}/{}{}", directory, kUnsavedPrefix, id)) {}

StagedFile::~StagedFile() {
  if (state_ == State::saved) {
    ::unlink(paths_.open.c_str());
  } else if (!exists()) {
    ::unlink(paths_.note.c_str());
  }
}

bool StagedFile::exists() const { return is_present(paths_.unsaved) || is_present(paths_.open); }

Result<Bytes> StagedFile::read(uint64_t offset, uint64_t size) const {
  ByteBuffer buffer(size);
  const ssize_t result = pread_fully(PosixFiles::system(), fd_.get(), buffer.data(), size, static_cast<off_t>(offset));
  if (std::cmp_not_equal(result, size)) return staging_error(result < 0 ? static_cast<int>(-result) : EIO, paths_.open);
  return std::move(buffer).take(size);
}

Result<void> StagedFile::write(uint64_t offset, std::string_view data) {
  const WriteProgress progress = pwrite_fully(PosixFiles::system(), fd_.get(), data, static_cast<off_t>(offset));
  if (progress.error != 0) return staging_error(-progress.error, paths_.open);
  return {};
}

Result<void> StagedFile::resize(uint64_t size) {
  if (::ftruncate(fd_.get(), static_cast<off_t>(size)) != 0) return staging_error(errno, paths_.open);
  return {};
}

// The note says where the staged changes belong. A new note is appended to the note file, so that the previous note
// stays intact if the process is killed meanwhile.
Result<void> StagedFile::mark_changed(std::string_view note) {
  const OwnedFd file = open_private(paths_.note, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW);
  if (!file) return staging_error(errno, paths_.note);
  const WriteProgress progress = write_fully(PosixFiles::system(), file.get(), fmt::format("{}\n", note));
  if (progress.error != 0) {
    if (state_ == State::saved) ::unlink(paths_.note.c_str());
    return staging_error(-progress.error, paths_.note);
  }
  if (state_ == State::saved) state_ = State::changed;
  return {};
}

Result<std::string> StagedFile::keep() {
  state_ = State::kept;
  if (!is_present(paths_.unsaved) && ::rename(paths_.open.c_str(), paths_.unsaved.c_str()) != 0) {
    return staging_error(errno, paths_.open);
  }
  const std::string directory = paths_.open.substr(0, paths_.open.rfind('/'));
  if (::fsync(fd_.get()) != 0 || !sync_path(paths_.note) || !sync_path(directory)) {
    return staging_error(errno, paths_.unsaved);
  }
  return paths_.unsaved;
}

void StagedFile::mark_saved() {
  if (state_ == State::kept) ::rename(paths_.unsaved.c_str(), paths_.open.c_str());
  if (state_ != State::saved) ::unlink(paths_.note.c_str());
  state_ = State::saved;
}

StagingArea::StagingArea(std::string directory, std::string mount_point)
    : directory_(std::move(directory)),
      mount_point_(std::move(mount_point)),
      id_prefix_(fmt::format("{:08x}-", hash64(mount_point_) >> 32)) {}

void StagingArea::recover(const std::string& id) {
  const StagedPaths paths(directory_, id);
  const OwnedFd file = open_private(paths.open, O_RDWR | O_NOFOLLOW);
  // Leave the file alone if it cannot be opened or locked. A lock means that the process that staged it is still
  // running.
  if (!file || ::flock(file.get(), LOCK_EX | LOCK_NB) != 0) return;
  if (!is_present(paths.note) && errno == ENOENT) {
    ::unlink(paths.open.c_str());
  } else if (::rename(paths.open.c_str(), paths.unsaved.c_str()) == 0) {
    recovered_ids_.push_back(id);
  }
}

Result<void> StagingArea::prepare() {
  ::mkdir(directory_.c_str(), 0700);  // if this fails, create() below reports an error
  for (const std::string& id : ids_with_prefix(directory_, kOpenPrefix)) recover(id);
  // Remove each note file whose staged data file the user has deleted. A note only says where that data belongs.
  for (const std::string& id : ids_with_prefix(directory_, kNotePrefix)) {
    const StagedPaths paths(directory_, id);
    if (!is_present(paths.open) && !is_present(paths.unsaved)) ::unlink(paths.note.c_str());
  }
  const auto probe = create("");
  if (probe || probe.error().code == ErrorCode::full) return {};
  return fail(ErrorCode::config, probe.error().message + "; choose another directory with --staging-dir");
}

Result<std::unique_ptr<StagedFile>> StagingArea::create(std::string_view name) const {
  // Try several times. Another mount that shares the directory may be starting, and its recover() may remove our new
  // file before we have locked it.
  constexpr int kAttempts = 3;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    const std::string id = fmt::format("{}{:016x}-{}", id_prefix_, random_u64(), name.substr(0, kMaxShownNameBytes));
    StagedPaths paths(directory_, id);
    OwnedFd file = open_private(paths.open, O_RDWR | O_CREAT | O_EXCL);
    if (!file) return staging_error(errno, paths.open);
    if (::flock(file.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) continue;
    if (is_present(paths.open)) return std::make_unique<StagedFile>(std::move(file), std::move(paths));
  }
  return staging_error(EBUSY, directory_);
}

std::vector<UnsavedFile> StagingArea::unsaved() const {
  std::vector<UnsavedFile> files;
  for (const std::string& id : ids_with_prefix(directory_, kUnsavedPrefix)) {
    if (!id.starts_with(id_prefix_) && std::ranges::count(recovered_ids_, id) == 0) continue;
    const StagedPaths paths(directory_, id);
    files.push_back({paths.unsaved, last_line_of(paths.note)});
  }
  return files;
}

}  // namespace ragfs::fuse
