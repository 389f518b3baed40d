// A confirmation records that the backend has reported a certain version of an object. The confirmations are stored in
// a hash table with linear probing. A slot's checksum covers the slot's other fields, the confirmed version and the
// epoch. A reader computes the checksum for the version and epoch that it wants. A single comparison therefore rejects
// another version, another epoch, and a slot that is being overwritten, so readers need no lock.
// When the table grows, the previous table stays mapped, because readers may still be using it. Its memory is released,
// so these readers find empty slots.
// For a "bulk" confirmation, which comes from a scan of the whole tree, only the checksum is stored.
#include "ragfs/cache/coherence/confirmations.h"

#include <sys/mman.h>

#include <algorithm>

#include "ragfs/base/hash.h"
#include "ragfs/coordination/polling_scope.h"

namespace ragfs {
namespace {

constexpr int64_t kRacyNs = 2'000'000'000;
constexpr size_t kMaxSlotProbes = 32;
// A scan sets these flags in a slot. report() clears each one when it reports the event of the same name.
constexpr uint64_t kReportUsed = 1;
constexpr uint64_t kReportAging = 2;
constexpr uint64_t kSlotFlags = kReportUsed | kReportAging;
// If a file was cached right after a change (is_racy()), an unchanged version does not prove that its content is
// unchanged. A separate slot records that the backend has verified the content of such an entry. The key of that slot
// has this value in place of an ObjectKind.
constexpr uint64_t kContentProof = 0x100;
// Likewise for the slot that records that a file could be read. It has no version.
constexpr uint64_t kAccessProof = 0x101;
// Likewise for the slot that records the last check of a file's content.
constexpr uint64_t kContentCheck = 0x102;

// Returns the key of an object in the table. It is never 0, which means an empty slot, and has kSlotFlags cleared.
uint64_t confirmation_id(const CachePath& at, uint64_t kind) {
  return (mix64(at.absence_id() + kind) | 4) & ~kSlotFlags;
}

size_t probe_index(uint64_t id, size_t probe, size_t slots) { return ((id >> 3) + probe) & (slots - 1); }

uint64_t slot_checksum(uint64_t id, uint64_t version_hash, const ReadStart& start) {
  uint64_t checksum = id;
  for (const uint64_t word :
       {version_hash, start.stamp.epoch, start.stamp.position, static_cast<uint64_t>(start.time_ns)}) {
    checksum = mix64(checksum ^ word);
  }
  return checksum;
}

}  // namespace

bool is_racy(const EnvelopeInfo& entry) {
  return entry.kind == ObjectKind::file && entry.filled_at_ns - entry.mtime_ns < kRacyNs &&
         rule_enabled(Rule::kRacyTimestamp);
}

struct Confirmations::Slot {
  std::atomic<uint64_t> flagged_id;  // 0 = empty
  std::atomic<uint64_t> checksum;
  std::atomic<uint64_t> position;
  std::atomic<int64_t> time_ns;

