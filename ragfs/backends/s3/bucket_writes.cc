// What changes a bucket: objects written whole or in parts, deleted, copied inside the store.
#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/s3/bucket.h"
#include "ragfs/base/random.h"

namespace ragfs::s3 {
namespace {

constexpr size_t kMaxDeletedAtOnce = 1000;
constexpr size_t kMaxParts = 10'000;
constexpr int kMaxCopyAttempts = 5;
constexpr size_t kMaxWriteIdBytes = 16 * 37 - 1;  // 16 of them; S3 keeps 2 KB of such headers

// Stores that keep objects as files refuse what would be a file and a directory at once; each has its own words.
std::optional<ErrorCode> refusal_of(const S3Answer& answer) {
  const std::string code = answer.error ? answer.error->code : "";
  if (code == "ObjectParentIsFile" || code == "XMinioParentIsObject") return ErrorCode::not_a_directory;
  if (code == "ExistingObjectIsDirectory" || code == "XMinioObjectExistsAsDirectory") return ErrorCode::is_a_directory;
  return std::nullopt;
}

// The headers of a write; `id` tells it from others when its condition fails at a second attempt. Who writes after it
// passes the id on, so that it is found then too.
Pairs headers_of(const PutOptions& options, std::string& id) {
  Pairs headers;
  headers.emplace_back("content-type",
                       options.content_type.empty() ? "application/octet-stream" : options.content_type);
  if (options.only_new || !options.only_if_etag.empty()) {
    id = random_uuid();
    const std::string ids = options.write_ids.empty() ? id : id + "," + options.write_ids;
    headers.emplace_back(kWriteIdHeader, ids.substr(0, kMaxWriteIdBytes));
  }
  return headers;
}

S3Request request_remove(const std::string& key, const std::string& only_if_etag) {
  S3Request request{.method = "DELETE", .key = key};
  if (!only_if_etag.empty()) request.headers.emplace_back("if-match", fmt::format("\"{}\"", only_if_etag));
  return request;
}

void add_conditions(const PutOptions& options, Pairs& headers) {
  if (options.only_new) headers.emplace_back("if-none-match", "*");
  if (!options.only_if_etag.empty()) headers.emplace_back("if-match", fmt::format("\"{}\"", options.only_if_etag));
}

}  // namespace

// --- writes ---

Result<std::vector<std::string>> Bucket::send_parts(ObjectCalls& calls, const Upload& upload,
                                                    const std::string& upload_id) const {
  std::vector<std::string> etags(upload.count);
  const auto make = [&](size_t i) {
    S3Request request = upload.part(i);
    request.query = {{"partNumber", std::to_string(i + 1)}, {"uploadId", upload_id}};
    return request;
  };
  const Result<void> sent = ask_all(calls, upload.count, make, [&](size_t i, Result<S3Answer> done) -> Result<void> {
    if (!done) return std::unexpected(std::move(done.error()));
    if (!done->ok()) return std::unexpected(error_of(*done, fmt::format("part {} of {}", i + 1, upload.key), config()));
    etags[i] = without_quotes(done->http.header("etag"));
    if (!etags[i].empty()) return {};
    const Result<Stored> copied = parse_stored(done->http.body);  // a part that was copied
    if (!copied) return std::unexpected(copied.error());
    etags[i] = copied->etag;
    return {};
  });
  if (!sent) return std::unexpected(sent.error());
  return etags;
}

Result<S3Answer> Bucket::send_upload(ObjectCalls& calls, const Upload& upload, const PutOptions& options,
                                     Sent& sent) const {
  S3Request begin{.method = "POST", .key = upload.key, .query = {{"uploads", ""}}};
  begin.headers = headers_of(options, sent.id);
  Result<S3Answer> answer = calls.wait(calls.start(std::move(begin)));
  if (!answer || !answer->ok()) return answer;
  const Result<std::string> upload_id = parse_upload_id(answer->http.body);
  if (!upload_id) return std::unexpected(upload_id.error());

  const Result<std::vector<std::string>> etags = send_parts(calls, upload, *upload_id);
  const std::string body = etags ? make_complete_body(*etags) : "";
  if (etags) {
    S3Request complete{.method = "POST", .key = upload.key, .body = body, .is_slow = true};
    complete.query = {{"uploadId", *upload_id}};
    add_conditions(options, complete.headers);
    answer = calls.wait(calls.start(std::move(complete)));
    if (answer && answer->ok()) {
      if (const Result<Stored> stored = parse_stored(answer->http.body)) sent.meta.etag = stored->etag;
      return answer;
    }
    if (answer && answer->status == 404 && answer->left_attempt) {
      // Completed at an attempt that was not answered: the upload is gone, the object is there.
      answer->status = sent.id.empty() ? 200 : 412;
      return answer;
    }
  }
  // What was sent would be kept, and paid for, for ever. Whether this succeeds changes nothing about the answer.
  (void)calls.wait(calls.start({.method = "DELETE", .key = upload.key, .query = {{"uploadId", *upload_id}}}));
  if (!etags) return std::unexpected(etags.error());
  return answer;
}

Bucket::Sent Bucket::send_upload(TrackedCall& call, const Upload& upload, const PutOptions& options) const {
  Sent sent{"", fail(ErrorCode::internal, "not sent"), {}};
  sent.meta.size = upload.size;
  Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, call);
  sent.answer = calls ? send_upload(*calls, upload, options, sent) : std::unexpected(calls.error());
  return sent;
}

