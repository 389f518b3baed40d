#include "ragfs/mirror/changing_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

constexpr uint64_t kMaxSingleReadBytes = 32 << 20;
constexpr uint64_t kPrefixChunkBytes = 1 << 20;

// Reads the first `size_bytes` of a file in two passes: hash_chunks() hashes each chunk, and read() fails if a chunk no
// longer has its hash. If no chunk has changed, the data is what the file contained between the two passes.
class StablePrefix {
 public:
  StablePrefix(const Context& ctx, FileSystem& files, PathView path, uint64_t size_bytes)
      : ctx_(ctx), files_(files), path_(path), size_bytes_(size_bytes) {}

  Result<void> hash_chunks() {
    for (uint64_t start = 0; start < size_bytes_; start += kPrefixChunkBytes) {
      RAGFS_ASSIGN_OR_RETURN(const Bytes chunk, read_chunk(start));
      hashes_.push_back(hash64(chunk.view()));
    }
    return {};
  }

  Result<Bytes> read(uint64_t offset, uint64_t size) const {
    const uint64_t first = offset - offset % kPrefixChunkBytes;
    std::string data;
    for (uint64_t start = first; start < std::min(offset + size, size_bytes_); start += kPrefixChunkBytes) {
      RAGFS_ASSIGN_OR_RETURN(const Bytes chunk, read_chunk(start));
      if (hash64(chunk.view()) != hashes_[start / kPrefixChunkBytes]) return changed();
      data += chunk.view();
    }
    return Bytes::copy(std::string_view(data).substr(offset - first, size));
  }

 private:
  Result<Bytes> read_chunk(uint64_t start) const {
    if (ctx_.should_stop()) return fail_at(ErrorCode::timeout, path_);
    const uint64_t size = std::min(kPrefixChunkBytes, size_bytes_ - start);
    RAGFS_ASSIGN_OR_RETURN(Bytes chunk, files_.read(ctx_, path_, start, size));
    if (chunk.size() != size) return changed();
    return chunk;
  }

  std::unexpected<Error> changed() const {
    return fail(ErrorCode::io, fmt::format("{}: was rewritten while it was copied; trying again", path_.text()));
  }

  const Context& ctx_;
  FileSystem& files_;
  const Path path_;
  const uint64_t size_bytes_;
  std::vector<uint64_t> hashes_;
};

}  // namespace

Result<DataSource> open_changing_file(const Context& ctx, FileSystem& files, PathView path, uint64_t size_bytes) {
  // Prefer to read the whole file in one request, because that succeeds even if the file is constantly being replaced.
  if (size_bytes <= kMaxSingleReadBytes || files.traits().costs.reads_whole) {
    const Result<FileContent> whole = files.read_file(ctx, path);
    if (whole) {
      const Bytes& data = whole->data;
      return DataSource{data.size(), [data](uint64_t offset, uint64_t size) { return data.slice(offset, size); }};
    }
    if (files.traits().costs.reads_whole) return std::unexpected(whole.error());
  }
  const auto prefix = std::make_shared<StablePrefix>(ctx, files, path, size_bytes);
  RAGFS_RETURN_IF_ERROR(prefix->hash_chunks());
  return DataSource{size_bytes, [prefix](uint64_t offset, uint64_t size) { return prefix->read(offset, size); }};
}

}  // namespace ragfs
