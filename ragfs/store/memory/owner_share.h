// OwnerShare: tracks how many bytes each tenant (owner) uses in a memory tier.
//
// While memory is full, the puts of an owner above its share evict that owner's own objects, and other owners' new
// objects replace its unused ones. There is no limit while memory is free. Owners are hashed into slots, and owners
// that collide have a common share.
//
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string_view>

namespace ragfs {

// Returns a well-mixed hash of the part of a key that identifies its owner.
using OwnerOf = uint64_t (*)(std::string_view key);

class OwnerShare {
 public:
  // A null `owner_of` disables the accounting.
  OwnerShare(OwnerOf owner_of, uint64_t share_bytes)
      : owner_of_(owner_of), share_bytes_(static_cast<int64_t>(share_bytes)) {
    if (owner_of_ != nullptr) bytes_ = std::make_unique<Slots>();
  }

  bool enabled() const noexcept { return owner_of_ != nullptr; }
  static constexpr uint64_t memory_bytes() { return sizeof(Slots); }

  void set_share(uint64_t bytes) noexcept {
    share_bytes_.store(static_cast<int64_t>(bytes), std::memory_order_relaxed);
  }
  void add(std::string_view key, int64_t bytes) noexcept {
    if (enabled()) cell(key).fetch_add(bytes, std::memory_order_relaxed);
  }
  bool exceeds_share(std::string_view key) const noexcept {
    return enabled() && cell(key).load(std::memory_order_relaxed) > share_bytes_.load(std::memory_order_relaxed);
  }
  bool same_owner(std::string_view a, std::string_view b) const noexcept { return &cell(a) == &cell(b); }

 private:
  static constexpr size_t kSlots = 4096;
  using Slots = std::array<std::atomic<int64_t>, kSlots>;
  std::atomic<int64_t>& cell(std::string_view key) const noexcept { return (*bytes_)[owner_of_(key) % kSlots]; }

  const OwnerOf owner_of_;
  std::atomic<int64_t> share_bytes_;
  std::unique_ptr<Slots> bytes_;
};

// Applies the shares to one eviction.
struct EvictionScope {
  const OwnerShare& shares;
  std::string_view key;  // restricts the eviction to the objects of this key's owner; empty = no restriction

  bool covers(std::string_view other) const noexcept { return key.empty() || shares.same_owner(key, other); }
  // True if only the owner of `victim` exceeds its share.
  bool favors(std::string_view candidate, std::string_view victim) const noexcept {
    return key.empty() && shares.exceeds_share(victim) && !shares.exceeds_share(candidate);
  }
};

}  // namespace ragfs
