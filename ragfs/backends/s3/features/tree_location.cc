#include "ragfs/backends/s3/features/tree_location.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs::s3 {
namespace {

// Whether the root of the bucket holds anything but the derived prefix and the records of RAGFS.
Result<bool> root_has_other_entries(const Bucket& bucket, const Context& ctx) {
  const std::string derived = bucket.config().prefix + "/";
  const auto is_other = [&](const std::string& key) {
    return !key.starts_with(derived) && !key.starts_with(kReservedPrefix);
  };
  bool found = false;
  RAGFS_RETURN_IF_ERROR(bucket.list(ctx, "", /*by_directory=*/true, [&](ListingPage&& page) {
    found =
        std::ranges::any_of(page.prefixes, is_other) || std::ranges::any_of(page.objects, is_other, &ListedObject::key);
    return !found;
  }));
  return found;
}

}  // namespace

Result<bool> is_tree_at_bucket_root(const Bucket& bucket, TreeKind kind) {
  const S3Config& config = bucket.config();
  // Other programs may use the root too, so only keys that OpenViking or RAGFS creates show that a tree is there.
  std::vector<std::string> prefixes = {config.prefix + "/"};
  if (kind == TreeKind::backup) {
    prefixes.emplace_back(kMirrorRecordPath.substr(1));
  } else {
    prefixes.insert(prefixes.end(),
                    {std::string(kStorageGuardName), "_system/", "default/resources/", std::string(kEpochRecordName)});
  }
  const Context ctx{.deadline = Deadline::in_ms(config.stall_timeout_ms)};
  const std::vector<Bucket::FirstObjects> found = bucket.first_objects(ctx, prefixes, 1);
  // A policy may allow only one of the two places. If it allows neither, the first use of the mount reports that.
  for (const Bucket::FirstObjects& objects : found) {
    if (objects || is_denied(objects)) continue;
    Error error = objects.error();
    error.message = fmt::format("s3fs prefix is null, and the search for its files has failed: {}", error.message);
    return std::unexpected(std::move(error));
  }
  const auto exists = [](const Bucket::FirstObjects& objects) { return objects && !objects->empty(); };
  if (!exists(found.front())) return std::ranges::any_of(found, exists);
  const auto signs = std::span(found).subspan(1);
  const auto first_sign = std::ranges::find_if(signs, exists);
  if (first_sign == signs.end()) return false;
  // The epoch record, which is the last sign, remains after the files of a tree have been moved away.
  if (kind == TreeKind::primary && first_sign == signs.end() - 1) {
    RAGFS_ASSIGN_OR_RETURN(const bool has_files, root_has_other_entries(bucket, ctx));
    if (!has_files) return false;
  }
  return fail(ErrorCode::config,
              fmt::format("s3fs prefix is null, and the bucket {0} has two trees: OpenViking's own module has used "
                          "{1}/, and RAGFS 0.7 the root; set the prefix to \"{1}/\" or to \"\" to choose one",
                          config.bucket, config.prefix));
}

}  // namespace ragfs::s3
