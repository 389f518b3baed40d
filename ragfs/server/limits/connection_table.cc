#include "ragfs/server/limits/connection_table.h"

#include <algorithm>
#include <map>

#include "ragfs/base/check.h"

namespace ragfs::server {
namespace {

// Bounds the descriptors of evicted connections that their threads have not closed yet.
constexpr size_t kMaxClosingConnections = 256;
// An anonymous connection counts 8 times, so these are evicted first unless they are few. Every client starts as one.
constexpr size_t kAnonymousWeight = 8;

}  // namespace

ConnectionTable::ConnectionTable(const ServerConfig& config, std::atomic<uint64_t>& body_bytes)
    : max_connections_(static_cast<size_t>(config.max_connections)),
      max_bytes_(config.max_buffered_bytes),
      max_token_bytes_(std::max(config.max_request_body_bytes, max_bytes_ - max_bytes_ / 4)),
      slow_after_ns_(config.stall_timeout_ms * 1'000'000 / 16),
      body_bytes_(body_bytes) {}

ConnectionTable::EntryPtr ConnectionTable::pick_connection_to_evict() const {
  struct Usage {
    size_t weight = 0;
    int64_t oldest_ns = kBusy;
    const EntryPtr* oldest = nullptr;
  };
  std::map<size_t, Usage> owners;
  for (const EntryPtr& entry : entries_) {
    if (entry->evicted) continue;
    const size_t owner = entry->owner;
    Usage& usage = owners[owner];
    usage.weight += owner == kAnonymous ? kAnonymousWeight : 1;
    if (const int64_t since_ns = entry->waiting_since_ns; since_ns < usage.oldest_ns) {
      usage.oldest_ns = since_ns;
      usage.oldest = &entry;
    }
  }
  Usage largest;
  for (const auto& [owner, usage] : owners) {
    if (usage.oldest != nullptr && usage.weight > largest.weight) largest = usage;
  }
  return largest.oldest == nullptr ? nullptr : *largest.oldest;
}

bool ConnectionTable::try_add(const EntryPtr& entry) {
  EntryPtr victim;
  {
    const MutexLock lock(mutex_);
    if (entries_.size() - evicted_ >= max_connections_) {
      if (evicted_ < kMaxClosingConnections) victim = pick_connection_to_evict();
      if (victim == nullptr) return false;
      victim->evicted = true;
      ++evicted_;
    }
    entries_.insert(entry);
  }
  if (victim != nullptr) victim->close();
  return true;
}

void ConnectionTable::remove(const EntryPtr& entry) {
  set_body_bytes(*entry, 0);
  const MutexLock lock(mutex_);
  entries_.erase(entry);
  if (entry->evicted) --evicted_;
  RAGFS_DCHECK(evicted_ <= entries_.size());
  if (entries_.empty()) emptied_.notify_all();
}

ConnectionTable::EntryPtr ConnectionTable::pick_body_to_evict(const Entry& requester, uint64_t expected_bytes,
                                                              bool& fits) const {
  std::map<size_t, uint64_t> held;
  uint64_t total = 0;
  for (const EntryPtr& entry : entries_) {
    const uint64_t bytes = entry->body_bytes;
    // An evicted connection frees its memory at once, unless its request is being executed.
    if (bytes == 0 || (entry->evicted && entry->waiting_since_ns != kBusy)) continue;
    held[entry->owner] += bytes;
    total += bytes;
  }
  const size_t self = requester.owner;
  const uint64_t own = held[self];
  // Bodies that wait for a worker cannot be evicted, so a token must leave room for the others. Id 0 has no token.
  const bool over_share = self != 0 && own > max_token_bytes_;
  fits = total <= max_bytes_ && !over_share;
  if (fits) return nullptr;
  const int64_t slow_ns = Clock::system().monotonic_ns() - slow_after_ns_;
  EntryPtr victim;
  std::pair<uint64_t, uint64_t> victim_rank;
  for (const EntryPtr& entry : entries_) {
    const uint64_t bytes = entry->body_bytes;
    const int64_t since_ns = entry->waiting_since_ns;
    const size_t owner = entry->owner;
    if (entry.get() == &requester || bytes <= kFreeBodyBytes || since_ns == kBusy || entry->evicted) continue;
    if (over_share && owner != self) continue;
    // Candidates: slow transfers, those of an owner that holds more, and the requester's own much larger ones.
    // The victim is the largest candidate of the owner that holds the most bytes.
    const std::pair rank(held[owner], bytes);
    const bool unfair = rank.first > own || (owner == self && bytes > 2 * expected_bytes);
    if ((unfair || since_ns < slow_ns) && rank > victim_rank) {
      victim = entry;
      victim_rank = rank;
    }
  }
  return victim;
}

bool ConnectionTable::set_body_bytes(Entry& entry, uint64_t bytes, uint64_t expected_bytes) {
  const uint64_t before = entry.body_bytes.exchange(bytes);
  if (bytes == before) return true;
  const uint64_t total = body_bytes_.fetch_add(bytes - before) + (bytes - before);  // wraps correctly for a decrease
  // max_token_bytes_ is the lower of the two limits. If all bodies together fit in it, neither limit is exceeded.
  if (bytes < before || bytes <= kFreeBodyBytes || total <= max_token_bytes_) return true;
  while (!entry.evicted) {
    EntryPtr victim;
    {
      const MutexLock lock(mutex_);
      bool fits = false;
      victim = pick_body_to_evict(entry, std::max(bytes, expected_bytes), fits);
      if (victim == nullptr) return fits;
      victim->evicted = true;
      ++evicted_;
    }
    victim->close();
  }
  return false;
}

size_t ConnectionTable::count() const {
  const MutexLock lock(mutex_);
  return entries_.size();
}

bool ConnectionTable::wait_until_empty(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (!entries_.empty()) {
    if (!emptied_.wait_until(mutex_, deadline) && !entries_.empty()) return false;
  }
  return true;
}

}  // namespace ragfs::server
