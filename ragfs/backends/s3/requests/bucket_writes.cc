// Bucket methods that modify objects: single and multipart uploads, and deletes.
//
// Each request that changes an object has an outcome check (outcome_checks.h), so that no retry applies it twice.
//
// A store is assumed to have every StoreFeature until a response shows otherwise. Such a response marks the feature as
// missing, so the code tests the feature again after a request to decide whether to use the fallback.
#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/features/hierarchy.h"
#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/backends/s3/requests/key_range.h"
#include "ragfs/backends/s3/requests/late_requests.h"
#include "ragfs/backends/s3/requests/object_headers.h"
#include "ragfs/backends/s3/requests/outcome_checks.h"
#include "ragfs/base/encoding.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clients/s3/signature.h"
#include "ragfs/fs/names.h"

namespace ragfs::s3 {
namespace {

constexpr size_t kMaxDeleteBatchKeys = 1000;
constexpr size_t kMinWritesToList = 8;          // fewer modification times are cheaper to read with HEADs
constexpr uint64_t kMaxLoadedBytes = 64 << 20;  // of a DataSource, unless one part is larger

// Drops the oldest IDs until they fit beside the user's metadata. An outcome is then unknown more often.
std::string_view fitting_write_ids(const Pairs& headers, std::string_view ids) {
  constexpr size_t kMaxMetadataBytes = 2048;
  size_t used_bytes = std::string_view(kWriteIdHeader).size();
  for (const auto& [name, value] : headers) {
    if (name.starts_with("x-amz-meta-")) used_bytes += name.size() + value.size();
  }
  while (!ids.empty() && used_bytes + ids.size() > kMaxMetadataBytes) {
    ids = ids.substr(0, ids.contains(',') ? ids.rfind(',') : 0);
  }
  return ids;
}

Pairs write_headers(const PutOptions& options, std::string_view write_ids) {
  Pairs headers = options.kept_headers;
  std::erase_if(headers, [](const auto& header) { return header.first == kWriteIdHeader; });
  if (std::ranges::count(headers, "content-type", &Pairs::value_type::first) == 0) {
    headers.emplace_back("content-type",
                         options.content_type.empty() ? "application/octet-stream" : options.content_type);
  }
  write_ids = fitting_write_ids(headers, write_ids);
  if (!write_ids.empty()) headers.emplace_back(kWriteIdHeader, write_ids);
  return headers;
}

S3Request delete_request(const std::string& key, const std::string& only_if_etag) {
  S3Request request{.method = "DELETE", .key = key, .conditions_are_optional = true};
  if (!only_if_etag.empty()) request.headers.emplace_back("if-match", fmt::format("\"{}\"", only_if_etag));
  return request;
}

void add_conditions(const PutOptions& options, S3Request& request) {
  Pairs& headers = request.headers;
  request.conditions_are_optional = options.may_drop_condition;
  if (options.only_new) headers.emplace_back("if-none-match", "*");
  if (!options.only_if_etag.empty()) headers.emplace_back("if-match", fmt::format("\"{}\"", options.only_if_etag));
}

// Takes the lock file of the topmost locked directory out of `files`.
std::optional<ListedObject> extract_tree_lock(std::vector<ListedObject>& files) {
  auto topmost = files.end();
  for (auto file = files.begin(); file != files.end(); ++file) {
    if (std::string_view(file->key).substr(file->key.rfind('/') + 1) != kDirectoryLock) continue;
    if (topmost == files.end() || file->key.size() < topmost->key.size()) topmost = file;
  }
  if (topmost == files.end()) return std::nullopt;
  ListedObject lock = std::move(*topmost);
  files.erase(topmost);
  return lock;
}

// The ETag in the successful response to a write.
std::string stored_etag(const S3Response& response) {
  if (response.listed) return response.listed->etag;
  const std::string in_body =
      response.http.body.empty() ? "" : parse_stored(response.http.body).value_or(StoredObject()).etag;
  return in_body.empty() ? std::string(without_quotes(response.http.header("etag"))) : in_body;
}

// The ETag that S3 gives to an object that consists of these parts.
std::string multipart_etag(const std::vector<std::string>& part_etags) {
  std::string digests;
  for (const std::string& etag : part_etags) digests += from_hex(etag).value_or(etag);
  return fmt::format("{}-{}", md5_hex(digests), part_etags.size());
}

// `put` must outlive the request.
S3Request single_put_request(const Bucket& bucket, const Bucket::Put& put) {
  S3Request request{.method = "PUT", .key = put.key, .body = put.data.data() == nullptr ? "" : put.data};
  const std::string write_ids = put.key.ends_with('/') ? "" : new_write_ids(put.options);
  request.headers = write_headers(put.options, write_ids);
  request.check_outcome = write_check(bucket, put.key, put.options, write_ids, [&put] { return md5_hex(put.data); });
  add_conditions(put.options, request);
  return request;
}

// Whether a rejection of DeleteObjects says that the store would reject every such request.
bool lacks_batches(const S3Response& response) {
  const std::string code = response.error ? response.error->code : "";
  return response.is_not_implemented() || code == "InvalidRequest" || code == "InvalidArgument" ||
         code == "MalformedXML";
}

// For one key in the response to DeleteObjects, which has no status of its own.
bool names_missing_key(std::string_view code) { return code == "NoSuchKey" || code == "NotFound" || code == "404"; }

// Removes the keys that a later attempt may delete from `failed_keys`, and returns their objects.
std::vector<ListedObject> extract_transient_failures(std::span<const ListedObject> objects,
                                                     std::vector<FailedKey>& failed_keys) {
  std::set<std::string> transient;
  for (const FailedKey& failed : failed_keys) {
    if (is_transient_code(failed.code)) transient.insert(failed.key);
  }
  std::vector<ListedObject> retried;
  std::set<std::string_view> retried_keys;
  for (const ListedObject& object : objects) {
    if (!transient.contains(object.key)) continue;
    retried.push_back(object);
    retried_keys.insert(object.key);
  }
  std::erase_if(failed_keys, [&](const FailedKey& failed) { return retried_keys.contains(failed.key); });
  return retried;
}

}  // namespace

Result<std::vector<std::string>> Bucket::send_parts(RequestGroup& group, const Upload& upload,
                                                    const std::string& upload_id) const {
  std::vector<std::string> etags(upload.count);
  size_t first = 0;
  const auto make_request = [&](size_t n) {
    S3Request request = upload.part(first + n);
    request.query = {{"partNumber", std::to_string(first + n + 1)}, {"uploadId", upload_id}};
    return request;
  };
  const auto on_response = [&](size_t n, Result<S3Response> response) -> Result<void> {
    const size_t i = first + n;
    RAGFS_RETURN_IF_ERROR(response);
    if (upload.copies_parts && response->is_unsupported_copy()) {
      endpoint_->features.set_missing(StoreFeature::part_copy);
      return fail(ErrorCode::not_supported, "the store cannot copy parts");
    }
    if (!response->ok()) {
      return std::unexpected(error_of(*response, fmt::format("part {} of {}", i + 1, upload.key), config()));
    }
    etags[i] = without_quotes(response->http.header("etag"));
    if (!etags[i].empty()) return {};
    // UploadPartCopy returns the ETag in the body.
    RAGFS_ASSIGN_OR_RETURN(const StoredObject copied, parse_stored(response->http.body));
    etags[i] = copied.etag;
    return {};
  };
  while (first < upload.count) {
    RAGFS_ASSIGN_OR_RETURN(const size_t count, upload.load ? upload.load(group, first) : upload.count);
    RAGFS_RETURN_IF_ERROR(run_requests(group, count, make_request, on_response));
    first += count;
  }
  if (upload.verify) RAGFS_RETURN_IF_ERROR(upload.verify(group));
  return etags;
}

Result<S3Response> Bucket::send_upload(RequestGroup& group, const Upload& upload, const PutOptions& options) const {
  S3Request begin{.method = "POST", .key = upload.key, .query = {{"uploads", ""}}};
  const std::string write_ids = new_write_ids(options);
  begin.headers = write_headers(options, write_ids);
  Result<S3Response> response = group.run(std::move(begin));
  if (response && response->is_not_implemented()) endpoint_->features.set_missing(StoreFeature::multipart_upload);
  if (!response || !response->ok()) return response;
  RAGFS_ASSIGN_OR_RETURN(const std::string upload_id, parse_upload_id(response->http.body));

  const Result<std::vector<std::string>> etags = send_parts(group, upload, upload_id);
  const std::string body = etags ? make_complete_body(*etags) : "";
  if (etags) {
    S3Request complete{.method = "POST", .key = upload.key, .body = body, .is_slow = true};
    complete.query = {{"uploadId", upload_id}};
    add_conditions(options, complete);
    complete.check_outcome = write_check(*this, upload.key, options, write_ids, [&] { return multipart_etag(*etags); });
    response = group.run(std::move(complete));
    // If only the outcome check has found the content, another upload may have stored it, and ours is still open.
    if (response && response->ok() && !response->listed) {
      // resolve_write() trusts the usual ETag only if a HEAD confirms it.
      if (stored_etag(*response).empty()) response->http.headers.emplace_back("etag", multipart_etag(*etags));
      return response;
    }
  }
  // Abort the upload, or the store keeps and bills its parts. A failure to abort does not change the result.
  group.run_cleanup({.method = "DELETE", .key = upload.key, .query = {{"uploadId", upload_id}}});
  RAGFS_RETURN_IF_ERROR(etags);
  return response;
}

Bucket::SentWrite Bucket::send_upload(TrackedCall& call, const Upload& upload, const PutOptions& options) const {
  SentWrite sent{fail(ErrorCode::internal, "not sent"), {}};
  sent.meta.size = upload.size;
  Result<RequestGroup> group = RequestGroup::begin(*endpoint_, call);
  sent.response = group ? send_upload(*group, upload, options) : std::unexpected(group.error());
  return sent;
}

Bucket::SentWrite Bucket::send_large(TrackedCall& call, const Put& put) const {
  const uint64_t part_bytes = std::max(config().part_bytes, put.size() / kMaxParts + 1);
  const size_t count = (put.size() + part_bytes - 1) / part_bytes;
  Bytes loaded = Bytes::from_static(put.data);
  size_t first_loaded = 0;
  Upload upload{put.key, put.size(), count, [&](size_t i) {
                  const std::string_view body = loaded.view().substr((i - first_loaded) * part_bytes, part_bytes);
                  return S3Request{.method = "PUT", .key = put.key, .body = body};
                }};
  if (put.source == nullptr) return send_upload(call, upload, put.options);
  upload.load = [&](RequestGroup& /*group*/, size_t first) -> Result<size_t> {
    if (call.ctx.should_stop()) return fail(ErrorCode::timeout, "s3 PUT " + put.key);
    const size_t parts = std::clamp<size_t>(kMaxLoadedBytes / part_bytes, 1, count - first);
    loaded = Bytes();  // frees the previous parts first
    const uint64_t offset = first * part_bytes;
    RAGFS_ASSIGN_OR_RETURN(Bytes data, put.source->read(offset, std::min(parts * part_bytes, put.size() - offset)));
    loaded = std::move(data);
    first_loaded = first;
    return parts;
  };
  return send_upload(call, upload, put.options);
}

std::vector<Result<void>> Bucket::prepare_puts(TrackedCall& call, const std::vector<Put>& puts) const {
  std::vector<std::string> keys;
  for (const Put& put : puts) keys.push_back(put.key);
  // On a hierarchical store, rejects conflicts between files and directories and deletes leftover directories.
  std::vector<Result<void>> results = prepare_keys(*this, call, keys);
  for (size_t i = 0; i < puts.size(); ++i) {
    const bool in_parts = puts[i].source != nullptr || puts[i].size() > config().part_bytes;
    const auto content = in_parts ? std::nullopt : std::optional(puts[i].data);
    if (results[i]) results[i] = wait_for_late_replacement(call.ctx, keys[i], content);
    if (!results[i] || !puts[i].options.is_conditional() || puts[i].options.may_drop_condition) continue;
    const Result<bool> supported = supports_put_conditions(*this, call.ctx, keys[i]);
    if (!supported) {
      results[i] = std::unexpected(supported.error());
    } else if (!*supported) {
      results[i] = fail(ErrorCode::not_supported,
                        fmt::format("s3 PUT {}: the store does not enforce conditional writes, so it cannot "
                                    "order this write",
                                    keys[i]));
    }
  }
  return results;
}

std::vector<Bucket::PutResult> Bucket::put_many(TrackedCall& call, const std::vector<Put>& puts) const {
  const std::vector<Result<void>> prepared = prepare_puts(call, puts);
  std::vector<SentWrite> sent;
  std::vector<std::string> keys;
  std::vector<size_t> small;
  for (size_t i = 0; i < puts.size(); ++i) {
    const Put& put = puts[i];
    keys.push_back(put.key);
    if (!prepared[i]) {
      sent.push_back({std::unexpected(prepared[i].error()), {}});
    } else if (std::optional<SentWrite> uploaded = try_send_large(call, put)) {
      sent.push_back(*std::move(uploaded));
    } else {
      sent.push_back({fail(ErrorCode::internal, "not sent"), {.size = put.data.size()}, put.options.confirm});
      small.push_back(i);
    }
  }
  if (!small.empty()) send_small(call, puts, small, sent);
  return resolve_writes(call.ctx, keys, std::move(sent));
}

std::optional<Bucket::SentWrite> Bucket::try_send_large(TrackedCall& call, const Put& put) const {
  if (put.source != nullptr) return send_large(call, put);  // a single PUT needs all bytes in memory
  const StoreFeatures& features = endpoint_->features;
  if (put.size() <= config().part_bytes || features.lacks(StoreFeature::multipart_upload)) return std::nullopt;
  SentWrite sent = send_large(call, put);
  if (sent.response && sent.response->ok()) return sent;
  if (features.lacks(StoreFeature::multipart_upload)) return std::nullopt;  // this upload has shown that
  return sent;
}

void Bucket::send_small(TrackedCall& call, const std::vector<Put>& puts, std::span<const size_t> indexes,
                        std::vector<SentWrite>& sent) const {
  Result<RequestGroup> group = RequestGroup::begin(*endpoint_, call);
  if (!group) {
    for (const size_t i : indexes) sent[i].response = std::unexpected(group.error());
    return;
  }
  WriteTimes& times = endpoint_->write_times;
  std::vector<int64_t> sent_ns(indexes.size());
  const auto make_request = [&](size_t n) {
    sent_ns[n] = times.earliest_ns(Clock::system().monotonic_ns());
    S3Request request = single_put_request(*this, puts[indexes[n]]);
    for (const auto& [name, value] : request.headers) {
      if (name == kWriteIdHeader) sent[indexes[n]].meta.write_ids = value;
    }
    return request;
  };
  const auto on_response = [&](size_t n, Result<S3Response> response) -> Result<void> {
    SentWrite& write = sent[indexes[n]];
    // The Date header gives the modification time only if no other attempt can have stored the object.
    const bool is_plain_success = response && response->ok() && !response->listed && !response->has_unknown_attempt;
    if (write.confirm && is_plain_success) {
      const int64_t date_ns = parse_http_time(response->http.header("date"));
      write.time = times.derive(sent_ns[n], date_ns, Clock::system().monotonic_ns());
    }
    const Put& put = puts[indexes[n]];
    if (put.options.may_estimate_time && std::exchange(write.confirm, false) && config().confirm_writes &&
        write.time.needs_head && write.time.mtime_ns != 0) {
      unchecked_write_.exchange({{put.key, write.meta.write_ids, write.time}});
    }
    write.response = std::move(response);
    return {};
  };
  const std::optional<UncheckedWrite::Write> earlier = unchecked_write_.exchange(std::nullopt);
  const size_t head_id =
      earlier ? group->start({.method = "HEAD", .key = earlier->key, .caller_proves_absence = true}) : 0;
  (void)run_requests(*group, indexes.size(), make_request, on_response);  // on_response never fails
  if (!earlier) return;
  const std::optional<ObjectMeta> found = parse_head(group->wait(head_id)).value_or(std::nullopt);
  if (found && found->write_ids == earlier->write_ids) times.on_head(earlier->time, found->mtime_ns);
}

std::vector<Bucket::PutResult> Bucket::resolve_writes(const Context& ctx, const std::vector<std::string>& keys,
                                                      std::vector<SentWrite> sent) const {
  std::vector<Result<std::optional<ObjectMeta>>> heads(sent.size());
  std::vector<size_t> to_check;
  for (size_t i = 0; i < sent.size(); ++i) {
    const Result<S3Response>& response = sent[i].response;
    const bool needs_head = config().confirm_writes && sent[i].confirm && sent[i].time.needs_head;
    if (response && response->ok() && needs_head) to_check.push_back(i);
  }
  if (to_check.size() >= kMinWritesToList) {
    std::set<std::string> unconfirmed;
    for (const size_t i : to_check) unconfirmed.insert(keys[i]);
    const KeyRange range(*this, ctx, unconfirmed);
    std::erase_if(to_check, [&](size_t i) {
      const ListedObject* const listed = range.find(keys[i]);
      if (listed == nullptr) return false;
      heads[i] = ObjectMeta{listed->size, listed->mtime_ns, listed->etag, sent[i].meta.write_ids};
      return true;
    });
  }
  send_all(
      ctx, to_check.size(), [&](size_t n) { return head_request(keys[to_check[n]]); },
      [&](size_t n, Result<S3Response> response) { heads[to_check[n]] = parse_head(std::move(response)); });
  std::vector<PutResult> results;
  results.reserve(sent.size());
  for (size_t i = 0; i < sent.size(); ++i) results.push_back(resolve_write(keys[i], sent[i], heads[i]));
  return results;
}

// `current` is the result of a HEAD or a listing after the write; it holds nullopt if none was sent.
Bucket::PutResult Bucket::resolve_write(const std::string& key, SentWrite& sent,
                                        const Result<std::optional<ObjectMeta>>& current) const {
  RAGFS_RETURN_IF_ERROR(sent.response);
  const S3Response& response = *sent.response;
  if (response.status == 412) return PutOutcome{Precondition::failed};
  if (!response.ok()) {
    if (const auto conflict = file_directory_conflict(response)) return fail(*conflict, key);
    return std::unexpected(error_of(response, "PUT " + key, config()));
  }
  sent.meta.etag = stored_etag(response);
  // The write succeeded, even if the HEAD failed or saw another version.
  if (current && *current && (*current)->etag == sent.meta.etag && (*current)->size == sent.meta.size) {
    endpoint_->write_times.on_head(sent.time, (*current)->mtime_ns);
    return PutOutcome{Precondition::met, **current};
  }
  sent.meta.exact = !sent.time.needs_head;
  sent.meta.mtime_ns = response.listed ? response.listed->mtime_ns : parse_http_time(response.http.header("date"));
  return PutOutcome{Precondition::met, sent.meta};
}

Result<Bucket::MarkerPut> Bucket::put_marker_unless_file(TrackedCall& call, const std::string& key,
                                                         std::string_view body) const {
  S3Request put{.method = "PUT", .key = key + "/", .body = body};
  put.headers.emplace_back("content-type", "application/octet-stream");
  add_conditions({.only_new = true, .may_drop_condition = true}, put);
  put.check_outcome = write_check(*this, put.key, {}, "", {});
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(*endpoint_, call));
  const size_t head_id = group.start(lookup_request(key));
  const Result<S3Response> response = group.run(std::move(put));
  const Result<S3Response> head_response = group.wait(head_id);
  const Result<std::optional<ObjectMeta>> file = parse_head(head_response);
  RAGFS_RETURN_IF_ERROR(response);
  const bool exists = response->status == 412;
  if (exists && !response->has_unknown_attempt) return MarkerPut::name_taken;  // or that attempt has created it
  if (!exists && !response->ok()) return MarkerPut::needs_probe;
  // Without proof of a file, the marker stays: another node may have created it, or may already rely on it.
  RAGFS_RETURN_IF_ERROR(with_effect(Effect::unknown, file));
  const bool may_be_hidden =  // see check_below_deleted_file()
      head_response->is_delete_marker() && endpoint_->features.lists_below_deleted_files != Answer::yes;
  if (!*file && !may_be_hidden) return MarkerPut::created;
  const Result<void> undone = check_delete(group.run(delete_request(key + "/", "")), key + "/");
  RAGFS_RETURN_IF_ERROR(with_effect(Effect::unknown, undone));
  return may_be_hidden ? MarkerPut::needs_probe : MarkerPut::name_taken;
}

