// Bucket methods that copy objects: in the store if it can, and otherwise through this process.
#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/backends/s3/requests/object_headers.h"
#include "ragfs/backends/s3/requests/outcome_checks.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

constexpr int kMaxCopyAttempts = 5;

}  // namespace

S3Request Bucket::copy_request(const std::string& from, const std::string& to, Pairs headers) const {
  std::erase_if(headers, [](const auto& header) { return is_metadata_header(header.first); });
  S3Request request{.method = "PUT", .key = to, .headers = std::move(headers), .body = "", .is_slow = true};
  request.headers.emplace_back("x-amz-copy-source",
                               "/" + config().bucket + "/" + uri_encode(from, /*keep_slash=*/true));
  return request;
}

Result<ObjectMeta> Bucket::parse_copy(const Copy& copy, Result<S3Response> response) const {
  RAGFS_RETURN_IF_ERROR(response);
  if (const auto conflict = file_directory_conflict(*response)) return fail(*conflict, copy.to);
  if (const std::optional<ListedObject>& found = response->listed) {
    return ObjectMeta{.size = copy.size, .mtime_ns = found->mtime_ns, .etag = found->etag};
  }
  if (response->is_unsupported_copy()) {
    endpoint_->features.set_missing(StoreFeature::copy);
    return fail(ErrorCode::not_supported, "the store cannot copy objects");
  }
  if (!response->ok()) {
    return std::unexpected(error_of(*response, fmt::format("copying {} to {}", copy.from, copy.to), config()));
  }
  RAGFS_ASSIGN_OR_RETURN(StoredObject stored, parse_stored(response->http.body));
  return ObjectMeta{
      .size = copy.size, .mtime_ns = stored.mtime_ns, .etag = std::move(stored.etag), .exact = stored.mtime_ns != 0};
}

std::vector<Result<ObjectMeta>> Bucket::copy(TrackedCall& call, std::vector<Copy> copies, OnFailure on_failure) const {
  std::vector<Result<ObjectMeta>> results(copies.size(), fail(ErrorCode::cancelled, "another copy failed"));
  const std::vector<Result<void>> prepared = prepare_copies(call, copies);
  std::vector<size_t> small;
  for (size_t i = 0; i < copies.size(); ++i) {
    if (prepared[i] && copies[i].size <= config().max_single_copy_bytes) {
      small.push_back(i);
      continue;
    }
    results[i] = prepared[i] ? copy_large(call, copies[i]) : std::unexpected(prepared[i].error());
    if (!results[i] && on_failure == OnFailure::stop) return results;
  }
  if (can_copy()) {
    Result<RequestGroup> group = RequestGroup::begin(*endpoint_, call);
    if (!group) {
      for (const size_t i : small) results[i] = std::unexpected(group.error());
      return results;
    }
    copy_small(*group, copies, small, on_failure, results);
  }
  if (can_copy()) return results;
  // The store cannot copy. That was known before, or parse_copy() has just detected it.
  for (const size_t i : small) {
    if (!results[i]) results[i] = copy_through_client(call, copies[i]);
    if (!results[i] && on_failure == OnFailure::stop) break;
  }
  return results;
}

void Bucket::copy_small(RequestGroup& group, const std::vector<Copy>& copies, std::span<const size_t> indexes,
                        OnFailure on_failure, std::vector<Result<ObjectMeta>>& results) const {
  const auto make_request = [&](size_t n) {
    const Copy& item = copies[indexes[n]];
    S3Request request = copy_request(item.from, item.to, *item.kept_headers);
    request.check_outcome = copy_check(*this, item);
    return request;
  };
  const auto on_response = [&](size_t n, Result<S3Response> response) -> Result<void> {
    const size_t i = indexes[n];
    results[i] = parse_copy(copies[i], std::move(response));
    if (results[i]) return {};
    // If the store cannot copy, further requests would fail too, or would store empty objects.
    if (on_failure == OnFailure::keep_going && can_copy()) return {};
    return std::unexpected(results[i].error());
  };
  (void)run_requests(group, indexes.size(), make_request, on_response);  // `results` has the errors
}

Result<ObjectMeta> Bucket::copy_through_client(TrackedCall& call, const Copy& copy) const {
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Content> source, parse_get(send(call.ctx, get_request(copy.from, 0, 0))));
  if (!source) return fail(ErrorCode::not_found, copy.from);
  PutOptions options;
  RAGFS_RETURN_IF_ERROR(keep_metadata(call.ctx, copy.from, source->meta, options));
  const PutResult written = put(call, copy.to, source->data.view(), options);
  RAGFS_RETURN_IF_ERROR(written);
  if (!written->is_stored()) return fail(ErrorCode::io, copy.to + ": the store reported a failed precondition");
  return written->meta;
}

