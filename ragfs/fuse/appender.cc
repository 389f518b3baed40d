#include "ragfs/fuse/appender.h"

#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/retry.h"

namespace ragfs::fuse {

void Appender::reset() {
  saved_bytes_ = contents_.size();
  in_doubt_.reset();
}

Result<void> Appender::upload_part(PathView path) {
  RAGFS_DCHECK(!is_done());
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
  // Other writers change this file too, so append without a condition. A conditional append could fail every time
  // against a writer that changes the file frequently.
  const Result<FileInfo> found = tree_.stat_uncached(path);
  if (is_missing(found)) return Request{data, Method::create};
  RAGFS_RETURN_IF_ERROR(found);
  return Request{data, Method::append, *found};
}

Result<void> Appender::send(PathView path, const Request& request) {
  const bool creates = request.method == Method::create;
  const Context ctx = call_context(request.stored.size + request.data.size());
  const WriteOptions options =
      request.expected_version ? tree_.if_unchanged(path, *request.expected_version) : WriteOptions();
  const std::string_view data = request.data.empty() ? "" : request.data.view();
  Result<WriteResult> written =
      tree_.fs().write(ctx, path, data, 0, creates ? WriteFlag::create_new : WriteFlag::append, options);
  if (written) {
    // Do not trust the version that an encrypted mount returns for an append. The encryption layer asks for the version
    // in a separate call after the append, so the version may belong to another writer's later write.
    if (!creates && tree_.traits(path).costs.reads_whole) written->meta.version.clear();
    on_applied(path, data.size(), written->meta);
    return {};
  }
  if (written.error().effect == Effect::complete && !written.error().flags.may_apply_late) {
    on_applied(path, data.size(), {});
  } else if (may_be_applied(written.error())) {
    in_doubt_ = request;
  }
  const bool lacks_parent = creates && is_missing(written);
  if (stored_.state() == StoredFile::State::superseded && has_lost_race(written) && !lacks_parent) {
    return fail_at(ErrorCode::would_block, path);
  }
  return std::unexpected(std::move(written.error()));
}

void Appender::on_applied(PathView path, uint64_t bytes, const FileMeta& meta) {
  in_doubt_.reset();
  saved_bytes_ += bytes;
  RAGFS_DCHECK(saved_bytes_ <= contents_.size());
  if (stored_.state() == StoredFile::State::superseded) return;
  if (!meta.version.empty() && meta.size != saved_bytes_) return stored_.on_superseded();
  Fingerprint written{.size = saved_bytes_};
  // The hash of the file's data later lets this mount recognize the file under another version. Compute it only if all
  // of the data is on this host, because hashing would otherwise need a download. Hash a large file only if the
  // backend's reply has no version, because the hash is then needed to recognize the result of this append.
  const bool is_at_hand = stored_.is_pinned() || contents_.is_all_staged();
  if (is_at_hand && (saved_bytes_ <= kMaxPinnedBytes || meta.version.empty())) {
    const Result<uint64_t> hash = hash_of(contents_.source(path, saved_bytes_));
    if (hash) written.content_hash = *hash;
  }
  stored_.on_written(path, meta, written);
}

Result<void> Appender::check_outcome(PathView path) {
  if (!in_doubt_) return {};
  Request& request = *in_doubt_;
  Context ctx = call_context(request.stored.size + request.data.size());
  ctx.bypass.cache = true;
  const Result<FileContent> tail = tree_.fs().read_range(ctx, path, {request.stored.size, request.data.size() + 1});
  if (!tail && !is_missing(tail) && !failed_with(tail, ErrorCode::is_a_directory)) return std::unexpected(tail.error());

  if (tail && is_unchanged(request, file_info_of(tail->meta))) {
    request.stored = file_info_of(tail->meta);
    request.expected_version = tail->meta.version;
    return {};
  }
  // The request was to create the file, and the path is missing. Repeat the request, because the program expects its
  // file to exist. The path cannot get the data twice, because a creation fails if the file exists. The outcome is
  // still reported as unknown, because another host may have moved away a file that the first request created.
  if (!tail && request.method == Method::create) {
    report_unknown(
        path, "the file is created again; if it was moved meanwhile, both have the kept data; remove the kept file");
    return {};
  }

  const bool has_equal_data = tail && tail->data.view().starts_with(request.data.view());
  // An earlier call may have logged this request's unknown outcome, and told the user that the file will be created
  // again. That advice is wrong if the path now has other data, so log the request again.
  if (!has_equal_data) request.is_reported = false;
  report_unknown(path,
                 has_equal_data
                     ? "the path has the kept data, unless another host has appended the same; remove the kept file"
                     : "append the kept file, except what the path or a moved file already has, then remove it");
  saved_bytes_ += request.data.size();
  in_doubt_.reset();
  // If the stored file now ends with our data and has the expected size, record it as our own version. Do not use
  // on_applied() for that, because it would record a hash of the local contents. A program may have edited those since
  // the request, so the hash might not be that of the stored file.
  if (has_equal_data && tail->meta.size == saved_bytes_ && stored_.state() != StoredFile::State::superseded) {
    stored_.on_written(path, tail->meta, {.size = saved_bytes_});
  } else {
    stored_.on_superseded();
  }
  return {};
}

bool Appender::is_unchanged(const Request& request, const FileInfo& now) const {
  if (request.method == Method::create || now.size != request.stored.size) return false;
  // The stored file also counts as unchanged if it has a new version only because this mount has changed its
  // attributes.
  const bool is_own_version = stored_.expects_change() || is_same_version(stored_.info(), now);
  return is_same_version(request.stored, now) || is_own_version;
}

void Appender::report_unknown(PathView path, std::string_view hint) {
  if (in_doubt_->data.empty() || std::exchange(in_doubt_->is_reported, true)) return;
  ++unknown_outcomes_;
  monitor_.on_unknown_append(path, contents_.keep_copy(path, in_doubt_->data.view(), hint), hint);
}

}  // namespace ragfs::fuse
