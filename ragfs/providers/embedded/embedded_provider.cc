#include "ragfs/providers/embedded/embedded_provider.h"

#include <algorithm>

#include "ragfs/base/result_macros.h"

namespace ragfs {

namespace {

constexpr size_t kPrefetchDistance = 8;  // get_many() prefetches into the CPU cache this many keys ahead
constexpr int kMaxPurgeRounds = 3;
constexpr int64_t kDestructorTimeoutMs = 1'000;  // for a provider that was not closed explicitly

ProviderCapabilities capabilities_of(const MemoryTier& memory, bool has_disk) {
  return {.native_ttl = true,
          .batch_get = true,
          .batch_put = true,
          .atomic_put = MemoryTier::kMaxAtomicItems,
          .by_hash = true,
          .zero_copy = true,
          .enumerates = !has_disk,  // enumeration would have to read every object from disk
          .outlives_process = has_disk,
          // The memory tier's limit includes the key, so reserve space for the longest key.
          .max_value_bytes = memory.max_object_bytes() - std::min<uint64_t>(kMaxKeyBytes, memory.max_object_bytes())};
}

std::unexpected<Error> closed() { return fail(ErrorCode::unavailable, "the embedded provider is closed"); }

}  // namespace

Result<std::unique_ptr<EmbeddedProvider>> EmbeddedProvider::create(const EmbeddedConfig& config, PosixFiles& files) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  std::unique_ptr<SecondTier> second;
  if (config.disk.has_value()) {
    SecondTierConfig disk = *config.disk;
    disk.clock = config.clock;
    RAGFS_ASSIGN_OR_RETURN(auto opened, SecondTier::open(std::move(disk), config.log, files));
    second = std::move(opened);
  }
  RAGFS_ASSIGN_OR_RETURN(std::unique_ptr<MemoryTier> memory, MemoryTier::create(config.memory(second.get())));
  if (second != nullptr) second->attach(*memory);
  return std::unique_ptr<EmbeddedProvider>(new EmbeddedProvider(std::move(second), std::move(memory), *config.clock));
}

EmbeddedProvider::~EmbeddedProvider() { (void)EmbeddedProvider::close(Deadline::in_ms(kDestructorTimeoutMs)); }

EmbeddedProvider::EmbeddedProvider(std::unique_ptr<SecondTier> second, std::unique_ptr<MemoryTier> memory,
                                   const Clock& clock)
    : second_(std::move(second)),
      memory_(std::move(memory)),
      clock_(clock),
      capabilities_(capabilities_of(*memory_, second_ != nullptr)) {}

std::optional<SecondTier::ChangeGuard> EmbeddedProvider::begin_change(const CacheKey& key, Deadline deadline) {
  if (second_ == nullptr) return std::nullopt;
  return std::optional<SecondTier::ChangeGuard>(std::in_place, *second_, key.hash(), deadline);
}

MemoryTier::Item EmbeddedProvider::item_for(const CacheKey& key, const ValueParts& value,
                                            const PutOptions& options) const {
  return {.key = key.text(),
          .hash = key.hash(),
          .head = value.header,
          .tail = value.payload,
          .options = {.expires_at_ns = options.expires() ? clock_.monotonic_ns() + options.ttl_ms * 1'000'000 : 0,
                      .preferred = options.preferred,
                      .prefetched = options.prefetched}};
}

void EmbeddedProvider::prefetch(uint64_t key_hash) const noexcept { memory_->prefetch(key_hash); }

GetResult EmbeddedProvider::get(const CacheKey& key, Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  std::optional<Bytes> found = memory_->get(key.text(), key.hash());
  if (found.has_value() || second_ == nullptr) return found;
  return second_->get(key.text(), key.hash(), deadline);
}

Bytes EmbeddedProvider::get_by_hash(uint64_t key_hash) noexcept {
  return closed_.load(std::memory_order_relaxed) ? Bytes() : memory_->get_by_hash(key_hash);
}

bool EmbeddedProvider::is_absent(uint64_t key_hash) noexcept {
  return second_ == nullptr && !closed_.load(std::memory_order_relaxed) && memory_->is_absent(key_hash);
}

Result<void> EmbeddedProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                   Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  const auto guard = begin_change(key, deadline);
  return memory_->put(item_for(key, value, options));
}

Result<void> EmbeddedProvider::erase(const CacheKey& key, Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  const auto guard = begin_change(key, deadline);
  memory_->erase(key.text(), key.hash());
  return {};
}

std::vector<GetResult> EmbeddedProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  std::vector<GetResult> results;
  results.reserve(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) {
    if (i + kPrefetchDistance < keys.size()) memory_->prefetch(keys[i + kPrefetchDistance].hash());
    results.push_back(get(keys[i], deadline));
  }
  return results;
}

std::vector<GetResult> EmbeddedProvider::peek_many(std::span<const CacheKey> keys, Deadline deadline) {
  std::vector<GetResult> results;
  results.reserve(keys.size());
  for (const CacheKey& key : keys) {
    if (closed_.load(std::memory_order_relaxed)) {
      results.emplace_back(closed());
      continue;
    }
    std::optional<Bytes> found = memory_->peek(key.text(), key.hash());
    // A peek is not an access, so an object that this disk read promotes is treated like a prefetched one.
    if (!found && second_ != nullptr) found = second_->get(key.text(), key.hash(), deadline, /*prefetched=*/true);
    results.emplace_back(std::move(found));
  }
  return results;
}

