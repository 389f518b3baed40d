#include "ragfs/fuse/appender.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {

void Appender::reset() {
  saved_bytes_ = contents_.size();
  in_doubt_.reset();
}

Result<void> Appender::upload_part(PathView path) {
  RAGFS_ASSIGN_OR_RETURN(const Request request, next_request(path));
  return send(path, request);
}

Result<Appender::Request> Appender::next_request(PathView path) {
  if (in_doubt_) return *in_doubt_;
  RAGFS_ASSIGN_OR_RETURN(const Bytes data, contents_.read(path, saved_bytes_, kMaxAppendBytes));
  if (stored_.state() == StoredFile::State::absent) return Request{data, Method::create};
  if (stored_.state() != StoredFile::State::superseded) {
    RAGFS_ASSIGN_OR_RETURN(std::string version, stored_.version(path));
    return Request{data, Method::append, stored_.info(), std::move(version)};
  }
  // Others write this file too. With a condition, a busy one of them would win every time.
  const Result<FileInfo> found = tree_.stat_uncached(path);
  if (is_missing(found)) return Request{data, Method::create};
  RAGFS_RETURN_IF_ERROR(found);
  return Request{data, Method::append, *found};
}

Result<void> Appender::send(PathView path, const Request& request) {
  if (request.method == Method::give_up) {
    return fail(ErrorCode::stale_handle,
                fmt::format("{}: a failed append may have been applied, and another writer has changed the file since",
                            path.text()));
  }
  const bool creates = request.method == Method::create;
  const Context ctx = call_context(request.stored.size + request.data.size());
  const WriteOptions options = tree_.if_unchanged(path, request.expected_version);
  const std::string_view data = request.data.empty() ? "" : request.data.view();
  Result<WriteResult> written =
      tree_.fs().write(ctx, path, data, 0, creates ? WriteFlag::create_new : WriteFlag::append, options);
  if (written) {
    // The encryption layer asks for the version after an append, so it may belong to a later write.
    if (!creates && tree_.traits(path).costs.reads_whole) written->meta.version.clear();
    on_applied(path, data.size(), written->meta);
    return {};
  }
  if (may_be_applied(tree_.traits(path), written.error())) in_doubt_ = request;
  const bool lacks_parent = creates && is_missing(written);
  if (stored_.state() == StoredFile::State::superseded && has_lost_race(written) && !lacks_parent) {
    return fail_at(ErrorCode::would_block, path);
  }
  return std::unexpected(std::move(written.error()));
}

void Appender::on_applied(PathView path, uint64_t bytes, const FileMeta& meta) {
  in_doubt_.reset();
  saved_bytes_ += bytes;
  if (stored_.state() == StoredFile::State::superseded) return;
  if (!meta.version.empty() && meta.size != saved_bytes_) return stored_.on_superseded();
  Fingerprint written{.size = saved_bytes_};
  // The hash of a large file would cost a download.
  const bool is_at_hand = stored_.is_pinned() || contents_.is_all_staged();
  if (is_at_hand && (saved_bytes_ <= kMaxPinnedBytes || meta.version.empty())) {
    const Result<uint64_t> hash = hash_of(contents_.source(path, saved_bytes_));
    if (hash) written.content_hash = *hash;
  }
  stored_.on_written(path, meta, written);
}

Result<void> Appender::resolve(PathView path) {
  constexpr uint64_t kMaxTailBytes = 2 * kMaxAppendBytes;
  if (!in_doubt_ || in_doubt_->method == Method::give_up) return {};
  Request& request = *in_doubt_;
  Context ctx = call_context(request.stored.size + request.data.size());
  ctx.bypass.cache = true;
  const Result<FileContent> tail = tree_.fs().read_range(ctx, path, {request.stored.size, kMaxTailBytes});
  if (is_missing(tail) || failed_with(tail, ErrorCode::is_a_directory)) {
    if (request.method == Method::append) request.method = Method::give_up;  // the data may have moved with the file
    return {};
  }
  RAGFS_RETURN_IF_ERROR(tail);

  const FileMeta& meta = tail->meta;
  if (tail->data.view().starts_with(request.data.view())) {
    saved_bytes_ += request.data.size();
    in_doubt_.reset();
    // Not on_applied(), because the contents may have been edited since.
    const bool is_only_change = stored_.state() != StoredFile::State::superseded && meta.size == saved_bytes_;
    if (is_only_change) stored_.on_written(path, meta, {.size = meta.size});
    return {};
  }
  // Equal data at a later offset may be ours or another writer's.
  const bool has_whole_tail = meta.size == request.stored.size + tail->data.size();
  if (!has_whole_tail || tail->data.view().contains(request.data.view())) {
    request.method = Method::give_up;
    return {};
  }
  const FileInfo now = file_info_of(meta);
  if (request.method == Method::append) {
    RAGFS_ASSIGN_OR_RETURN(const bool may_have_moved, may_be_successor(path, request.stored, now));
    if (may_have_moved) {
      request.method = Method::give_up;
      return {};
    }
  }
  request = {request.data, Method::append, now, meta.version};
  return {};
}

// After a rotation, the absence of our data proves nothing. A file to which others have only appended keeps its start.
Result<bool> Appender::may_be_successor(PathView path, const FileInfo& before, const FileInfo& now) const {
  if (is_same_version(before, now)) return false;
  // Our own change of attributes makes a new version too, and so may an append that a full disk has rejected.
  const bool is_explained = stored_.expects_change() || is_same_version(stored_.info(), now) ||
                            !tree_.traits(path).costs.at_least(CallCost::round_trip);
  if (is_explained && now.size == before.size) return false;

  const Result<Bytes> old_start = contents_.read(path, 0, std::min(stored_.info().size, kMaxPinnedBytes));
  if (failed_with(old_start, ErrorCode::stale_handle)) return true;
  RAGFS_RETURN_IF_ERROR(old_start);
  if (old_start->empty()) return true;
  Context ctx = call_context(now.size);
  ctx.bypass.cache = true;
  RAGFS_ASSIGN_OR_RETURN(const FileContent start, tree_.fs().read_range(ctx, path, {.size = old_start->size()}));
  return start.data.view() != old_start->view();
}

}  // namespace ragfs::fuse
