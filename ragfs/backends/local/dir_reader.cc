#include "ragfs/backends/local/dir_reader.h"

#include <cstddef>
#include <cstring>

#include "ragfs/base/file_io.h"

namespace ragfs {
namespace {

constexpr size_t kBufferBytes = size_t{32} << 10;

// The record format of getdents64(2). The kernel's user-space headers do not declare it.
struct LinuxDirent64 {
  uint64_t inode;
  int64_t offset;
  uint16_t record_bytes;
  uint8_t type;
  char name[1];
};
constexpr size_t kNameOffset = offsetof(LinuxDirent64, name);

}  // namespace

DirReader::DirReader(PosixFiles& files, int dir_fd)
    : files_(files), dir_fd_(dir_fd), buffer_(std::make_unique_for_overwrite<char[]>(kBufferBytes)) {}

const char* DirReader::next() {
  while (true) {
    if (position_ == filled_) {
      const ssize_t bytes_read =
          retry_interrupted([&] { return files_.getdents64(dir_fd_, buffer_.get(), kBufferBytes); });
      if (bytes_read <= 0) {
        error_ = static_cast<int>(bytes_read);
        return nullptr;
      }
      filled_ = static_cast<size_t>(bytes_read);
      position_ = 0;
    }
    const char* const record = buffer_.get() + position_;
    uint16_t record_bytes = 0;
    std::memcpy(&record_bytes, record + offsetof(LinuxDirent64, record_bytes), sizeof(record_bytes));
    position_ += record_bytes;
    type_ = static_cast<unsigned char>(record[offsetof(LinuxDirent64, type)]);
    const char* const name = record + kNameOffset;
    if (std::strcmp(name, ".") != 0 && std::strcmp(name, "..") != 0) return name;
  }
}

}  // namespace ragfs