Result<void> EmbeddedProvider::put_atomic(std::span<const PutItem> items, Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  // A ChangeGuard is a counter, not a lock, so the guards can be taken in any order without deadlock.
  std::vector<SecondTier::ChangeGuard> changes;
  if (second_ != nullptr) {
    changes.reserve(items.size());
    for (const PutItem& item : items) changes.emplace_back(*second_, item.key.hash(), deadline);
  }
  std::vector<MemoryTier::Item> all;
  all.reserve(items.size());
  for (const PutItem& item : items) all.push_back(item_for(item.key, item.value, item.options));
  return memory_->put_atomic(all);
}

Result<uint64_t> EmbeddedProvider::erase_if(const std::function<bool(std::string_view, std::string_view)>& predicate,
                                            Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  if (!capabilities_.enumerates) return CacheProvider::erase_if(predicate, deadline);
  return memory_->erase_if(predicate, deadline);
}

Result<uint64_t> EmbeddedProvider::erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  const auto predicate = [&](std::string_view key, std::string_view) { return begins_with_any(key, prefixes); };
  // Only one purge may run at a time. A purge deletes whole buckets and writes their non-matching objects to disk
  // again. A concurrent purge could miss those objects while they are in transit.
  if (purging_.exchange(true)) return fail(ErrorCode::would_block, "another purge is in progress; try again later");
  struct PurgeGuard {
    std::atomic<bool>& purging;
    ~PurgeGuard() { purging.store(false); }
  };
  const PurgeGuard purge_guard{purging_};
  std::optional<SecondTier::ScanGuard> scan_guard;
  if (second_ != nullptr) scan_guard.emplace(*second_);  // blocks transfers between memory and disk
  auto in_memory = memory_->erase_if(predicate, deadline);
  if (!in_memory || second_ == nullptr) return in_memory;
  uint64_t erased = *in_memory;
  // The scan above and the first disk purge remove every object that was stored before this call, as CacheProvider
  // requires. The rest of the loop is a best effort to remove objects that are put during the call, so reaching
  // kMaxPurgeRounds is not an error. The guard does not block such puts, but it keeps their objects in memory. Only the
  // memory scans can therefore find them; a repeated disk purge is merely a precaution.
  for (int round = 0; round < kMaxPurgeRounds && (round == 0 || *in_memory > 0); ++round) {
    RAGFS_ASSIGN_OR_RETURN(const auto on_disk, second_->purge(prefixes, deadline));
    in_memory = memory_->erase_if(predicate, deadline);
    if (!in_memory) return in_memory;
    erased += on_disk + *in_memory;
  }
  return erased;
}

std::vector<ProviderDisk> EmbeddedProvider::disks() const {
  return second_ == nullptr ? std::vector<ProviderDisk>() : second_->disks().describe();
}

void EmbeddedProvider::test_disks(Deadline deadline) {
  if (second_ != nullptr) second_->disks().probe(deadline);
}

void EmbeddedProvider::offload(std::span<const CacheKey> keys, Deadline deadline) {
  if (second_ == nullptr || closed_.load(std::memory_order_relaxed)) return;
  for (const CacheKey& key : keys) second_->offload_key(key.text(), key.hash(), deadline);
  second_->flush(deadline);
}

Result<void> EmbeddedProvider::drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  if (second_ == nullptr) return CacheProvider::drain_disk(directory, grace_ms, deadline);
  return second_->disks().drain(directory, grace_ms, deadline);
}

Result<void> EmbeddedProvider::attach_disk(std::string_view directory, Deadline deadline) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  if (second_ == nullptr) return CacheProvider::attach_disk(directory, deadline);
  return second_->disks().attach(directory, deadline);
}

Result<void> EmbeddedProvider::health(Deadline /*deadline*/) {
  if (closed_.load(std::memory_order_relaxed)) return closed();
  return {};
}

Result<void> EmbeddedProvider::close(Deadline deadline) {
  if (closed_.exchange(true)) return {};
  if (second_ != nullptr) second_->close(deadline);
  memory_->clear();
  return {};
}

std::vector<std::string> EmbeddedProvider::warnings(Deadline /*deadline*/) {
  return second_ == nullptr ? std::vector<std::string>() : second_->warnings();
}

std::vector<ProviderMetric> EmbeddedProvider::metrics() const {
  const MemoryTierStats stats = memory_->stats();
  const auto metric = [](const char* name, uint64_t value) { return ProviderMetric{name, static_cast<double>(value)}; };
  std::vector<ProviderMetric> all = {metric("dram_capacity_bytes", stats.capacity_bytes),
                                     metric("dram_bytes", stats.resident_bytes),
                                     metric("dram_cached_bytes", stats.cached_bytes),
                                     metric("dram_detached_bytes", stats.detached_bytes),
                                     metric("dram_objects", stats.objects),
                                     metric("dram_hits_total", stats.hits),
                                     metric("dram_misses_total", stats.misses),
                                     metric("dram_evictions_total", stats.evictions),
                                     metric("dram_share_evictions_total", stats.share_evictions),
                                     metric("dram_rejected_too_large_total", stats.rejected_too_large),
                                     metric("dram_rejected_full_total", stats.rejected_full)};
  if (second_ == nullptr) return all;
  for (ProviderMetric& of_disks : second_->metrics()) all.push_back(std::move(of_disks));
  return all;
}

}  // namespace ragfs
