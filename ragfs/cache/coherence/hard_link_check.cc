#include "ragfs/cache/coherence/hard_link_check.h"

#include <string>

#include "ragfs/base/hash.h"
#include "ragfs/cache/format/envelope.h"
#include "ragfs/cache/format/listing_codec.h"

namespace ragfs {
namespace {

// A larger listing is read again instead, which costs about as much as comparing its files. Unlike the comparison, that
// does not delay a stat() of one file or an event loop.
constexpr size_t kMaxComparedEntries = 256;
constexpr uint32_t kSecondMask = 7;

}  // namespace

bool HardLinkCheck::is_recent(PathView path, std::string_view object, int64_t filled_at_ns, bool may_block) {
  if (!clock_.has_age(filled_at_ns, kNsPerSec)) return true;
  // Read the clock before the disk, so that the result is not used for longer than one second after the comparison.
  const auto second = static_cast<uint64_t>(clock_.monotonic_ns() / kNsPerSec);
  const uint64_t entry = hash64(path.text(), static_cast<uint64_t>(filled_at_ns));
  const auto second_bits = static_cast<uint32_t>(second % kSecondMask) + 1;  // an unused slot is 0
  const uint32_t tag = (static_cast<uint32_t>(mix64(entry + second)) & ~kSecondMask) | second_bits;
  Set& set = matched_[entry % kSets];
  std::atomic<uint32_t>* victim = &set[entry / kSets % set.size()];
  for (std::atomic<uint32_t>& slot : set) {
    const uint32_t stored = slot.load(std::memory_order_relaxed);
    if (stored == tag) return true;
    if ((stored & kSecondMask) != second_bits) victim = &slot;
  }
  if (!matches_disk(path, object, may_block)) return false;
  victim->store(tag, std::memory_order_relaxed);
  return true;
}

bool HardLinkCheck::matches_disk(PathView path, std::string_view object, bool may_block) {
  const std::optional<DecodedEnvelope> entry = decode_envelope(object, false);
  if (!entry) return false;
  if (entry->info.kind == ObjectKind::file) return probes_.file(path, may_block) == hash64(entry->info.version);

  const std::optional<ListingView> listing = ListingView::parse(entry->payload);
  if (!listing || listing->size() > kMaxComparedEntries) return false;
  compared_entries_.fetch_add(listing->size(), std::memory_order_relaxed);
  const VersionProbe probe = probes_.directory(path, may_block);
  std::string text = "/";
  for (size_t i = 0; i < listing->size(); ++i) {
    const PackedEntry file = listing->packed_entry(i);
    if (file.kind != FileKind::file) continue;
    text.resize(1);
    text += file.name;
    if (!PathView::is_normal(text) || probe(PathView::from_normal(text), may_block) != file.version_hash) return false;
  }
  return true;
}

}  // namespace ragfs
