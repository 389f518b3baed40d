#include "python/snapshot_objects.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <sys/mman.h>
#define ZLIB_CONST
#include <zlib.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <functional>
#include <memory>
#include <new>
#include <span>
#include <utility>

#include "ragfs/backends/local/dir_reader.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/encoding.h"
#include "ragfs/base/file_io.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::python {
namespace {

constexpr size_t kOidDigits = 40;
constexpr size_t kShardDigits = 2;
constexpr size_t kChunkBytes = size_t{32} << 10;
constexpr size_t kBlockBytes = 512;           // the least that a disk writes or loses
constexpr uint64_t kMaxDeflateRatio = 1'032;  // of the format

// Inflates one object in chunks and hashes it, so that a large object need not be in memory twice.
class Inflater {
 public:
  using Sink = std::function<void(std::string_view)>;
  enum class Checksum : uint8_t { verified, ignored };

  // zlib's checksum adds nothing to the hash. It matters only for whether other programs can read the file.
  Inflater(Checksum checksum, Sink sink) : sink_(std::move(sink)) {
    const DeferFork defer_fork;  // OpenSSL takes global locks
    static const EVP_MD* const sha1 = EVP_MD_fetch(nullptr, "SHA1", nullptr);
    hash_.reset(EVP_MD_CTX_new());
    if (!hash_ || EVP_DigestInit_ex(hash_.get(), sha1, nullptr) != 1 || inflateInit(&stream_) != Z_OK) {
      throw std::bad_alloc();  // A failure here must not make a sound object look damaged.
    }
    inflateValidate(&stream_, checksum == Checksum::verified ? 1 : 0);
  }
  ~Inflater() { inflateEnd(&stream_); }
  Inflater(const Inflater&) = delete;
  Inflater& operator=(const Inflater&) = delete;

  // Takes the next stored bytes, of which there are at most kChunkBytes.
  void add(std::string_view stored) {
    stream_.next_in = reinterpret_cast<const Bytef*>(stored.data());
    stream_.avail_in = static_cast<uInt>(stored.size());
    for (bool has_more = true; has_more && wants_more(); has_more = stream_.avail_out == 0) {
      std::array<char, kChunkBytes> buffer;
      stream_.next_out = reinterpret_cast<Bytef*>(buffer.data());
      stream_.avail_out = kChunkBytes;
      status_ = inflate(&stream_, Z_NO_FLUSH);
      if (status_ == Z_MEM_ERROR) throw std::bad_alloc();
      const std::string_view inflated(buffer.data(), kChunkBytes - stream_.avail_out);
      EVP_DigestUpdate(hash_.get(), inflated.data(), inflated.size());
      if (!inflated.empty()) sink_(inflated);
    }
  }

  bool wants_more() const { return status_ == Z_OK || status_ == Z_BUF_ERROR; }
  bool is_complete() const { return status_ == Z_STREAM_END; }

  // Call this once, after the last add().
  bool is_object(std::string_view name) {
    std::array<unsigned char, kOidDigits / 2> digest{};
    EVP_DigestFinal_ex(hash_.get(), digest.data(), nullptr);
    return is_complete() && object_name(to_hex(std::span<const unsigned char>(digest))) == name;
  }