  uint64_t id() const { return flagged_id & ~kSlotFlags; }
};

Confirmations::Confirmations(const FileSystem& backend, const AgePolicy& ages, size_t max_slots, bool checks_access)
    : backend_(backend), ages_(ages), max_slots_(std::min(max_slots, kMaxSlots)), checks_access_(checks_access) {}

Confirmations::~Confirmations() {
  for (size_t i = 0; i < table_count_; ++i) ::munmap(tables_[i], (kMinSlots << i) * sizeof(Slot));
}

std::span<Confirmations::Slot> Confirmations::current_table() const {
  const size_t count = table_count_;
  return count == 0 ? std::span<Slot>() : std::span<Slot>(tables_[count - 1], kMinSlots << (count - 1));
}

std::optional<ReadStart> Confirmations::find(const CachePath& at, ObjectKind kind, uint64_t version_hash) const {
  const uint64_t id = confirmation_id(at, static_cast<uint64_t>(kind));
  const uint64_t epoch = at.view().now().epoch;
  const std::optional<ReadStart> single = find_id(id, version_hash, epoch);
  if (single && single->time_ns >= bulk_time_ns_) return single;
  const std::optional<ReadStart> bulk = find_bulk(id, version_hash, epoch);
  return bulk ? bulk : single;
}

std::optional<ReadStart> Confirmations::find_bulk(uint64_t id, uint64_t version_hash, uint64_t epoch) const {
  const ReadStart start{{epoch, bulk_position_}, bulk_time_ns_};
  if (!bulk_.contains(slot_checksum(id, version_hash, start)) || ages_.is_expired(start.time_ns)) return std::nullopt;
  return start;
}

void Confirmations::reset_bulk(const ReadStart& start) {
  const MutexLock lock(mutex_);
  bulk_.clear();
  bulk_epoch_ = start.stamp.epoch;
  bulk_position_ = start.stamp.position;
  bulk_time_ns_ = start.time_ns;
}

bool Confirmations::add_bulk(const CachePath& at, ObjectKind kind, uint64_t version_hash) {
  const uint64_t id = confirmation_id(at, static_cast<uint64_t>(kind));
  const MutexLock lock(mutex_);
  return bulk_.insert(slot_checksum(id, version_hash, {{bulk_epoch_, bulk_position_}, bulk_time_ns_}));
}

std::optional<ReadStart> Confirmations::find_for(const CachePath& at, const DecodedEnvelope& entry) {
  const EnvelopeInfo& info = entry.info;
  if (info.version.empty()) return std::nullopt;
  const std::optional<ReadStart> start = find(at, info.kind, hash64(info.version));
  if (!start || !is_racy(info)) return start;
  const uint64_t proof = confirmation_id(at, kContentProof);
  const uint64_t entry_hash = hash64(info.version, static_cast<uint64_t>(info.filled_at_ns));
  if (find_id(proof, entry_hash, start->stamp.epoch)) return start;
  if (!backend_.proves_content(info.version, entry.payload)) return std::nullopt;
  add_id(proof, entry_hash, *start);
  return start;
}

bool Confirmations::needs_access_check(const CachePath& at, const EnvelopeInfo& entry) const {
  if (!checks_access_ || entry.kind != ObjectKind::file || ages_.is_recent(entry.filled_at_ns)) return false;
  const std::optional<ReadStart> access = find_id(confirmation_id(at, kAccessProof), 0, at.view().now().epoch);
  return !access || !ages_.is_recent(access->time_ns);
}

void Confirmations::add_access(const CachePath& at, const ReadStart& start) {
  if (checks_access_) add_id(confirmation_id(at, kAccessProof), 0, start);
}

void Confirmations::add_check(const CachePath& at, uint64_t version_hash, const ReadStart& start) {
  if (start.stamp.epoch != 0) add_id(confirmation_id(at, kContentCheck), version_hash, start);
}

std::optional<ReadStart> Confirmations::find_check(const CachePath& at, uint64_t version_hash) const {
  return find_id(confirmation_id(at, kContentCheck), version_hash, at.view().now().epoch);
}

Confirmations::Slot* Confirmations::find_slot(uint64_t id) const {
  const std::span<Slot> table = current_table();
  for (size_t probe = 0; probe < kMaxSlotProbes && !table.empty(); ++probe) {
    Slot& slot = table[probe_index(id, probe, table.size())];
    if (slot.id() == id) return &slot;
    if (slot.id() == 0) break;
  }
  return nullptr;
}

std::optional<ReadStart> Confirmations::find_id(uint64_t id, uint64_t version_hash, uint64_t epoch) const {
  const Slot* const slot = find_slot(id);
  if (slot == nullptr) return std::nullopt;
  const ReadStart start{{epoch, slot->position}, slot->time_ns};
  if (slot->checksum != slot_checksum(id, version_hash, start) || ages_.is_expired(start.time_ns)) return std::nullopt;
  return start;
}

void Confirmations::report(const CachePath& at, ObjectKind kind, bool was_used) const {
  Slot* const slot = at.scanner == nullptr ? nullptr : find_slot(confirmation_id(at, static_cast<uint64_t>(kind)));
  if (slot == nullptr || (slot->flagged_id & kSlotFlags) == 0 || PollingScope::is_active()) return;
  const auto take = [&](uint64_t flag) {
    return (slot->flagged_id & flag) != 0 && (slot->flagged_id.fetch_and(~flag) & flag) != 0;
  };
  if (was_used && take(kReportUsed)) at.scanner->report(at.path, kind, ScanListener::Event::confirmation_used);
  if (ages_.is_aging(slot->time_ns) && take(kReportAging)) {
    at.scanner->report(at.path, kind, ScanListener::Event::confirmation_aging);
  }
}

bool Confirmations::add(const CachePath& at, ObjectKind kind, uint64_t version_hash, const ReadStart& start) {
  return add_id(confirmation_id(at, static_cast<uint64_t>(kind)), version_hash, start);
}

void Confirmations::add_scanned(const CachePath& at, ObjectKind kind, uint64_t version_hash, const ReadStart& start) {
  add_id(confirmation_id(at, static_cast<uint64_t>(kind)), version_hash, start, kSlotFlags);
}

bool Confirmations::add_id(uint64_t id, uint64_t version_hash, const ReadStart& start, uint64_t flags) {
  const MutexLock lock(mutex_);
  Slot* slot = slot_for(current_table(), id);
  while (slot == nullptr && grow()) slot = slot_for(current_table(), id);
  if (slot == nullptr) return false;
  slot->checksum = slot_checksum(id, version_hash, start);
  slot->position = start.stamp.position;
  slot->time_ns = start.time_ns;
  // Keep the flags of the same object, because the scanner still has to learn that readers use its page.
  slot->flagged_id = (slot->id() == id ? slot->flagged_id.load() : id) | flags;
  return true;
}

Confirmations::Slot* Confirmations::slot_for(std::span<Slot> table, uint64_t id) const {
  Slot* expired = nullptr;
  for (size_t probe = 0; probe < kMaxSlotProbes && !table.empty(); ++probe) {
    Slot& slot = table[probe_index(id, probe, table.size())];
    if (slot.id() == id) return &slot;
    if (slot.id() == 0) return expired != nullptr ? expired : &slot;
    if (expired == nullptr && ages_.is_expired(slot.time_ns)) expired = &slot;
  }
  return expired;
}

bool Confirmations::grow() {
  const std::span<Slot> old = current_table();
  if (old.size() >= max_slots_) return false;
  const size_t slots = kMinSlots << table_count_;
  void* const memory =
      ::mmap(nullptr, slots * sizeof(Slot), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) return false;
  const std::span<Slot> table(static_cast<Slot*>(memory), slots);
  for (const Slot& from : old) {
    Slot* const to = from.id() == 0 || ages_.is_expired(from.time_ns) ? nullptr : slot_for(table, from.id());
    if (to == nullptr) continue;
    to->flagged_id = from.flagged_id.load();
    to->checksum = from.checksum.load();
    to->position = from.position.load();
    to->time_ns = from.time_ns.load();
  }
  tables_[table_count_] = table.data();
  ++table_count_;
  if (!old.empty()) ::madvise(old.data(), old.size_bytes(), MADV_DONTNEED);
  return true;
}

}  // namespace ragfs