Bucket::Sent Bucket::send_large(TrackedCall& call, const Put& put) const {
  const uint64_t part_bytes = std::max(config().part_bytes, put.data.size() / kMaxParts + 1);
  const auto part = [&](size_t i) {
    return S3Request{.method = "PUT", .key = put.key, .body = put.data.substr(i * part_bytes, part_bytes)};
  };
  const size_t count = (put.data.size() + part_bytes - 1) / part_bytes;
  return send_upload(call, {put.key, put.data.size(), count, part}, put.options);
}

std::vector<Bucket::Written> Bucket::put_many(TrackedCall& call, const std::vector<Put>& puts) const {
  std::vector<Sent> sent;
  std::vector<std::string> keys;
  std::vector<size_t> small;
  for (size_t i = 0; i < puts.size(); ++i) {
    keys.push_back(puts[i].key);
    if (puts[i].data.size() > config().part_bytes) {
      sent.push_back(send_large(call, puts[i]));
      continue;
    }
    sent.push_back({"", fail(ErrorCode::internal, "not sent"), {}});
    sent.back().meta.size = puts[i].data.size();
    small.push_back(i);
  }
  const auto make = [&](size_t n) {
    const Put& put = puts[small[n]];
    S3Request request{.method = "PUT", .key = put.key, .body = put.data.data() == nullptr ? "" : put.data};
    request.headers = headers_of(put.options, sent[small[n]].id);
    add_conditions(put.options, request.headers);
    return request;
  };
  const auto take = [&](size_t n, Result<S3Answer> answer) -> Result<void> {
    Sent& one = sent[small[n]];
    one.answer = std::move(answer);
    if (one.answer) one.meta.etag = without_quotes(one.answer->http.header("etag"));
    return {};
  };
  if (!small.empty()) {
    Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, call);
    if (!calls) {
      for (const size_t i : small) sent[i].answer = std::unexpected(calls.error());
    } else {
      (void)ask_all(*calls, small.size(), make, take);  // fails only where take does
    }
  }
  return settle(call.ctx, keys, std::move(sent));
}

std::vector<Bucket::Written> Bucket::settle(const Context& ctx, const std::vector<std::string>& keys,
                                            std::vector<Sent> sent) const {
  std::vector<Written> there(sent.size());
  std::vector<size_t> asked;
  for (size_t i = 0; i < sent.size(); ++i) {
    const Result<S3Answer>& answer = sent[i].answer;
    if (!answer) continue;
    const bool of_use = answer->ok() ? config().confirm_writes : answer->status == 412 && answer->left_attempt;
    if (of_use) asked.push_back(i);
  }
  if (!asked.empty()) {
    Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, ctx);
    if (calls) {
      (void)ask_all(
          *calls, asked.size(), [&](size_t n) { return request_head(keys[asked[n]]); },
          [&](size_t n, Result<S3Answer> answer) -> Result<void> {
            there[asked[n]] = meta_of(std::move(answer));
            return {};
          });
    }
  }
  std::vector<Written> written;
  written.reserve(sent.size());
  for (size_t i = 0; i < sent.size(); ++i) written.push_back(judge(keys[i], sent[i], there[i]));
  return written;
}

