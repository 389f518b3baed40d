#include "ragfs/coordination/ring.h"

#include <algorithm>

#include "ragfs/base/pause_point.h"

namespace ragfs {

size_t Ring::slot_limit() const { return std::min<uint64_t>(in_use.load(), kSlots); }

std::optional<LogEntry> Ring::read_slot(size_t index, LogEntryKind kind) const {
  const uint64_t count = slots[index].count;
  if (count > kMaxLogObjects) return std::nullopt;
  const ObjectId* const objects = slot_objects[index].data();
  return LogEntry{.kind = kind, .id = slots[index].id.load(), .objects = {objects, objects + count}};
}

void Ring::append(const LogEntry& entry) {
  uint64_t position = head.load();
  words[position++ % kWords] = static_cast<uint64_t>(entry.kind) | uint64_t{entry.objects.size()} << 32;
  words[position++ % kWords] = entry.id;
  for (const ObjectId object : entry.objects) words[position++ % kWords] = object;
  RAGFS_PAUSE_POINT("ring.written");
  head.store(position);
  RAGFS_PAUSE_POINT("ring.published");
}

bool Ring::expire(size_t index) {
  const std::optional<LogEntry> expiry = read_slot(index, LogEntryKind::expiry);
  if (!expiry) return false;
  // Set the intent's expiry time to the past first. This process may be killed after it has appended the expiry entry
  // to the log, but before it has freed the intent's slot. The next process then finds the slot overdue and frees it,
  // instead of treating an intent as open that the log has already reported as expired.
  slots[index].expires_ns.store(INT64_MIN);
  append(*expiry);
  slots[index].id.store(0);
  return true;
}

bool Ring::expire_overdue(int64_t now_ns) {
  const size_t limit = slot_limit();
  size_t needed = 0;
  for (size_t index = 0; index < limit; ++index) {
    if (slots[index].id.load() == 0) continue;
    if (slots[index].expires_ns.load() > now_ns) {
      needed = index + 1;
    } else if (!expire(index)) {
      return false;
    }
  }
  if (needed != limit) in_use.store(needed);
  return true;
}

bool Ring::open_intent(const LogEntry& intent, int64_t now_ns) {
  size_t index = 0;
  while (index < kSlots && slots[index].id.load() != 0) ++index;
  if (index == kSlots) {
    const auto expiry_of = [](const Slot& slot) { return slot.expires_ns.load(); };
    index = static_cast<size_t>(std::ranges::min_element(slots, {}, expiry_of) - slots.begin());
    if (!expire(index)) return false;
  }
  if (index >= slot_limit()) in_use.store(index + 1);
  std::ranges::copy(intent.objects, slot_objects[index].begin());
  slots[index].count = intent.objects.size();
  slots[index].expires_ns.store(now_ns + std::min(intent.ttl_ms, (INT64_MAX - now_ns) / kNsPerMs) * kNsPerMs);
  slots[index].id.store(intent.id);
  RAGFS_PAUSE_POINT("ring.slot_filled");
  return true;
}

bool Ring::close_intent(uint64_t intent_id) {
  for (size_t index = 0, limit = slot_limit(); index < limit; ++index) {
    if (slots[index].id.load() != intent_id) continue;
    slots[index].id.store(0);
    return true;
  }
  return false;
}

bool Ring::read_entries(uint64_t after, LogReply& reply) const {
  reply.head = head.load();
  reply.gap = after == 0 || reply.head - after > kMaxLagWords;
  if (reply.gap) {
    for (size_t index = 0, limit = slot_limit(); index < limit; ++index) {
      if (slots[index].id.load() == 0) continue;
      std::optional<LogEntry> intent = read_slot(index, LogEntryKind::intent);
      if (!intent) return false;
      intent->position = reply.head;
      reply.entries.push_back(std::move(*intent));
    }
    return true;
  }
  for (uint64_t position = after; position < reply.head;) {
    const uint64_t header = words[position % kWords];
    const uint64_t kind = header & UINT32_MAX;
    const uint64_t count = header >> 32;
    if (kind < static_cast<uint64_t>(LogEntryKind::intent) || kind > static_cast<uint64_t>(LogEntryKind::mark) ||
        count > kMaxLogObjects || kEntryHeaderWords + count > reply.head - position) {
      return false;
    }
    LogEntry& entry = reply.entries.emplace_back();
    entry.kind = static_cast<LogEntryKind>(kind);
    entry.id = words[(position + 1) % kWords];
    entry.objects.resize(count);
    position += kEntryHeaderWords;
    for (ObjectId& object : entry.objects) object = words[position++ % kWords];
    entry.position = position;
  }
  return true;
}

Result<LogReply> Ring::exchange(uint64_t after, const LogEntry* entry, int64_t now_ns) {
  if (entry != nullptr && (entry->id == 0 || entry->objects.size() > kMaxLogObjects)) {
    return fail(ErrorCode::invalid_argument, "a log entry has no ID or too many objects");
  }
  LogReply reply;
  const uint64_t start = head.load();
  bool intact = start >= 1 && start >= after && start <= INT64_MAX && expire_overdue(now_ns);
  if (intact && entry != nullptr && entry->kind == LogEntryKind::intent) intact = open_intent(*entry, now_ns);
  if (intact && entry != nullptr) {
    append(*entry);
    reply.intent_was_open = entry->kind == LogEntryKind::commit && close_intent(entry->id);
  }
  if (intact && read_entries(after, reply)) return reply;
  head.store(kLost);
  return fail(ErrorCode::not_found, "the invalidation log in shared memory is corrupt");
}

}  // namespace ragfs
