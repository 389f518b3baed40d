#include "ragfs/base/file_io.h"

#include <algorithm>

namespace ragfs {
namespace {

// Below Linux's limit for one transfer (2,147,479,552 bytes), and a power of two so that later chunks stay aligned.
constexpr size_t kMaxTransferBytes = 1UL << 30;

template <typename Call>
WriteProgress write_loop(std::string_view data, Call call) {
  WriteProgress progress;
  while (progress.written < data.size()) {
    const size_t size = std::min(data.size() - progress.written, kMaxTransferBytes);
    const ssize_t result = call(data.data() + progress.written, size, progress.written);
    if (result == -EINTR) continue;
    if (result < 0) return {.error = static_cast<int>(result), .written = progress.written};
    // A write that makes no progress and reports no error counts as EIO, because retrying could loop forever.
    if (result == 0) return {.error = -EIO, .written = progress.written};
    progress.written += static_cast<size_t>(result);
  }
  return progress;
}

}  // namespace

ssize_t pread_fully(PosixFiles& files, int fd, char* buffer, size_t size_bytes, off_t offset) {
  size_t done = 0;
  while (done < size_bytes) {
    const size_t size = std::min(size_bytes - done, kMaxTransferBytes);
    const ssize_t result = files.pread(fd, buffer + done, size, offset + static_cast<off_t>(done));
    if (result == -EINTR) continue;
    if (result < 0) return result;
    if (result == 0) break;
    done += static_cast<size_t>(result);
  }
  return static_cast<ssize_t>(done);
}

WriteProgress write_fully(PosixFiles& files, int fd, std::string_view data) {
  return write_loop(data,
                    [&](const char* chunk, size_t size, size_t /*done*/) { return files.write(fd, chunk, size); });
}

WriteProgress pwrite_fully(PosixFiles& files, int fd, std::string_view data, off_t offset) {
  return write_loop(data, [&](const char* chunk, size_t size, size_t done) {
    return files.pwrite(fd, chunk, size, offset + static_cast<off_t>(done));
  });
}

}  // namespace ragfs