// `there` is what a HEAD said after the write, or nothing.
Bucket::Written Bucket::judge(const std::string& key, Sent& sent, const Written& there) const {
  if (!sent.answer) return std::unexpected(sent.answer.error());
  const S3Answer& answer = *sent.answer;
  if (answer.status == 412) {
    // Did the attempt without an answer make the condition false?
    if (answer.left_attempt && !there) return std::unexpected(there.error());
    const size_t place = answer.left_attempt && *there ? (*there)->write_ids.find(sent.id) : std::string::npos;
    if (place == std::string::npos) return std::nullopt;
    if (place == 0) return there;
    // Somebody has written since: what a HEAD tells is no more about this write.
    return ObjectMeta{.size = sent.meta.size, .exact = false};
  }
  if (!answer.ok()) {
    if (const auto refusal = refusal_of(answer)) return fail(*refusal, key);
    return std::unexpected(error_of(answer, "PUT " + key, config()));
  }
  // It is written, whatever became of the question for its time.
  if (there && *there && (*there)->etag == sent.meta.etag && (*there)->size == sent.meta.size) return there;
  sent.meta.exact = false;
  sent.meta.mtime_ns = parse_http_time(answer.http.header("date"));
  return sent.meta;
}

// --- deletions ---

Result<bool> Bucket::remove(TrackedCall& call, const std::string& key, const std::string& only_if_etag) const {
  Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, call);
  if (!calls) return std::unexpected(std::move(calls.error()));
  const Result<S3Answer> answer = calls->wait(calls->start(request_remove(key, only_if_etag)));
  if (answer && answer->status == 412) return false;
  if (Result<void> gone = removed_of(answer, key); !gone) return std::unexpected(std::move(gone.error()));
  return true;
}

Result<void> Bucket::removed_of(const Result<S3Answer>& answer, std::string_view what) const {
  if (!answer) return std::unexpected(answer.error());
  if (answer->ok() || answer->status == 404) return {};
  return std::unexpected(error_of(*answer, fmt::format("DELETE {}", what), config()));
}

Result<bool> Bucket::remove_in_batches(ObjectCalls& calls, std::span<const ListedObject> objects, bool only_unchanged,
                                       std::vector<FailedKey>& left) const {
  std::vector<std::string> bodies;
  for (size_t i = 0; i < objects.size(); i += kMaxDeletedAtOnce) {
    const auto batch = objects.subspan(i, std::min(kMaxDeletedAtOnce, objects.size() - i));
    bodies.push_back(make_delete_body(batch, only_unchanged));
  }
  const auto make = [&](size_t i) {
    S3Request request{.method = "POST", .query = {{"delete", ""}}, .body = bodies[i]};
    request.headers.emplace_back("content-md5", md5_base64(bodies[i]));
    return request;
  };
  bool understood = true;
  const Result<void> done = ask_all(calls, bodies.size(), make, [&](size_t /*i*/, Result<S3Answer> answer) {
    if (answer && answer->error && answer->error->code == "MalformedXML") understood = false;
    if (Result<void> fine = removed_of(answer, "of many keys"); !fine) return fine;
    Result<std::vector<FailedKey>> failed = parse_deleted(answer->http.body);
    if (!failed) return Result<void>(std::unexpected(std::move(failed.error())));
    std::ranges::copy_if(*failed, std::back_inserter(left), [](const auto& key) { return key.code != "NoSuchKey"; });
    return Result<void>();
  });
  if (!understood && only_unchanged) return false;
  if (!done) return std::unexpected(done.error());
  return true;
}

Result<void> Bucket::remove_singly(ObjectCalls& calls, std::span<const ListedObject> objects, bool only_unchanged,
                                   std::vector<FailedKey>& left) const {
  const auto make = [&](size_t i) { return request_remove(objects[i].key, only_unchanged ? objects[i].etag : ""); };
  return ask_all(calls, objects.size(), make, [&](size_t i, const Result<S3Answer>& answer) -> Result<void> {
    if (!answer || answer->status != 412) return removed_of(answer, objects[i].key);
    left.push_back({objects[i].key, "PreconditionFailed", "it was written meanwhile"});
    return {};
  });
}

Result<void> Bucket::remove_many(TrackedCall& call, std::span<const ListedObject> objects, bool only_unchanged) const {
  if (objects.empty()) return {};
  Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, call);
  if (!calls) return std::unexpected(std::move(calls.error()));
  std::vector<FailedKey> left;
  if (config().batch_delete) {
    Result<bool> done = remove_in_batches(*calls, objects, only_unchanged, left);
    // Not every store knows conditions there.
    if (done && !*done) done = remove_in_batches(*calls, objects, false, left);
    if (!done) return std::unexpected(std::move(done.error()));
  } else if (Result<void> done = remove_singly(*calls, objects, only_unchanged, left); !done) {
    return done;
  }
  if (left.empty()) return {};
  const FailedKey& first = left.front();
  return fail(first.code == "AccessDenied" ? ErrorCode::permission_denied : ErrorCode::io,
              fmt::format("s3: {} of {} keys were not deleted, the first is {}: {}: {}", left.size(), objects.size(),
                          first.key, first.code, first.message));
}

