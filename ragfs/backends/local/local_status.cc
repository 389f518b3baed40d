#include "ragfs/backends/local/local_status.h"

#include <array>
#include <cstring>

#include "ragfs/base/hash.h"

namespace ragfs {

FileInfo info_of(std::string_view name, const struct stat& status) {
  FileInfo info{.name = std::string(name),
                .size = static_cast<uint64_t>(status.st_size),
                .mode = status.st_mode & kPermissionBits,
                .mtime_ns = to_ns(status.st_mtim),
                .kind = FileKind::other,
                .flags = {.aliased = !S_ISDIR(status.st_mode) && status.st_nlink > 1}};
  if (S_ISREG(status.st_mode)) {
    info.kind = FileKind::file;
    info.version_hash = hash64(version_of(status));
  }
  if (S_ISDIR(status.st_mode)) info.kind = FileKind::directory;
  return info;
}

std::string version_of(const struct stat& status) {
  // Every change updates the ctime. The hash of the other fields distinguishes changes within one clock tick. The
  // version has 15 bytes, so std::string stores it inline and a cache miss needs no allocation for it.
  const int64_t ctime_ns = to_ns(status.st_ctim);
  const std::array<int64_t, 3> fields = {static_cast<int64_t>(status.st_ino), status.st_size, to_ns(status.st_mtim)};
  const uint64_t hash = hash64({reinterpret_cast<const char*>(fields.data()), sizeof fields});
  constexpr size_t kHashBytes = 7;
  std::array<char, sizeof ctime_ns + kHashBytes> version;
  std::memcpy(version.data(), &ctime_ns, sizeof ctime_ns);
  std::memcpy(version.data() + sizeof ctime_ns, &hash, kHashBytes);
  return std::string(version.data(), version.size());
}

FileMeta meta_of(const struct stat& status) {
  return {.size = static_cast<uint64_t>(status.st_size),
          .mode = status.st_mode & kPermissionBits,
          .mtime_ns = to_ns(status.st_mtim),
          .version = version_of(status)};
}

FileContent result_of_read(Bytes data, const struct stat& status, bool via_symlink) {
  return {.data = std::move(data), .meta = meta_of(status), .flags = {.aliased = via_symlink || status.st_nlink > 1}};
}

WriteResult result_of_write(uint64_t bytes, const struct stat& status, bool via_symlink) {
  WriteResult written{
      .bytes = bytes, .meta = meta_of(status), .flags = {.aliased = via_symlink || status.st_nlink > 1}};
  // After a concurrent append, the metadata does not describe the caller's data.
  if (written.meta.size != bytes) written.meta.is_exact = false;
  return written;
}

bool same_state(const struct stat& a, const struct stat& b) {
  return a.st_size == b.st_size && to_ns(a.st_mtim) == to_ns(b.st_mtim) && to_ns(a.st_ctim) == to_ns(b.st_ctim);
}

bool may_be_lock_file(const struct stat& status) {
  constexpr off_t kMaxTokenBytes = 256 * 1024;  // a lock file can have a token for each of 1,024 holders
  return S_ISREG(status.st_mode) && status.st_size <= kMaxTokenBytes;
}

}  // namespace ragfs
