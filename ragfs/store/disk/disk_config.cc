#include "ragfs/store/disk/disk_config.h"

#include <fmt/format.h>

#include <string_view>

namespace ragfs {

Result<void> DiskTierConfig::validate() const {
  const auto invalid = [](std::string_view field, uint64_t value, std::string_view allowed) {
    return fail(ErrorCode::config, fmt::format("{} is {}; allowed: {}", field, value, allowed));
  };
  if (directory.empty()) return fail(ErrorCode::config, "directory is empty; specify an existing directory");
  if (bucket_bytes < kMinBucketBytes || bucket_bytes > kMaxBucketBytes) {
    return invalid("bucket_bytes", bucket_bytes, "64 KiB to 1 GiB");
  }
  if (capacity_bytes < 4 * bucket_bytes) return invalid("capacity_bytes", capacity_bytes, "at least four buckets");
  if (read_threads < 1 || read_threads > 256) return invalid("read_threads", read_threads, "1 to 256");
  if (read_queue < 1 || read_queue > 65'536) return invalid("read_queue", read_queue, "1 to 65536");
  if (hang_timeout_ms < 1) return fail(ErrorCode::config, "hang_timeout_ms is below 1");
  if (syncfs_interval_ms < 1) return fail(ErrorCode::config, "syncfs_interval_ms is below 1");
  if (max_tombstones < 16) return invalid("max_tombstones", max_tombstones, "at least 16");
  if (max_buckets < 4) return invalid("max_buckets", max_buckets, "at least 4");
  if (clock == nullptr) return fail(ErrorCode::config, "clock is not set");
  return {};
}

}  // namespace ragfs
