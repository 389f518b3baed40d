#include "ragfs/backends/s3/objects/epoch_object.h"

#include <fmt/format.h>

#include "ragfs/backends/s3/features/condition_probe.h"
#include "ragfs/base/result_macros.h"

namespace ragfs::s3 {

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

}  // namespace ragfs::s3
