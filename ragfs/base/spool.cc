#include "ragfs/base/spool.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <vector>

#include "ragfs/base/result_macros.h"

namespace ragfs {

std::unexpected<Error> Spool::file_error(int error_number) const {
  const bool full = error_number == ENOSPC || error_number == EDQUOT;
  return fail(full ? ErrorCode::full : ErrorCode::io,
              fmt::format("temporary file in {}: {}; set TMPDIR to a writable directory with enough space", directory_,
                          std::strerror(error_number)),
              error_number);
}

Result<void> Spool::create_file() {
  const char* const chosen = std::getenv("TMPDIR");
  std::vector<std::string> directories = {"/var/tmp", "/tmp"};  // /tmp is often in memory
  if (chosen != nullptr && *chosen != '\0') directories = {chosen};
  int error_number = 0;
  for (const std::string& directory : directories) {
    directory_ = directory;
    std::string name = directory + "/ragfs-spool-XXXXXX";
    file_ = OwnedFd(PosixFiles::system(), ::mkostemp(name.data(), O_CLOEXEC));
    error_number = errno;
    if (!file_) continue;
    ::unlink(name.c_str());
    return {};
  }
  creation_failed_ = true;
  return file_error(error_number);
}

Result<void> Spool::write(std::string_view data) {
  if (data.empty()) return {};
  if (options_.reserve) {
    RAGFS_RETURN_IF_ERROR(options_.reserve(file_bytes_ + data.size()));
  }
  if (const int error = write_fully(PosixFiles::system(), file_.get(), data).error; error != 0) {
    return file_error(-error);
  }
  file_bytes_ += data.size();
  return {};
}

Result<void> Spool::append(std::string_view data) {
  const uint64_t bytes = memory_.size() + data.size();
  const bool outgrown = bytes > (creation_failed_ ? options_.fallback_bytes : options_.memory_bytes);
  if (outgrown && !file_) {
    if (Result<void> created = create_file(); !created && bytes > options_.fallback_bytes) return created;
  }
  if (!outgrown || !file_) {
    memory_ += data;
    return {};
  }
  const Result<void> flushed = flush();
  return flushed ? write(data) : flushed;
}

Result<void> Spool::flush() {
  if (!file_) return {};
  std::string pending;
  pending.swap(memory_);
  return write(pending);
}

Result<Bytes> Spool::read(uint64_t offset, uint64_t size) const {
  offset = std::min(offset, this->size());
  size = std::min(size, this->size() - offset);
  ByteBuffer buffer(size);
  const uint64_t from_file = offset < file_bytes_ ? std::min(size, file_bytes_ - offset) : 0;
  if (from_file > 0) {
    const ssize_t n =
        pread_fully(PosixFiles::system(), file_.get(), buffer.data(), from_file, static_cast<off_t>(offset));
    if (n != static_cast<ssize_t>(from_file)) return file_error(n < 0 ? static_cast<int>(-n) : EIO);
  }
  if (size > from_file) memory_.copy(buffer.data() + from_file, size - from_file, offset + from_file - file_bytes_);
  return std::move(buffer).take(size);
}

}  // namespace ragfs
