#include "ragfs/fuse/file_contents.h"

#include <algorithm>

namespace ragfs::fuse {

Result<Bytes> FileContents::read(PathView path, uint64_t offset, uint64_t max_bytes) const {
  if (offset >= size() || max_bytes == 0) return Bytes();
  const uint64_t bytes = std::min(max_bytes, size() - offset);
  if (!staged_ || offset + bytes <= staged_from_) return stored_.read(path, offset, bytes);
  if (offset >= staged_from_) return staged_->read(offset - staged_from_, bytes);
  Result<Bytes> head = stored_.read(path, offset, staged_from_ - offset);
  if (!head) return head;
  Result<Bytes> tail = staged_->read(0, bytes - head->size());
  if (!tail) return tail;
  return Bytes::from_string(head->str().append(tail->view()));
}

Result<void> FileContents::append(PathView path, std::string_view data) {
  if (!staged_) {
    auto created = staging_.create(path.name());
    if (!created) return std::unexpected(std::move(created.error()));
    staged_from_ = size_ = size();
    staged_ = *std::move(created);
  }
  return write_staged(size_, data);
}

Result<void> FileContents::write(PathView path, uint64_t offset, std::string_view data) {
  if (Result<void> copied = is_all_staged() ? Result<void>() : resize(path, size()); !copied) return copied;
  return write_staged(offset, data);
}

Result<void> FileContents::write_staged(uint64_t offset, std::string_view data) {
  Result<void> written = staged_->write(offset - staged_from_, data);
  if (written) {
    size_ = std::max(size_, offset + data.size());
  } else {
    (void)staged_->resize(size_ - staged_from_);  // a later hole must read as zeros
  }
  return written;
}

Result<void> FileContents::resize(PathView path, uint64_t new_size) {
  constexpr uint64_t kCopyBytes = 16 << 20;
  if (is_all_staged()) {
    Result<void> resized = staged_->resize(new_size);
    if (resized) size_ = new_size;
    return resized;
  }
  auto copy = staging_.create(path.name());
  if (!copy) return std::unexpected(std::move(copy.error()));
  for (uint64_t offset = 0; offset < std::min(new_size, size()); offset += kCopyBytes) {
    const Result<Bytes> part = read(path, offset, std::min(kCopyBytes, new_size - offset));
    if (!part) return std::unexpected(part.error());
    if (Result<void> written = (*copy)->write(offset, part->view()); !written) return written;
  }
  if (Result<void> extended = new_size > size() ? (*copy)->resize(new_size) : Result<void>(); !extended)
    return extended;
  stored_.unpin();
  staged_ = *std::move(copy);
  staged_from_ = 0;
  size_ = new_size;
  return {};
}

void FileContents::discard() {
  staged_.reset();
  stored_.unpin();
}

}  // namespace ragfs::fuse
