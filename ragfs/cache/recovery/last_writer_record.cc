#include "ragfs/cache/recovery/last_writer_record.h"

#include <fmt/format.h>

#include <array>

#include "ragfs/base/hash.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/cache/coherence/rules.h"
#include "ragfs/cache/recovery/sealed_record.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

constexpr uint32_t kLastWriterMagic = 0x57464752;  // "RGFW"
constexpr uint8_t kLastWriterVersion = 1;
constexpr mode_t kLastWriterFileMode = 0600;
constexpr const char* kLastWriterFileName = "witness";
constexpr size_t kMaxLastWriterBytes = 4096;

// Hashes the inode and birth time, which differ in a copy or a restored file. Device numbers can change at boot, so
// they are used only if the file system has no birth times.
Result<uint64_t> location_of(PosixFiles& files, int fd, uint64_t seed) {
  struct statx status = {};
  const int result =
      retry_interrupted([&] { return files.statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &status); });
  if (result < 0) return std::unexpected(error_from_errno(-result, kLastWriterFileName));
  std::string text = fmt::format("{}", status.stx_ino);
  if ((status.stx_mask & STATX_BTIME) != 0) {
    text += fmt::format(" {} {}", status.stx_btime.tv_sec, status.stx_btime.tv_nsec);
  } else {
    text += fmt::format(" on {} {}", status.stx_dev_major, status.stx_dev_minor);
  }
  return hash64(text, seed);
}

Result<uint64_t> location_of(PosixFiles& files, const OwnedFd& directory, const OwnedFd& file) {
  const Result<uint64_t> outer = location_of(files, directory.get(), 0);
  if (!outer) return outer;
  return location_of(files, file.get(), *outer);
}

// Random, because a killed run may have left its file, and in a container every run has the same process ID.
std::string temp_name() { return fmt::format("witness.{}.new", random_u64()); }

}  // namespace

std::string encode_last_writer(const LastWriterRecord& record) {
  FieldWriter body;
  body.number(record.run_id);
  body.number(record.location);
  body.number(record.written_at_ns);
  body.text(record.writer);
  // Adds a header with a checksum; nothing is encrypted.
  return seal_record(kLastWriterMagic, kLastWriterVersion, std::move(body).take());
}

std::optional<LastWriterRecord> decode_last_writer(std::string_view text) {
  const std::optional<std::string_view> body = open_record(kLastWriterMagic, kLastWriterVersion, text);
  if (!body) return std::nullopt;
  FieldReader fields(*body);
  LastWriterRecord record;
  record.run_id = fields.number<uint64_t>();
  record.location = fields.number<uint64_t>();
  record.written_at_ns = fields.number<int64_t>();
  record.writer = fields.text();
  if (!fields.done() || record.run_id == 0) return std::nullopt;
  return record;
}

Result<std::optional<uint64_t>> LastWriterFile::read() const {
  PosixFiles& files = directory_.files();
  const Result<OwnedFd> directory = directory_.open();
  if (!directory) {
    if (directory.error().code == ErrorCode::not_found) return std::nullopt;
    return std::unexpected(directory.error());
  }
  const OwnedFd fd(files, retry_interrupted([&] {
                     return files.openat(directory->get(), kLastWriterFileName, O_RDONLY | O_NOFOLLOW | O_CLOEXEC, 0);
                   }));
  if (fd.get() == -ENOENT) return std::nullopt;
  if (!fd) return std::unexpected(error_from_errno(-fd.get(), directory_.path() + "/" + kLastWriterFileName));
  std::array<char, kMaxLastWriterBytes> buffer;
  const ssize_t size = pread_fully(files, fd.get(), buffer.data(), buffer.size(), 0);
  if (size < 0)
    return std::unexpected(error_from_errno(static_cast<int>(-size), directory_.path() + "/" + kLastWriterFileName));
  const std::optional<LastWriterRecord> record = decode_last_writer({buffer.data(), static_cast<size_t>(size)});
  const Result<uint64_t> location = location_of(files, *directory, fd);
  if (!location) return std::unexpected(location.error());
  const bool is_original = record && (record->location == *location || !rule_enabled(Rule::kLastWriterLocation));
  return is_original ? record->run_id : 0;
}

Result<void> LastWriterFile::write(uint64_t run_id, std::string_view writer) {
  current_ = false;
  if (auto made = directory_.make(); !made) return made;
  PosixFiles& files = directory_.files();
  Result<OwnedFd> directory = directory_.open();
  if (!directory) return std::unexpected(directory.error());
  const std::string temp = temp_name();
  const std::string file_path = directory_.path() + "/" + kLastWriterFileName;
  OwnedFd fd(files, retry_interrupted([&] {
               return files.openat(directory->get(), temp.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                   kLastWriterFileMode);
             }));
  if (!fd) return std::unexpected(error_from_errno(-fd.get(), file_path));
  const auto discard = [&](int negated_errno) -> Result<void> {
    (void)files.unlinkat(directory->get(), temp.c_str(), 0);
    return std::unexpected(error_from_errno(-negated_errno, file_path));
  };
  // The rename below keeps the inode and birth time, so read() computes the same location.
  const Result<uint64_t> location = location_of(files, *directory, fd);
  if (!location) return discard(-EIO);
  const std::string text = encode_last_writer({run_id, *location, Clock::system().wall_ns(), std::string(writer)});
  const WriteProgress wrote = write_fully(files, fd.get(), text);
  if (wrote.error != 0) return discard(wrote.error);
  RAGFS_PAUSE_POINT("last_writer.before_sync");
  if (const int synced = retry_interrupted([&] { return files.fsync(fd.get()); }); synced < 0) return discard(synced);
  if (const int closed = fd.close(); closed < 0) return discard(closed);
  RAGFS_PAUSE_POINT("last_writer.before_rename");
  const int renamed = retry_interrupted(
      [&] { return files.renameat2(directory->get(), temp.c_str(), directory->get(), kLastWriterFileName, 0); });
  if (renamed < 0) return discard(renamed);
  const int synced = retry_interrupted([&] { return files.fsync(directory->get()); });
  if (synced < 0) return std::unexpected(error_from_errno(-synced, file_path));
  RAGFS_PAUSE_POINT("last_writer.written");
  current_ = true;
  return {};
}

}  // namespace ragfs