Result<Precondition> Bucket::remove(TrackedCall& call, const std::string& key, const std::string& only_if_etag) const {
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(*endpoint_, call));
  const ListedObject object{.key = key, .etag = only_if_etag};
  S3Request request = delete_request(key, only_if_etag);
  // No two tokens are equal, so such a DELETE cannot remove the lock file of the next holder.
  request.is_repeatable = is_lock_file_name(std::string_view(key).substr(key.rfind('/') + 1)) &&
                          !only_if_etag.empty() && endpoint_->features.deletes_only_named_content();
  const auto send_again = [](RequestGroup&, const Attempts&) -> CheckedOutcome { return NotApplied(); };
  request.check_outcome = request.is_repeatable ? OutcomeCheck(send_again) : delete_check(*this, {&object, 1});
  const Result<S3Response> response = group.run(std::move(request));
  if (response && response->status == 412) return Precondition::failed;
  RAGFS_RETURN_IF_ERROR(check_delete(response, key));
  return Precondition::met;
}

Result<void> Bucket::check_delete(const Result<S3Response>& response, std::string_view target) const {
  RAGFS_RETURN_IF_ERROR(response);
  if (response->ok() || response->proves_absence()) return {};
  if (response->status == 403) endpoint_->features.may_delete = false;
  return std::unexpected(error_of(*response, fmt::format("DELETE {}", target), config()));
}

