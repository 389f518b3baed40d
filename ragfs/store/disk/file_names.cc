#include "ragfs/store/disk/file_names.h"

#include <algorithm>

#include "ragfs/store/disk/disk_config.h"

namespace ragfs {
namespace {

constexpr std::string_view kBucketIdAlphabet = "0123456789abcdef";
constexpr size_t kBucketIdDigits = 8;
constexpr std::string_view kBucketSuffixes[] = {".data", ".meta", ".tmp", ".data.bad", ".meta.bad"};
constexpr std::string_view kFixedFileNames[] = {
    kLockFileName,           kOwnerFileName, kOwnerTemporaryName,       kTombstoneFileName,
    kTombstoneTemporaryName, kProbeFileName, DiskTierConfig::kDrainName};

// Returns a name such as "0000002a.data". This function runs for every disk read, so it avoids the cost of fmt.
std::string bucket_file_name(uint32_t id, std::string_view suffix) {
  std::string name(kBucketIdDigits, '0');
  for (size_t at = kBucketIdDigits; id != 0; id >>= 4) name[--at] = kBucketIdAlphabet[id & 15];
  return name.append(suffix);
}

bool is_bucket_file_name(std::string_view name) {
  if (name.find_first_not_of(kBucketIdAlphabet) != kBucketIdDigits) return false;
  return std::ranges::count(kBucketSuffixes, name.substr(kBucketIdDigits)) != 0;
}

}  // namespace

std::string bucket_data_name(uint32_t id) { return bucket_file_name(id, ".data"); }
std::string bucket_meta_name(uint32_t id) { return bucket_file_name(id, ".meta"); }
std::string bucket_temporary_name(uint32_t id) { return bucket_file_name(id, ".tmp"); }

bool is_cache_file_name(std::string_view name) {
  return is_bucket_file_name(name) || std::ranges::count(kFixedFileNames, name) != 0;
}

}  // namespace ragfs