// --- copies ---

S3Request Bucket::request_copy(const std::string& from, const std::string& to) const {
  S3Request request{.method = "PUT", .key = to, .body = "", .is_slow = true};
  request.headers.emplace_back("x-amz-copy-source", "/" + config().bucket + "/" + uri_encode(from, true));
  return request;
}

Result<ObjectMeta> Bucket::copied_of(const Copy& copy, Result<S3Answer> answer) const {
  if (!answer) return std::unexpected(std::move(answer.error()));
  if (const auto refusal = refusal_of(*answer)) return fail(*refusal, copy.to);
  if (!answer->ok()) {
    return std::unexpected(error_of(*answer, fmt::format("copying {} to {}", copy.from, copy.to), config()));
  }
  Result<Stored> made = parse_stored(answer->http.body);
  if (!made) return std::unexpected(std::move(made.error()));
  return ObjectMeta{
      .size = copy.size, .mtime_ns = made->mtime_ns, .etag = std::move(made->etag), .exact = made->mtime_ns != 0};
}

std::vector<Result<ObjectMeta>> Bucket::copy(TrackedCall& call, const std::vector<Copy>& copies, OnFailure then) const {
  std::vector<Result<ObjectMeta>> made(copies.size(), fail(ErrorCode::cancelled, "another copy failed"));
  std::vector<size_t> small;
  for (size_t i = 0; i < copies.size(); ++i) {
    if (copies[i].size <= config().most_copy_bytes) {
      small.push_back(i);
      continue;
    }
    made[i] = copy_large(call, copies[i]);
    if (!made[i] && then == OnFailure::stop) return made;
  }
  Result<ObjectCalls> calls = ObjectCalls::begin(*endpoint_, call);
  if (!calls) {
    for (const size_t i : small) made[i] = std::unexpected(calls.error());
    return made;
  }
  (void)ask_all(
      *calls, small.size(), [&](size_t n) { return request_copy(copies[small[n]].from, copies[small[n]].to); },
      [&](size_t n, Result<S3Answer> answer) -> Result<void> {
        Result<ObjectMeta>& one = made[small[n]];
        one = copied_of(copies[small[n]], std::move(answer));
        if (one || then == OnFailure::go_on) return {};
        return std::unexpected(one.error());
      });
  return made;
}

// Parts of two contents would make neither: when the source is replaced on the way, all begins again.
Result<ObjectMeta> Bucket::copy_large(TrackedCall& call, Copy wanted) const {
  for (int attempt = 1;; ++attempt) {
    Result<ObjectMeta> made = copy_in_parts(call, wanted);
    const bool may_be_refused = !made && made.error().code == ErrorCode::io;
    if (!may_be_refused || attempt == kMaxCopyAttempts) return made;
    Result<std::optional<ObjectMeta>> source = head(call.ctx, wanted.from);
    if (!source || !*source || (*source)->etag == wanted.etag) return made;
    wanted.size = (*source)->size;
    wanted.etag = std::move((*source)->etag);
    if (wanted.size <= config().most_copy_bytes) return std::move(copy(call, {wanted}, OnFailure::stop).front());
  }
}

Result<ObjectMeta> Bucket::copy_in_parts(TrackedCall& call, const Copy& copy) const {
  const uint64_t part_bytes = std::max(config().copy_part_bytes, copy.size / kMaxParts + 1);
  const auto part = [&](size_t i) {
    S3Request request = request_copy(copy.from, copy.to);
    const uint64_t first = i * part_bytes;
    request.headers.emplace_back("x-amz-copy-source-range",
                                 fmt::format("bytes={}-{}", first, std::min(first + part_bytes, copy.size) - 1));
    if (!copy.etag.empty()) {
      request.headers.emplace_back("x-amz-copy-source-if-match", fmt::format("\"{}\"", copy.etag));
    }
    return request;
  };
  const size_t parts = (copy.size + part_bytes - 1) / part_bytes;
  std::vector<Sent> sent;
  sent.push_back(send_upload(call, {copy.to, copy.size, parts, part}, {}));
  Written done = std::move(settle(call.ctx, {copy.to}, std::move(sent)).front());
  if (!done) return std::unexpected(std::move(done.error()));
  if (!*done) return fail(ErrorCode::io, copy.to + " was changed while it was copied to");
  return **std::move(done);
}

}  // namespace ragfs::s3