Result<void> Bucket::check_right_to_delete(const Context& ctx, std::string_view directory) const {
  if (endpoint_->features.may_delete) return {};
  const std::string key = fmt::format("{}{}probe-{}", directory, kReservedPrefix, random_uuid());
  RAGFS_ASSIGN_OR_RETURN(const S3Response response, send(ctx, {.method = "DELETE", .key = key, .is_probe = true}));
  if (response.status == 403 && (!response.error || response.error->code == "AccessDenied")) {
    return fail_client_safe(ErrorCode::permission_denied,
                            "nothing was changed, because its lock file could not be removed afterwards and would "
                            "block other writers; allow s3:DeleteObject for these credentials",
                            EACCES);
  }
  RAGFS_RETURN_IF_ERROR(check_delete(response, key));
  endpoint_->features.may_delete = true;
  return {};
}

Result<void> Bucket::remove_in_batches(RequestGroup& group, std::span<const ListedObject> objects, bool only_unchanged,
                                       std::vector<FailedKey>& failed_keys) const {
  std::vector<std::string> bodies;
  std::vector<OutcomeCheck> checks;
  for (size_t i = 0; i < objects.size(); i += kMaxDeleteBatchKeys) {
    const auto batch = objects.subspan(i, std::min(kMaxDeleteBatchKeys, objects.size() - i));
    bodies.push_back(make_delete_body(batch, only_unchanged));
    checks.push_back(delete_check(*this, batch));
  }
  const auto make_request = [&](size_t i) {
    return S3Request{.method = "POST", .query = {{"delete", ""}}, .body = bodies[i], .check_outcome = checks[i]};
  };
  const auto give_up_batches = [&](bool is_lasting) {
    // If the batch had ETag conditions, the store may still support batches without them.
    if (is_lasting && !only_unchanged) endpoint_->features.set_missing(StoreFeature::batch_delete);
    return fail(ErrorCode::not_supported, "DeleteObjects");
  };
  return run_requests(
      group, bodies.size(), make_request, [&](size_t /*i*/, Result<S3Response> response) -> Result<void> {
        // Statuses 400 and 404 also count as a rejection of DeleteObjects: a missing key never fails the whole batch.
        if (response && (response->is_not_implemented() || response->is_bad_request() || response->status == 404)) {
          return give_up_batches(lacks_batches(*response));
        }
        if (Result<void> status = check_delete(response, "(batch)"); !status || response->listed) return status;
        RAGFS_ASSIGN_OR_RETURN(const std::vector<FailedKey> failed,
                               with_effect(Effect::unknown, parse_deleted(response->http.body)));
        for (const FailedKey& key : failed) {
          if (key.code == "NotImplemented") return give_up_batches(/*is_lasting=*/true);
          if (key.code == "PreconditionFailed") {
            const auto support = support_of(*endpoint_, group, StoreFeature::batch_delete_condition, key.key);
            RAGFS_RETURN_IF_ERROR(with_effect(Effect::unknown, support));
            if (*support == Support::rejected) return give_up_batches(/*is_lasting=*/true);
          }
          if (!names_missing_key(key.code)) failed_keys.push_back(key);
        }
        return {};
      });
}

