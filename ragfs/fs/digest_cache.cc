#include "ragfs/fs/digest_cache.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

static_assert(std::endian::native == std::endian::little);

constexpr std::string_view kDigestsMagic = "RGFDIG01";  // ends with the version of the format
constexpr size_t kDigestsHeadBytes = kDigestsMagic.size() + sizeof(uint64_t);
using StoredDigest = std::array<uint64_t, 3>;  // file, version_hash, digest

std::string digests_head(std::string_view body) {
  const uint64_t checksum = hash64(body);
  return std::string(kDigestsMagic).append(reinterpret_cast<const char*>(&checksum), sizeof checksum);
}

}  // namespace

std::optional<uint64_t> DigestCache::find(uint64_t file, uint64_t version_hash) {
  const ForkSafeLock lock(mutex_);
  const auto found = records_.find(file);
  if (found == records_.end() || found->second.version_hash != version_hash) return std::nullopt;
  found->second.is_used = true;
  return found->second.digest;
}

void DigestCache::add(uint64_t file, uint64_t version_hash, uint64_t digest) {
  const ForkSafeLock lock(mutex_);
  if (records_.size() >= kMaxRecords && !records_.contains(file)) return;
  Record& record = records_[file];
  is_dirty_ = is_dirty_ || record.version_hash != version_hash || record.digest != digest;
  record = {version_hash, digest, /*is_used=*/true};
}

void DigestCache::drop_unused() {
  const ForkSafeLock lock(mutex_);
  if (std::erase_if(records_, [](const auto& entry) { return !entry.second.is_used; }) > 0) is_dirty_ = true;
  for (auto& [file, record] : records_) record.is_used = false;
}

size_t DigestCache::size() const {
  const ForkSafeLock lock(mutex_);
  return records_.size();
}

bool DigestCache::is_dirty() const {
  const ForkSafeLock lock(mutex_);
  return is_dirty_;
}

std::string DigestCache::encode() {
  const ForkSafeLock lock(mutex_);
  std::string encoded;
  encoded.reserve(kDigestsHeadBytes + records_.size() * sizeof(StoredDigest));
  for (const auto& [file, record] : records_) {
    const StoredDigest stored = {file, record.version_hash, record.digest};
    encoded.append(reinterpret_cast<const char*>(stored.data()), sizeof stored);
  }
  encoded.insert(0, digests_head(encoded));
  is_dirty_ = false;
  return encoded;
}

Result<void> DigestCache::merge(std::string_view encoded) {
  std::string_view body = encoded.substr(std::min(encoded.size(), kDigestsHeadBytes));
  if (body.size() % sizeof(StoredDigest) != 0 || !encoded.starts_with(digests_head(body))) {
    return fail(ErrorCode::invalid_data, "the stored digests are damaged or have an unknown format");
  }
  const ForkSafeLock lock(mutex_);
  for (; !body.empty() && records_.size() < kMaxRecords; body.remove_prefix(sizeof(StoredDigest))) {
    StoredDigest stored;
    std::memcpy(stored.data(), body.data(), sizeof stored);
    records_.try_emplace(stored[0], Record{.version_hash = stored[1], .digest = stored[2]});
  }
  return {};
}

}  // namespace ragfs
