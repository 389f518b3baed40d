#include "ragfs/fuse/file_contents.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/check.h"
#include "ragfs/base/log_value.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::fuse {
namespace {

std::string remedy_for(const Destination& destination, uint64_t staged_from) {
  if (!destination.appended_from && staged_from == 0) return "copy the kept file to the path, then remove it";
  const uint64_t saved_bytes = destination.appended_from.value_or(staged_from) - staged_from;
  return fmt::format("append the kept file from offset {} on, except what the path already has, then remove it",
                     saved_bytes);
}

}  // namespace

DataSource FileContents::source(PathView path, uint64_t size) const {
  return {size, [this, path](uint64_t offset, uint64_t bytes) { return read(path, offset, bytes); }};
}

Result<Bytes> FileContents::read(PathView path, uint64_t offset, uint64_t max_bytes) const {
  if (offset >= size() || max_bytes == 0) return Bytes();
  const uint64_t bytes = std::min(max_bytes, size() - offset);
  if (!staged_ || offset + bytes <= staged_from_) return stored_.read(path, offset, bytes);
  if (offset >= staged_from_) return staged_->read(offset - staged_from_, bytes);
  RAGFS_ASSIGN_OR_RETURN(Bytes head, stored_.read(path, offset, staged_from_ - offset));
  RAGFS_ASSIGN_OR_RETURN(Bytes tail, staged_->read(0, bytes - head.size()));
  return Bytes::from_string(head.str().append(tail.view()));
}

Result<void> FileContents::append(PathView path, std::string_view data) {
  if (!staged_) {
    RAGFS_ASSIGN_OR_RETURN(auto created, staging_.create(path.name()));
    RAGFS_RETURN_IF_ERROR(switch_to(std::move(created), size(), size()));
  }
  return write_staged(size_, data);
}

Result<void> FileContents::write(PathView path, uint64_t offset, std::string_view data) {
  RAGFS_RETURN_IF_ERROR(is_all_staged() ? Result<void>() : resize(path, size()));
  return write_staged(offset, data);
}

Result<void> FileContents::write_staged(uint64_t offset, std::string_view data) {
  RAGFS_DCHECK(staged_ && offset >= staged_from_);
  Result<void> written = staged_->write(offset - staged_from_, data);
  if (written) {
    size_ = std::max(size_, offset + data.size());
  } else {
    // Cut off the bytes that the failed write has added. If the file is extended later, that range must read as zeros.
    (void)staged_->resize(size_ - staged_from_);
  }
  return written;
}

Result<void> FileContents::resize(PathView path, uint64_t new_size) {
  constexpr uint64_t kCopyBytes = 16 << 20;
  // If the staged file holds the data of a failed upload (it is "kept"), do not truncate it to zero bytes; switch to a
  // new staged file instead. The user may be restoring the data with `cp KEPT PATH`, which truncates PATH before it
  // reads the kept file.
  const bool would_empty_kept_file = is_kept() && new_size == 0 && size_ > 0;
  if (is_all_staged() && !would_empty_kept_file) {
    Result<void> resized = staged_->resize(new_size);
    if (resized) size_ = new_size;
    return resized;
  }
  RAGFS_ASSIGN_OR_RETURN(auto copy, staging_.create(path.name()));
  for (uint64_t offset = 0; offset < std::min(new_size, size()); offset += kCopyBytes) {
    RAGFS_ASSIGN_OR_RETURN(const Bytes part, read(path, offset, std::min(kCopyBytes, new_size - offset)));
    RAGFS_RETURN_IF_ERROR(copy->write(offset, part.view()));
  }
  RAGFS_RETURN_IF_ERROR(new_size > size() ? copy->resize(new_size) : Result<void>());
  Result<void> switched = switch_to(std::move(copy), 0, new_size);
  if (switched) stored_.unpin();
  return switched;
}

// Replaces the staged file with `file`. The old staged file is removed only after the new one has its note, the small
// file that marks it as holding unsaved changes. If the process is killed at any moment, the next mount therefore finds
// the changes in at least one of the two staged files.
Result<void> FileContents::switch_to(std::unique_ptr<StagedFile> file, uint64_t staged_from, uint64_t size) {
  if (destination_) {
    RAGFS_RETURN_IF_ERROR(write_note(*file, destination_->path, remedy_for(*destination_, staged_from)));
  }
  if (is_kept()) (void)file->keep();  // an error is ignored, because the next failed upload calls keep() again
  if (staged_) staged_->mark_saved();
  staged_ = std::move(file);
  staged_from_ = staged_from;
  size_ = size;
  return {};
}

Result<void> FileContents::write_note(StagedFile& file, PathView path, std::string_view hint) const {
  std::string note = fmt::format("path={} mount={} hint={}", log_value(path.text()), log_value(staging_.mount_point()),
                                 log_value(hint));
  for (size_t at = note.find('\n'); at != std::string::npos; at = note.find('\n', at)) note.replace(at, 1, "\\n");
  return file.mark_changed(note);
}

Result<void> FileContents::mark_unsaved(Destination destination) {
  if (destination == destination_) return {};
  if (staged_) {
    RAGFS_RETURN_IF_ERROR(write_note(*staged_, destination.path, remedy_for(destination, staged_from_)));
  }
  destination_ = std::move(destination);
  return {};
}

void FileContents::mark_saved() {
  destination_.reset();
  if (staged_) staged_->mark_saved();
}

std::string FileContents::remedy() const {
  RAGFS_DCHECK(destination_.has_value());
  return remedy_for(*destination_, staged_from_);
}

Result<std::string> FileContents::keep_copy(PathView path, std::string_view data, std::string_view hint) const {
  RAGFS_ASSIGN_OR_RETURN(const auto copy, staging_.create(path.name()));
  RAGFS_RETURN_IF_ERROR(copy->write(0, data));
  RAGFS_RETURN_IF_ERROR(write_note(*copy, path, hint));
  return copy->keep();
}

void FileContents::discard() {
  staged_.reset();
  stored_.unpin();
}

}  // namespace ragfs::fuse
