#include "ragfs/backends/s3/features/tree_location.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs::s3 {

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
  const std::vector<Bucket::FirstObjects> found =
      bucket.first_objects({.deadline = Deadline::in_ms(config.stall_timeout_ms)}, prefixes, 1);
  // A policy may allow only one of the two places. If it allows neither, the first use of the mount reports that.
  for (const Bucket::FirstObjects& objects : found) {
    if (objects || is_denied(objects)) continue;
    Error error = objects.error();
    error.message = fmt::format("s3fs prefix is null, and the search for its files has failed: {}", error.message);
    return std::unexpected(std::move(error));
  }
  const auto exists = [](const Bucket::FirstObjects& objects) { return objects && !objects->empty(); };
  if (!exists(found.front())) return std::ranges::any_of(found, exists);
  // The epoch record remains after the files of a tree have been moved away, so it alone is no second tree.
  const auto signs = std::span(found).subspan(1, kind == TreeKind::backup ? 1 : found.size() - 2);
  if (std::ranges::none_of(signs, exists)) return false;
  return fail(ErrorCode::config,
              fmt::format("s3fs prefix is null, and the bucket {0} has two trees: OpenViking's own module has used "
                          "{1}/, and RAGFS 0.7 the root; set the prefix to \"{1}/\" or to \"\" to choose one",
                          config.bucket, config.prefix));
}

}  // namespace ragfs::s3
