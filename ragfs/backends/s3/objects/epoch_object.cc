#include "ragfs/backends/s3/objects/epoch_object.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/backends/s3/requests/s3_xml.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {
namespace {

// The takeover object is empty once the upgrade period is complete. This text is only for people.
constexpr std::string_view kStartedText = "RAGFS has started an upgrade period.\n";

struct Takeover {
  bool is_complete = false;
  int64_t age_ns = 0;  // by the store's clock; rounded down
};

Result<std::optional<Takeover>> read_takeover(const Bucket& bucket, const Context& ctx, const std::string& key) {
  RAGFS_ASSIGN_OR_RETURN(S3Response response, bucket.send(ctx, Bucket::get_request(key, 0, 0)));
  const int64_t date_ns = parse_http_time(response.http.header("date"));
  const int64_t modified_ns = parse_http_time(response.http.header("last-modified"));
  RAGFS_ASSIGN_OR_RETURN(const auto content, bucket.parse_get(std::move(response)));
  if (!content) return std::nullopt;
  const int64_t now_ns = date_ns != 0 ? date_ns : Clock::system().wall_ns();
  const int64_t age_ns = modified_ns == 0 ? 0 : now_ns - modified_ns - kNsPerSec;  // the headers have whole seconds
  return Takeover{.is_complete = content->data.view().empty(), .age_ns = std::max<int64_t>(age_ns, 0)};
}

Result<void> write_takeover(const Bucket& bucket, const Context& ctx, const std::string& key, std::string_view text,
                            bool only_new) {
  TrackedCall call{ctx};
  RAGFS_RETURN_IF_ERROR(
      bucket.put(call, key, text,
                 {.only_new = only_new, .content_type = "text/plain", .may_drop_condition = true, .confirm = false}));
  return {};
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

Result<EpochStore::Swap> EpochObject::swap_epoch(const EpochVersion& version, std::string_view bytes,
                                                 Deadline deadline) {
  const Context ctx{.deadline = deadline};
  RAGFS_ASSIGN_OR_RETURN(const bool supported, supports_put_conditions(bucket_, ctx));
  if (!supported) {
    return fail(ErrorCode::not_supported,
                fmt::format("s3 PUT {}: the store does not enforce conditional writes", codec_.epoch_key()));
  }
  if (version.exists && !version.tag) return Swap::conflict;  // the write would have no condition
  TrackedCall call{ctx};
  const Bucket::PutResult written = bucket_.put(call, codec_.epoch_key(), bytes,
                                                {.only_new = !version.exists,
                                                 .only_if_etag = version.tag.value_or(""),
                                                 .content_type = "text/plain",
                                                 .confirm = false});
  if (written) return written->is_stored() ? Swap::written : Swap::conflict;
  if (written.error().code == ErrorCode::not_found && version.exists) return Swap::conflict;  // the record was deleted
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

Result<int64_t> EpochObject::join_upgrade_period(int64_t period_ns, Deadline deadline) {
  const Context ctx{.deadline = deadline};
  const std::string key = codec_.takeover_key();
  RAGFS_ASSIGN_OR_RETURN(const auto recorded, read_takeover(bucket_, ctx, key));
  if (recorded && recorded->is_complete) return 0;
  if (recorded && recorded->age_ns < period_ns) return period_ns - recorded->age_ns;
  RAGFS_ASSIGN_OR_RETURN(const bool has_files, tree_has_files(bucket_, ctx, codec_.base()));
  RAGFS_RETURN_IF_ERROR(write_takeover(bucket_, ctx, key, has_files ? kStartedText : "", /*only_new=*/!recorded));
  // The files may be those of a faster replica, which found a new tree.
  RAGFS_ASSIGN_OR_RETURN(const auto current, read_takeover(bucket_, ctx, key));
  return current && current->is_complete ? 0 : period_ns;
}

Result<void> EpochObject::complete_upgrade_period(Deadline deadline) {
  return write_takeover(bucket_, {.deadline = deadline}, codec_.takeover_key(), "", /*only_new=*/false);
}

}  // namespace ragfs::s3
