#include "ragfs/cache/blocks/file_blocks.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "ragfs/cache/coherence/cache_writer.h"
#include "ragfs/cache/coherence/validation.h"

namespace ragfs {

bool FileBlocks::applies_to(const MountCacheState& mount, const FileMeta& meta) {
  const BlockConfig& config = mount.blocks();
  return config.enabled() && meta.size > config.small_file_bytes() && !meta.version.empty();
}

FileBlocks::FileBlocks(const MountCacheState& mount, CacheTiers& tiers, const CacheClock& clock, PathView path,
                       FileMeta meta, const ReadStart& start)
    : mount_(mount),
      tiers_(tiers),
      clock_(clock),
      path_(path),
      meta_(std::move(meta)),
      start_(start),
      key_(tiers.key(mount.cache_path(path), ObjectKind::file)),
      // A block takes at most half of the provider's size limit for a value, which leaves room for the entry's header.
      block_bytes_(std::clamp<uint64_t>(std::bit_floor(tiers.provider().capabilities().max_value_bytes / 2), 1,
                                        mount.blocks().block_bytes)),
      purges_(tiers.purges()) {
  tiers.note_blocks(key_, (meta_.size + block_bytes_ - 1) / block_bytes_);
}

EnvelopeInfo FileBlocks::describe(uint64_t offset) const {
  EnvelopeInfo info = describe_entry(mount_.cache_path(path_), ObjectKind::file, meta_, start_, clock_);
  info.part = FilePart::block;
  info.block_offset = offset;
  return info;
}

Validity FileBlocks::check(Stamp stamp) const {
  const bool has_view = start_.stamp.epoch != 0;
  return has_view ? mount_.cache_path(path_).check_entry(ObjectKind::file, stamp) : Validity::unconfirmed;
}

bool FileBlocks::is_valid(const EnvelopeInfo& block) const {
  const Validity validity = validate_entry(mount_.cache_path(path_), block, check(stamp_of(block)));
  if (validity == Validity::valid) return true;
  // Accept a block that needs a revalidation without sending or queueing a request for it. The block has the same
  // version as the entry that holds the file's attributes, so it is enough that readers revalidate that entry.
  if (validity != Validity::revalidate_after_serving && !needs_revalidation(validity)) return false;
  // If the file was cached right after a change, a second change may have left its version the same (is_racy()). Accept
  // such a block only if the backend never reuses a version. The call passes no data, so it returns false for a version
  // that is a hash of the content: one block is not enough to compute that hash.
  return !is_racy(block) || mount_.backend().proves_content(block.version, "");
}

std::optional<Bytes> FileBlocks::accept(const std::optional<Bytes>& object, uint64_t offset, bool verify) const {
  const std::optional<DecodedEnvelope> decoded = object ? decode_envelope(object->view(), verify) : std::nullopt;
  if (!decoded) return std::nullopt;
  const EnvelopeInfo& info = decoded->info;
  const bool is_this_file = info.identity_hash == mount_.identity()->identity_hash && info.path == path_.text() &&
                            info.version == meta_.version && info.size == meta_.size;
  const bool is_this_block =
      info.part == FilePart::block && info.block_offset == offset && decoded->payload.size() == size_at(offset);
  if (!is_this_file || !is_this_block || !is_valid(info)) return std::nullopt;
  return object->slice(object->size() - decoded->payload.size());
}

bool FileBlocks::is_in_memory(uint64_t offset) const {
  const uint64_t hash = KeySpace::block_key_hash(key_, offset / block_bytes_);
  return tiers_.near() != nullptr ? tiers_.near()->may_hold(hash) : tiers_.provider().may_hold(hash);
}

std::optional<Bytes> FileBlocks::get_near(const CacheKey& key, uint64_t offset, bool is_use) const {
  NearTier* const near = tiers_.near();
  if (near == nullptr) return std::nullopt;
  std::optional<Bytes> block = accept(near->get(key, !is_use), offset, false);
  if (block) near->count(NearCounter::hits);
  return block;
}

std::optional<Bytes> FileBlocks::accept_from_provider(const CacheKey& key, const std::optional<Bytes>& object,
                                                      uint64_t offset) const {
  // Verify the checksum only for a remote provider. The embedded provider itself verifies what it reads from a disk.
  std::optional<Bytes> block = accept(object, offset, !tiers_.provider().capabilities().zero_copy);
  if (block && tiers_.near() != nullptr && !mount_.blocks().is_short_lived) {
    tiers_.near()->put(key, {.payload = object->view()}, {.ttl_ms = clock_.ttl_ms()});
  }
  return block;
}

GetResult FileBlocks::get(uint64_t offset, bool is_use, Deadline deadline) const {
  const CacheKey key = KeySpace::block_key(key_, offset / block_bytes_);
  if (std::optional<Bytes> block = get_near(key, offset, is_use)) return block;
  GuardedProvider& provider = tiers_.provider();
  GetResult object = is_use ? provider.get(key, deadline) : std::move(provider.peek_many({&key, 1}, deadline).front());
  if (!object) return object;
  return accept_from_provider(key, *object, offset);
}

std::vector<Bytes> FileBlocks::get_all(Extent extent, Deadline deadline) const {
  std::vector<Bytes> blocks;
  std::vector<CacheKey> keys;  // the keys of the blocks that the near cache (NearTier) lacks
  std::vector<uint64_t> offsets;
  for (uint64_t offset = extent.begin; offset < extent.end; offset += block_bytes_) {
    const CacheKey key = KeySpace::block_key(key_, offset / block_bytes_);
    blocks.push_back(get_near(key, offset, /*is_use=*/true).value_or(Bytes()));
    if (!blocks.back().empty()) continue;
    keys.push_back(key);
    offsets.push_back(offset);
  }
  GuardedProvider& provider = tiers_.provider();
  const size_t batch_size = provider.capabilities().batch_get ? mount_.blocks().blocks_per_get : 1;
  for (size_t next = 0; next < keys.size();) {
    const auto batch = std::span<const CacheKey>(keys).subspan(next, std::min(batch_size, keys.size() - next));
    const std::vector<GetResult> objects = batch.size() == 1 ? std::vector<GetResult>{provider.get(batch[0], deadline)}
                                                             : provider.get_many(batch, deadline);
    for (const GetResult& object : objects) {
      if (!object) return blocks;
      const uint64_t index = (offsets[next] - extent.begin) / block_bytes_;
      blocks[index] = accept_from_provider(keys[next], *object, offsets[next]).value_or(Bytes());
      ++next;
    }
  }
  return blocks;
}

bool FileBlocks::has_all(Extent extent, Deadline deadline) const {
  if (extent.size() == 0) return true;
  extent = extent.aligned(block_bytes_);
  uint64_t distant_bytes = 0;
  for (uint64_t offset = extent.begin; offset < extent.end; offset += block_bytes_) {
    if (!is_in_memory(offset)) distant_bytes += block_bytes_;
    if (distant_bytes > mount_.blocks().max_ahead_bytes()) return false;
  }
  // Test the last block first, because a partly cached file usually lacks its end, so the loop can stop early.
  for (uint64_t end = extent.end; end > extent.begin; end -= block_bytes_) {
    const GetResult block = get(end - block_bytes_, /*is_use=*/false, deadline);
    if (!block || !*block) return false;
  }
  return true;
}

void FileBlocks::put(uint64_t offset, std::string_view data, uint64_t streamed_bytes, Deadline deadline) const {
  GuardedProvider& provider = tiers_.provider();
  const BlockConfig& config = mount_.blocks();
  if (config.is_short_lived && !provider.capabilities().outlives_process) return;
  if (!provider.capabilities().zero_copy) {
    data =
        data.substr(0, config.sequential_cutoff_bytes() - std::min(streamed_bytes, config.sequential_cutoff_bytes()));
  }
  for (; offset < meta_.size && data.size() >= size_at(offset); offset += block_bytes_) {
    // Stop after a mutation or a purge. Also stop if the provider's last call has failed, so that the reader does not
    // wait for a second timeout.
    if (check(start_.stamp) >= Validity::changed || tiers_.purges() != purges_ || provider.last_call_failed()) return;
    const std::string_view payload = data.substr(0, size_at(offset));
    const std::string header = encode_envelope(describe(offset), payload);
    const CacheKey key = KeySpace::block_key(key_, offset / block_bytes_);
    if (!provider.put(key, {header, payload}, {.ttl_ms = clock_.ttl_ms()}, deadline)) return;
    data.remove_prefix(payload.size());
  }
}

}  // namespace ragfs