Result<void> Bucket::remove_individually(RequestGroup& group, std::span<const ListedObject> objects,
                                         bool only_unchanged, std::vector<FailedKey>& failed_keys) const {
  const auto make_request = [&](size_t i) {
    S3Request request = delete_request(objects[i].key, only_unchanged ? objects[i].etag : "");
    request.check_outcome = delete_check(*this, objects.subspan(i, 1));
    return request;
  };
  return run_requests(group, objects.size(), make_request,
                      [&](size_t i, const Result<S3Response>& response) -> Result<void> {
                        if (!response || response->status != 412) return check_delete(response, objects[i].key);
                        failed_keys.push_back({objects[i].key, "PreconditionFailed", "it was modified concurrently"});
                        return {};
                      });
}

Result<std::vector<FailedKey>> Bucket::try_remove_many(TrackedCall& call, std::span<const ListedObject> objects,
                                                       bool only_unchanged) const {
  RAGFS_ASSIGN_OR_RETURN(RequestGroup group, RequestGroup::begin(*endpoint_, call));
  std::vector<FailedKey> failed_keys;
  const bool needs_single_conditions =
      only_unchanged && !group.excludes_writers() && endpoint_->features.lacks(StoreFeature::batch_delete_condition);
  bool in_batches = !config().disable_batch_delete && !needs_single_conditions &&
                    !endpoint_->features.lacks(StoreFeature::batch_delete);
  Result<void> done = in_batches ? remove_in_batches(group, objects, only_unchanged, failed_keys) : Result<void>();
  if (!in_batches || (!done && done.error().code == ErrorCode::not_supported)) {
    failed_keys.clear();
    in_batches = false;
    done = remove_individually(group, objects, only_unchanged, failed_keys);
  } else if (done) {
    // A request for one key is repeated with a backoff, like any other request.
    const std::vector<ListedObject> retried = extract_transient_failures(objects, failed_keys);
    done = with_effect(Effect::unknown, remove_individually(group, retried, only_unchanged, failed_keys));
  }
  const bool is_one_request = objects.size() <= (in_batches ? kMaxDeleteBatchKeys : 1);
  RAGFS_RETURN_IF_ERROR(is_one_request ? done : with_effect(Effect::unknown, done));
  return failed_keys;
}