 private:
  const Sink sink_;
  std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> hash_{nullptr, EVP_MD_CTX_free};
  z_stream stream_ = {};
  int status_ = Z_OK;
};

// Page faults would otherwise take longer than inflating and hashing a large object.
void reserve_with_huge_pages(std::string& buffer, size_t size_bytes) {
  constexpr size_t kHugePageBytes = size_t{2} << 20;
  buffer.reserve(size_bytes);
  void* start = buffer.data();
  if (size_bytes > 16 * kHugePageBytes && std::align(kHugePageBytes, 1, start, size_bytes) != nullptr) {
    (void)::madvise(start, size_bytes - size_bytes % kHugePageBytes, MADV_HUGEPAGE);
  }
}

// Collects an object in one allocation. The size in a damaged header can be wrong, so `stored_bytes` limits it.
Inflater::Sink collect_in(GitObject& object, uint64_t stored_bytes) {
  return [&inflated = object.inflated, stored_bytes](std::string_view part) {
    if (inflated.empty()) {
      uint64_t size_bytes = 0;
      const std::string_view digits = part.substr(part.find(' ') + 1);
      std::from_chars(digits.data(), digits.data() + digits.size(), size_bytes);
      reserve_with_huge_pages(inflated, part.find('\0') + 1 + std::min(size_bytes, stored_bytes * kMaxDeflateRatio));
    }
    inflated += part;
  };
}

// The result is not open if the file is missing.
Result<OwnedFd> open_if_present(int dir_fd, const std::string& name, int flags = 0) {
  PosixFiles& files = PosixFiles::system();
  OwnedFd fd(files, retry_interrupted([&] { return files.openat(dir_fd, name.c_str(), O_CLOEXEC | flags, 0); }));
  if (!fd && fd.get() != -ENOENT) return std::unexpected(error_from_errno(-fd.get(), name));
  return fd;
}

Result<std::string_view> read_into(std::span<char> buffer, int fd, const std::string& name, off_t offset) {
  const ssize_t count = pread_fully(PosixFiles::system(), fd, buffer.data(), buffer.size(), offset);
  if (count < 0) return std::unexpected(error_from_errno(static_cast<int>(-count), name));
  return std::string_view(buffer.data(), static_cast<size_t>(count));
}

Result<void> inflate_file(int fd, const std::string& name, Inflater& inflater) {
  std::array<char, kChunkBytes> buffer;
  for (off_t offset = 0; inflater.wants_more(); offset += kChunkBytes) {
    RAGFS_ASSIGN_OR_RETURN(const std::string_view stored, read_into(buffer, fd, name, offset));
    if (stored.empty()) break;
    inflater.add(stored);
  }
  return {};
}

// Whether the first block of a file is empty, has only zeros, or begins as a Git object does.
bool may_begin_object(std::string_view block) {
  if (block.find_first_not_of('\0') == std::string_view::npos) return true;
  std::string start;
  Inflater inflater(Inflater::Checksum::ignored, [&](std::string_view part) { start += part; });
  inflater.add(block);
  if (start.empty()) return inflater.wants_more();
  const auto matches = [&](std::string_view kind) { return kind.starts_with(start.substr(0, 4)); };
  return matches("blob") || matches("tree") || matches("commit");
}

// Returns the paths of the entries of `directory` whose names have `digits` bytes, and which changed since that time.
Result<std::vector<std::string>> entries_since(int repository_fd, const std::string& directory, size_t digits,
                                               int64_t since_ns) {
  std::vector<std::string> paths;
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd fd, open_if_present(repository_fd, directory, O_DIRECTORY));
  if (!fd) return paths;
  DirReader reader(PosixFiles::system(), fd.get());
  while (const char* name = reader.next()) {
    if (std::string_view(name).size() != digits) continue;
    struct stat status = {};
    const int result = PosixFiles::system().fstatat(fd.get(), name, &status, 0);
    if (result == -ENOENT) continue;  // The garbage collection has removed it.
    if (result < 0) return std::unexpected(error_from_errno(-result, directory + "/" + name));
    if (to_ns(status.st_ctim) >= since_ns) paths.push_back(directory + "/" + name);
  }
  if (reader.error() != 0) return std::unexpected(error_from_errno(-reader.error(), directory));
  return paths;
}

}  // namespace

std::optional<std::string> object_name(std::string_view oid) {
  if (oid.size() != kOidDigits || oid.find_first_not_of("0123456789abcdef") != std::string_view::npos) return {};
  return fmt::format("objects/{}/{}", oid.substr(0, kShardDigits), oid.substr(kShardDigits));
}

std::optional<GitObject> parse_object(std::string_view stored, std::string_view name) {
  GitObject object;
  Inflater inflater(Inflater::Checksum::ignored, collect_in(object, stored.size()));
  for (size_t offset = 0; offset < stored.size(); offset += kChunkBytes) {
    inflater.add(stored.substr(offset, kChunkBytes));
  }
  if (!inflater.is_object(name)) return std::nullopt;
  return object;
}

Result<std::optional<GitObject>> read_object(int repository_fd, const std::string& name) {
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd fd, open_if_present(repository_fd, name));
  if (!fd) return std::nullopt;
  struct stat status = {};
  if (const int result = PosixFiles::system().fstat(fd.get(), &status); result < 0) {
    return std::unexpected(error_from_errno(-result, name));
  }
  GitObject object;
  Inflater inflater(Inflater::Checksum::ignored, collect_in(object, static_cast<uint64_t>(status.st_size)));
  RAGFS_RETURN_IF_ERROR(inflate_file(fd.get(), name, inflater));
  if (!inflater.is_object(name)) return std::nullopt;
  return object;
}

Result<ObjectCondition> condition_of(int repository_fd, const std::string& name) {
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd fd, open_if_present(repository_fd, name));
  if (!fd) return ObjectCondition::sound;
  Inflater inflater(Inflater::Checksum::verified, [](std::string_view) {});
  RAGFS_RETURN_IF_ERROR(inflate_file(fd.get(), name, inflater));
  if (inflater.is_complete()) return inflater.is_object(name) ? ObjectCondition::sound : ObjectCondition::unknown;
  std::array<char, kBlockBytes> buffer;
  RAGFS_ASSIGN_OR_RETURN(const std::string_view block, read_into(buffer, fd.get(), name, 0));
  return may_begin_object(block) ? ObjectCondition::damaged : ObjectCondition::unknown;
}

Result<std::vector<std::string>> objects_since(int repository_fd, int64_t since_ns) {
  std::vector<std::string> names;
  RAGFS_ASSIGN_OR_RETURN(const auto shards, entries_since(repository_fd, "objects", kShardDigits, since_ns));
  for (const std::string& shard : shards) {
    RAGFS_ASSIGN_OR_RETURN(const auto found, entries_since(repository_fd, shard, kOidDigits - kShardDigits, since_ns));
    names.insert(names.end(), found.begin(), found.end());
  }
  return names;
}

}  // namespace ragfs::python
