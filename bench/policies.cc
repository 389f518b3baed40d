#include "bench/policies.h"

#include <cstddef>
#include <limits>
#include <set>
#include <unordered_map>
#include <utility>

namespace ragfs::bench {
namespace {

// A simulated cache that evicts the object with the lowest rank. A policy is a function that assigns the ranks.
class RankedCache {
 public:
  explicit RankedCache(uint64_t budget_bytes) : budget_bytes_(budget_bytes) {}

  bool has(uint32_t object) const { return entries_.contains(object); }
  uint64_t rank_of(uint32_t object) const { return entries_.at(object).rank; }
  void drop(uint32_t object) {
    const auto found = entries_.find(object);
    if (found == entries_.end()) return;
    order_.erase({found->second.rank, object});
    used_bytes_ -= found->second.bytes;
    entries_.erase(found);
  }
  void insert(uint32_t object, uint32_t bytes, uint64_t rank) {
    drop(object);
    entries_[object] = {rank, bytes};
    order_.insert({rank, object});
    used_bytes_ += bytes;
    while (used_bytes_ > budget_bytes_) drop(order_.begin()->second);
  }

 private:
  struct Entry {
    uint64_t rank;
    uint32_t bytes;
  };
  const uint64_t budget_bytes_;
  uint64_t used_bytes_ = 0;
  std::unordered_map<uint32_t, Entry> entries_;
  std::set<std::pair<uint64_t, uint32_t>> order_;
};

template <typename Rank>
double hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes, const Rank& rank) {
  RankedCache cache(budget_bytes);
  uint64_t gets = 0;
  uint64_t hits = 0;
  for (size_t i = 0; i < accesses.size(); ++i) {
    const Access& access = accesses[i];
    if (access.kind == AccessKind::drop) {
      cache.drop(access.object);
      continue;
    }
    const bool cached = cache.has(access.object);
    if (access.kind == AccessKind::get) {
      ++gets;
      if (cached) ++hits;
    }
    cache.insert(access.object, access.bytes, rank(i, cached ? cache.rank_of(access.object) : 0));
  }
  return gets == 0 ? 0 : static_cast<double>(hits) / static_cast<double>(gets);
}

constexpr uint64_t kNever = std::numeric_limits<uint64_t>::max();

// For each access, returns the index of the next get of its object, or kNever if a put or drop comes first.
std::vector<uint64_t> next_gets(const std::vector<Access>& accesses) {
  std::vector<uint64_t> next(accesses.size(), kNever);
  std::unordered_map<uint32_t, uint64_t> next_get;
  for (size_t i = accesses.size(); i-- > 0;) {
    const Access& access = accesses[i];
    const auto found = next_get.find(access.object);
    if (found != next_get.end()) next[i] = found->second;
    next_get[access.object] = access.kind == AccessKind::get ? i : kNever;
  }
  return next;
}

}  // namespace

double lru_hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes) {
  return hit_ratio(accesses, budget_bytes, [](size_t i, uint64_t) { return i; });
}

double lfu_hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes) {
  // The high bits hold the access count and the low bits the access time, so ties are broken by LRU.
  constexpr unsigned kTimeBits = 40;
  return hit_ratio(accesses, budget_bytes,
                   [](size_t i, uint64_t old_rank) { return ((old_rank >> kTimeBits) + 1) << kTimeBits | i; });
}

double min_hit_ratio(const std::vector<Access>& accesses, uint64_t budget_bytes) {
  const std::vector<uint64_t> next = next_gets(accesses);
  return hit_ratio(accesses, budget_bytes, [&](size_t i, uint64_t) { return kNever - next[i]; });
}

}  // namespace ragfs::bench