Result<void> Bucket::remove_many(TrackedCall& call, std::span<const ListedObject> objects, bool only_unchanged) const {
  if (objects.empty()) return {};
  RAGFS_ASSIGN_OR_RETURN(const std::vector<FailedKey> failed_keys, try_remove_many(call, objects, only_unchanged));
  if (failed_keys.size() < objects.size()) call.effect = Effect::partial;
  if (failed_keys.empty()) return {};
  const auto is_refusal = [](const FailedKey& key) {
    return key.code == "AccessDenied" || key.code == "PreconditionFailed";
  };
  if (call.effect == Effect::none && !std::ranges::all_of(failed_keys, is_refusal)) call.effect = Effect::unknown;
  const FailedKey& first = failed_keys.front();
  return fail(first.code == "AccessDenied" ? ErrorCode::permission_denied : ErrorCode::io,
              fmt::format("s3: {} of {} keys were not deleted; first failure: {}: {}: {}", failed_keys.size(),
                          objects.size(), first.key, first.code, first.message));
}

Result<void> Bucket::remove_objects(TrackedCall& call, const std::vector<ListedObject>& objects,
                                    bool only_unchanged) const {
  std::vector<ListedObject> files;
  std::vector<ListedObject> markers;
  for (const ListedObject& object : objects) (object.key.ends_with('/') ? markers : files).push_back(object);
  if (files.size() == 1 && markers.empty()) {
    RAGFS_ASSIGN_OR_RETURN(const Precondition unchanged,
                           remove(call, files.front().key, only_unchanged ? files.front().etag : ""));
    if (unchanged == Precondition::met) return {};
    return fail(ErrorCode::io, files.front().key + " was modified concurrently");
  }
  // The lock of a tree must outlast its contents, including the lock files of competitors (docs/internals/locks.md).
  std::optional<ListedObject> tree_lock = extract_tree_lock(files);
  RAGFS_RETURN_IF_ERROR(remove_many(call, files, only_unchanged));
  std::ranges::sort(markers, std::greater(), &ListedObject::key);  // children before parents
  std::vector<ListedObject> last = markers;
  if (tree_lock) last.insert(last.begin(), *std::move(tree_lock));
  RAGFS_RETURN_IF_ERROR(remove_many(call, last, /*only_unchanged=*/false));
  return overwrite_undeletable_markers(*this, call, markers);
}

}  // namespace ragfs::s3
