#include "ragfs/server/file_source.h"

#include <algorithm>

namespace ragfs::server {

FileSource::FileSource(Services& services, Context context, Path path, uint64_t offset, std::optional<uint64_t> left)
    : fs_(services.fs()),
      context_(std::move(context)),
      timeout_ms_(services.config.request_timeout_ms),
      path_(std::move(path)),
      offset_(offset),
      left_(left),
      reads_whole_(services.instance.reads_whole(path_) || services.instance.is_control(path_)) {
  context_.allow_destructive_reads = false;  // the file is read more than once
}

void FileSource::pin(TaggedFile file) {
  first_ = std::move(file.etag);
  whole_ = std::move(file.content);
  pinned_content_ = whole_.has_value();
}

Result<void> FileSource::check_unchanged() {
  if (pinned_content_) return {};
  auto state = version_etag(fs_, context_, path_);
  if (!state) return std::unexpected(state.error());
  if (!first_) first_ = *state;
  if (*state != *first_) return fail(ErrorCode::io, path_.text() + ": changed while it was sent");
  return {};
}

Result<Bytes> FileSource::read(uint64_t size) {
  if (!reads_whole_ && !whole_) return fs_.read(context_, path_, offset_, size);
  if (!whole_) {
    auto whole = fs_.read(context_, path_, 0, 0);
    if (!whole) return whole;
    whole_ = *std::move(whole);
  }
  return whole_->slice(offset_, size);
}

Result<Bytes> FileSource::next() {
  if (left_ == 0) return Bytes();
  context_.deadline = Deadline::in_ms(timeout_ms_);
  if (!first_) {
    if (auto noted = check_unchanged(); !noted) return std::unexpected(noted.error());
  }
  const uint64_t wanted = std::min(kPartBytes, left_.value_or(kPartBytes));
  auto part = read(wanted);
  if (!part) return part;
  if (auto unchanged = check_unchanged(); !unchanged) return std::unexpected(unchanged.error());
  if (part->empty() && left_.value_or(0) > 0) return fail(ErrorCode::io, path_.text() + ": ended early");
  offset_ += part->size();
  if (left_) *left_ -= std::min<uint64_t>(*left_, part->size());
  return part;
}

}  // namespace ragfs::server