// All parts must come from one version of the source, so the copy restarts if the source is replaced.
Result<ObjectMeta> Bucket::copy_large(TrackedCall& call, Copy item) const {
  for (int attempt = 1;; ++attempt) {
    Result<ObjectMeta> result = copy_in_parts(call, item);
    const bool source_may_have_changed = !result && result.error().code == ErrorCode::io;
    if (!source_may_have_changed || attempt == kMaxCopyAttempts) return result;
    Result<std::optional<ObjectMeta>> source = head(call.ctx, item.from);
    if (!source || !*source || (*source)->etag == item.etag) return result;
    item.size = (*source)->size;
    item.etag = std::move((*source)->etag);
    if (item.size <= config().max_single_copy_bytes) return std::move(copy(call, {item}, OnFailure::stop).front());
  }
}

Bucket::Upload Bucket::copied_parts(const Copy& copy) const {
  const uint64_t part_bytes = std::max(config().copy_part_bytes, copy.size / kMaxParts + 1);
  const auto part = [this, &copy, part_bytes](size_t i) {
    S3Request request = copy_request(copy.from, copy.to);
    const uint64_t first = i * part_bytes;
    request.headers.emplace_back("x-amz-copy-source-range",
                                 fmt::format("bytes={}-{}", first, std::min(first + part_bytes, copy.size) - 1));
    return request;
  };
  const size_t count = (copy.size + part_bytes - 1) / part_bytes;
  return {.key = copy.to, .size = copy.size, .count = count, .part = part, .copies_parts = true};
}

Bucket::Upload Bucket::downloaded_parts(const Copy& copy, std::string& buffer) const {
  const uint64_t part_bytes = std::max(config().part_bytes, copy.size / kMaxParts + 1);
  Upload upload{.key = copy.to, .size = copy.size, .count = (copy.size + part_bytes - 1) / part_bytes};
  upload.part = [&copy, &buffer](size_t) { return S3Request{.method = "PUT", .key = copy.to, .body = buffer}; };
  upload.load = [this, &copy, &buffer, part_bytes](RequestGroup& group, size_t i) -> Result<size_t> {
    const uint64_t first = i * part_bytes;
    const uint64_t bytes = std::min(part_bytes, copy.size - first);
    RAGFS_ASSIGN_OR_RETURN(S3Response response, group.run(get_request(copy.from, first, bytes)));
    if (!response.ok()) return std::unexpected(error_of(response, "GET " + copy.from, config()));
    const bool starts_at_first = response.http.header("content-range").starts_with(fmt::format("bytes {}-", first));
    if (!starts_at_first || response.http.body.size() != bytes) {
      return fail(ErrorCode::io, copy.from + " was not copied: the store neither copies parts nor returns ranges");
    }
    buffer = std::move(response.http.body);
    return 1;
  };
  return upload;
}

Result<ObjectMeta> Bucket::copy_in_parts(TrackedCall& call, const Copy& copy) const {
  // Unlike a single copy, an upload does not inherit the metadata.
  RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> source, head(call.ctx, copy.from));
  if (!source) return fail(ErrorCode::not_found, copy.from);
  PutOptions options;
  RAGFS_RETURN_IF_ERROR(keep_metadata(call.ctx, copy.from, *source, options));
  std::vector<SentWrite> sent;
  const auto lacks_part_copy = [&] { return endpoint_->features.lacks(StoreFeature::part_copy); };
  std::string buffer;
  Upload upload = lacks_part_copy() ? downloaded_parts(copy, buffer) : copied_parts(copy);
  // Unlike x-amz-copy-source-if-match, this works at every store.
  upload.verify = [&](RequestGroup& group) -> Result<void> {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<ObjectMeta> now, parse_head(group.run(head_request(copy.from))));
    const bool is_same_write = now && now->mtime_ns == source->mtime_ns && now->write_ids == source->write_ids;
    if (is_same_write && now->size == copy.size && (copy.etag.empty() || now->etag == copy.etag)) return {};
    return fail(ErrorCode::io, copy.from + " was modified concurrently during the copy");
  };
  sent.push_back(send_upload(call, upload, options));
  PutResult result = std::move(resolve_writes(call.ctx, {copy.to}, std::move(sent)).front());
  if (!result && upload.copies_parts && lacks_part_copy()) return copy_in_parts(call, copy);
  RAGFS_RETURN_IF_ERROR(result);
  if (!result->is_stored()) return fail(ErrorCode::io, copy.to + " was modified concurrently during the copy");
  return std::move(result->meta);
}

}  // namespace ragfs::s3
