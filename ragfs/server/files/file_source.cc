#include "ragfs/server/files/file_source.h"

#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::server {

LargeChunkPermit try_acquire_large_chunk(Services& services) {
  LargeChunkPermit permit(&services.large_chunks);
  if (++services.large_chunks > FileSource::kMaxLargeChunks) permit.reset();
  return permit;
}

bool has_costly_reads(Services& services, PathView path) {
  const Result<Mount> mount = services.instance.table().mount_of(path);
  return mount &&
         (mount->file_system->traits().costs.at_least(CallCost::local_query) || services.instance.is_remote(path));
}

FileSource::FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> length)
    : services_(services),
      context_(std::move(context)),
      timeout_ms_(services.live.request_timeout_ms),
      path_(std::move(path)),
      offset_(offset),
      remaining_bytes_(length),
      reader_(services.fs(), path_, offset, length.value_or(FileReader::kToEnd)),
      reads_whole_(services.instance.reads_whole(path_) || services.instance.is_control(path_)),
      is_remote_(services.instance.is_remote(path_)) {
  context_.queues.may_dequeue = false;  // a dequeued message would be lost if the transfer failed
}

void FileSource::pin(TaggedFile file) {
  if (!file.content) return reader_.expect(std::move(file.meta));
  unsent_.push_back(file.content->slice(offset_, remaining_bytes_.value_or(SIZE_MAX)));
  remaining_bytes_ = 0;
}

void FileSource::start_with(FileContent chunk, LargeChunkPermit permit) {
  RAGFS_DCHECK(remaining_bytes_ >= chunk.size_bytes());
  permit_ = std::move(permit);
  reader_.skip(chunk.size_bytes());
  add_chunk(std::move(chunk));
}

uint64_t FileSource::chunk_bytes() {
  if (reads_whole_) return FileReader::kToEnd;
  if (is_remote_ && !permit_ && remaining_bytes_.value_or(UINT64_MAX) > kPartBytes) {
    permit_ = try_acquire_large_chunk(services_);
  }
  return permit_ ? kLargeChunkBytes : kPartBytes;
}

void FileSource::add_chunk(FileContent chunk) {
  RAGFS_DCHECK(unsent_.empty());
  if (remaining_bytes_) *remaining_bytes_ -= chunk.size_bytes();
  unsent_.assign(chunk.more.begin(), chunk.more.end());
  unsent_.push_front(std::move(chunk.data));
  if (!is_remote_ || permit_ || reads_whole_) return;
  // A piece may share the buffer of a much larger backend request, which a slow client must not keep alive.
  for (Bytes& piece : unsent_) piece = Bytes::copy(piece.view());
}

Result<Bytes> FileSource::next() {
  if (unsent_.empty()) {
    if (remaining_bytes_ == 0U) return Bytes();
    context_.deadline = Deadline::in_ms(timeout_ms_);
    RAGFS_ASSIGN_OR_RETURN(FileContent chunk, reader_.next_split(context_, chunk_bytes()));
    if (remaining_bytes_ && chunk.data.empty()) {
      return fail(ErrorCode::io, path_.text() + ": the file is shorter than expected");
    }
    add_chunk(std::move(chunk));
  }
  Bytes part = unsent_.front().slice(0, kPartBytes);
  unsent_.front().remove_prefix(part.size());
  if (unsent_.front().empty()) unsent_.pop_front();
  return part;
}

}  // namespace ragfs::server
