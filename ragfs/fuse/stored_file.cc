#include "ragfs/fuse/stored_file.h"

#include "ragfs/base/hash.h"
#include "ragfs/fuse/errors.h"

namespace ragfs::fuse {
namespace {

bool is_read_whole(const Tree& tree, PathView path, uint64_t size) {
  return size <= kMaxPinnedBytes || tree.traits(path).reads_whole;
}

bool was_replaced(const Result<FileContent>& read) {
  return is_missing(read) || failed_with(read, ErrorCode::is_a_directory) || failed_with(read, ErrorCode::stale_handle);
}

}  // namespace

FileInfo file_info_of(const FileMeta& meta) {
  return {.size = meta.size,
          .mode = meta.mode,
          .mtime_ns = meta.mtime_ns,
          .version_hash = meta.version.empty() ? 0 : hash64(meta.version)};
}

bool is_same_version(const FileInfo& a, const FileInfo& b) {
  if (a.kind != b.kind) return false;
  if (a.version_hash != 0 && b.version_hash != 0) return a.version_hash == b.version_hash;
  return a.size == b.size && a.mtime_ns == b.mtime_ns && a.mode == b.mode;
}

Result<FileContent> read_for_open(Tree& tree, PathView path, uint64_t size) {
  if (!is_read_whole(tree, path, size)) {
    Result<FileContent> start = tree.fs().read_range(call_context(), path, {.size = 1});
    if (!start || start->meta.size > kMaxPinnedBytes) return start;
  }
  return tree.fs().read_file(call_context(size), path);
}

bool StoredFile::accept(const FileContent& content) {
  if (!is_same_version(info_, file_info_of(content.meta)) || content.meta.size != info_.size) return false;
  version_ = content.meta.version;
  is_gone_ = false;
  if (content.data.size() == info_.size) {
    pinned_ = content.data;
    content_hash_ = hash64(content.data.view());
  }
  return true;
}

Result<void> StoredFile::open(PathView path) {
  if (pinned_) return {};
  if (!is_read_whole(tree_, path, info_.size) && !version_.empty() && !is_gone_) return {};
  if (content_hash_) {
    pinned_ = tree_.try_read(path);
    if (pinned_ && hash64(pinned_->view()) == *content_hash_) return {};
    pinned_.reset();
  }
  const Result<FileContent> content = read_for_open(tree_, path, info_.size);
  if (content && accept(*content)) return {};
  if (content || was_replaced(content)) return fail_at(ErrorCode::stale_handle, path);
  return std::unexpected(content.error());
}

Result<Bytes> StoredFile::read(PathView path, uint64_t offset, uint64_t size) const {
  if (pinned_ && offset + size <= pinned_->size()) return pinned_->slice(offset, size);
  Result<FileContent> content = tree_.fs().read_range(call_context(size), path, {offset, size, version_});
  if (!content && !was_replaced(content)) return std::unexpected(std::move(content.error()));
  // The kernel would take a short read for the end of the file.
  if (content && is_same_version(info_, file_info_of(content->meta)) && content->data.size() == size) {
    return std::move(content->data);
  }
  is_gone_ = true;
  return fail_at(ErrorCode::stale_handle, path);
}

void StoredFile::adopt(const FileMeta& meta) {
  info_ = file_info_of(meta);
  version_ = meta.version;
}

bool StoredFile::on_written(PathView path, const FileMeta& meta, std::optional<uint64_t> content_hash) {
  adopt(meta);
  content_hash_ = content_hash;
  if (!meta.version.empty() || tree_.traits(path).process_local) return true;
  version_ = "unknown";  // an empty version would make the next write unconditional
  return follow(path, meta.mtime_ns);
}

bool StoredFile::can_follow(PathView path) {
  if (content_hash_) return true;
  const Result<FileInfo> now = tree_.stat(path);
  return now && is_same_version(info_, *now);
}

// Another host may have written in the meantime. The contents of a small file reveal that. A large file relies on its
// size and time. An object store gives a copy a new time, so only the size is left: enough for the descriptors that are
// open, but not for the guarantee.
bool StoredFile::follow(PathView path, int64_t mtime_ns) {
  const Result<FileContent> now = read_for_open(tree_, path, info_.size);
  if (!now || now->meta.size != info_.size) return false;
  const bool by_content = content_hash_ && now->data.size() == info_.size;
  const bool by_time = !by_content && !tree_.traits(path).object_store;
  if (by_content && hash64(now->data.view()) != *content_hash_) return false;
  if (by_time && now->meta.mtime_ns != mtime_ns) return false;
  adopt(now->meta);
  return by_content || by_time;
}

}  // namespace ragfs::fuse
