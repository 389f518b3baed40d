#include "ragfs/backends/s3/objects/epoch_object.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/requests/s3_xml.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// Any other content, even a damaged one, stands for a tree that had files. That is the safe assumption.
constexpr std::string_view kNewTreeText = "new tree\n";

Result<std::optional<Takeover>> read_takeover(const Bucket& bucket, const Context& ctx, const std::string& key) {
  RAGFS_ASSIGN_OR_RETURN(S3Response response, bucket.send(ctx, Bucket::get_request(key, 0, 0)));
  const int64_t date_ns = parse_http_time(response.http.header("date"));
  const int64_t modified_ns = parse_http_time(response.http.header("last-modified"));
  RAGFS_ASSIGN_OR_RETURN(const auto content, bucket.parse_get(std::move(response)));
  if (!content) return std::nullopt;
  const int64_t now_ns = date_ns != 0 ? date_ns : Clock::system().wall_ns();
  const int64_t age_ns = modified_ns == 0 ? 0 : now_ns - modified_ns - kNsPerSec;  // the headers have whole seconds
  return Takeover{.had_files = content->data.view() != kNewTreeText, .age_ns = std::max<int64_t>(age_ns, 0)};
}

Result<bool> tree_has_files(const Bucket& bucket, const Context& ctx, const std::string& base) {
  constexpr size_t kSampledObjects = 16;
  Bucket::FirstObjects objects = std::move(bucket.first_objects(ctx, {base}, kSampledObjects).front());
  RAGFS_RETURN_IF_ERROR(objects);
  const auto is_file = [&](const ListedObject& object) {
    return object.key.size() > base.size() && !is_own_object(object.key.substr(base.size()));
  };
  return objects->size() >= kSampledObjects || std::ranges::any_of(*objects, is_file);
}

}  // namespace

Result<StoredEpoch> EpochObject::read_epoch(Deadline deadline) {
  const Context ctx{.deadline = deadline};
  RAGFS_ASSIGN_OR_RETURN(const auto content,
                         bucket_.parse_get(bucket_.send(ctx, Bucket::get_request(codec_.epoch_key(), 0, 0))));
  if (!content) return StoredEpoch();
  EpochVersion version{.exists = true};
  if (!content->meta.etag.empty()) version.tag = content->meta.etag;
  return StoredEpoch{content->data.str(), std::move(version)};
}

Result<bool> EpochObject::swap_epoch(const EpochVersion& version, std::string_view bytes, Deadline deadline) {
  const Context ctx{.deadline = deadline};
  RAGFS_ASSIGN_OR_RETURN(const bool supported, supports_put_conditions(bucket_, ctx));
  if (!supported) {
    return fail(ErrorCode::not_supported,
                fmt::format("s3 PUT {}: the store does not enforce conditional writes", codec_.epoch_key()));
  }
  if (version.exists && !version.tag) return false;  // the write would have no condition
  TrackedCall call{ctx};
  const Bucket::PutResult written = bucket_.put(call, codec_.epoch_key(), bytes,
                                                {.only_new = !version.exists,
                                                 .only_if_etag = version.tag.value_or(""),
                                                 .content_type = "text/plain",
                                                 .confirm = false});
  if (written) return written->has_value();
  if (written.error().code == ErrorCode::not_found && version.exists) return false;  // the record was deleted
  return std::unexpected(written.error());
}

std::string EpochObject::find_enclosing_tree(Deadline deadline) {
  const std::string& base = codec_.base();
  std::vector<std::string> prefixes;
  for (size_t size = 0; size < base.size(); ++size) {
    if (size == 0 || base[size - 1] == '/') prefixes.push_back(base.substr(0, size));
  }
  std::string found;
  bucket_.send_all(
      Context{.deadline = deadline}, prefixes.size(),
      [&](size_t i) { return Bucket::get_request(prefixes[i] + std::string(kEpochRecordName), 0, 0); },
      [&](size_t i, Result<S3Response> response) {
        if (response && response->ok()) {
          found = fmt::format("s3://{}/{}", bucket_.endpoint().config.bucket, prefixes[i]);
        }
      });
  return found;
}

Result<Takeover> EpochObject::record_takeover(Deadline deadline) {
  const Context ctx{.deadline = deadline};
  const std::string key = codec_.takeover_key();
  RAGFS_ASSIGN_OR_RETURN(const auto recorded, read_takeover(bucket_, ctx, key));
  if (recorded) return *recorded;
  RAGFS_ASSIGN_OR_RETURN(const bool has_files, tree_has_files(bucket_, ctx, codec_.base()));
  TrackedCall call{ctx};
  const PutOptions options{
      .only_new = true, .content_type = "text/plain", .may_drop_condition = true, .confirm = false};
  RAGFS_RETURN_IF_ERROR(bucket_.put(call, key, has_files ? "existing tree\n" : kNewTreeText, options));
  // Another replica may have been faster.
  RAGFS_ASSIGN_OR_RETURN(const auto first, read_takeover(bucket_, ctx, key));
  return first.value_or(Takeover{.had_files = has_files});
}

}  // namespace ragfs::s3
