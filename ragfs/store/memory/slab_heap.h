// SlabHeap: the slab allocator for the memory tier's entries, with a hard limit on resident memory.
//
// A cell is one allocation, from 72 bytes to 1 GiB. A slab is a block of cells of one size class. The budget includes
// free cells and fragmentation. The heap does not evict: allocate() returns nullptr and MemoryTier frees memory.
//
// Small cells are carved from slabs; each large cell has its own address span. The pages of an empty slab are released
// (MADV_DONTNEED) when another size class needs memory, or when many slabs are empty. Its addresses stay with its
// class, so nothing is ever unmapped or changes class, which lock-free readers rely on (entry.h). To reduce
// fragmentation within a class, begin_drain() selects a sparsely used slab and MemoryTier moves its entries elsewhere.
//
// All slabs come from one GrowingRange so that they share huge pages, because TLB misses dominate the cost of a hit. A
// huge page makes 2 MiB resident at once, so the budget can be exceeded by at most one huge page. The first 32 MiB use
// small pages, because that excess would be significant in a small heap. A huge page that contains a released slab also
// reverts to small pages; otherwise the kernel could make the released pages resident again.
//
// The first cell of each slab starts at a different cache line (slab coloring). Otherwise the headers of 4.5 KiB cells,
// for example, would map to only an eighth of the CPU's cache sets.
//
// The tier and each allocated cell hold a reference to the heap, so a Bytes may outlive its tier.
//
// Thread-safety: all methods may be called from any thread. There is one spin lock per class and one mutex; no two are
// held together.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "ragfs/base/sync.h"
#include "ragfs/error.h"
#include "ragfs/store/memory/entry.h"
#include "ragfs/store/memory/growing_range.h"
#include "ragfs/store/memory/size_classes.h"
#include "ragfs/store/memory/spin_lock.h"
#include "ragfs/store/memory/virtual_range.h"

namespace ragfs {

class SlabHeap {
 public:
  struct Drop {
    void operator()(SlabHeap* heap) const noexcept { heap->drop(); }
  };
  using Ref = std::unique_ptr<SlabHeap, Drop>;

  // `budget_bytes` includes the memory reported by charge_external(). Errors: full (out of address space).
  static Result<Ref> create(size_t budget_bytes, size_t max_cell_bytes);

  // Returns a cell of at least `bytes` (<= max_cell_bytes), or nullptr if the budget is exhausted.
  void* allocate(size_t bytes);
  // The BytesOwner::Release function of an entry: frees its cell.
  static void release_entry(BytesOwner* owner) noexcept;
  // Drops the index's reference on a removed entry. If readers still hold it, it counts as detached until they finish.
  void detach(Entry* entry) noexcept;

  // Replaces the budget by one that is at most that of create(). If it is lower, memory in use stays until it is freed.
  void set_budget(size_t bytes) noexcept;
  size_t budget_bytes() const noexcept { return budget_.load(std::memory_order_relaxed); }
  // Charges memory outside the heap (the index) to the budget, even beyond the limit. A negative value is a refund.
  void charge_external(int64_t bytes) noexcept { resident_.fetch_add(static_cast<uint64_t>(bytes)); }
  // Releases the pages of empty slabs if they exceed a sixteenth of the budget.
  void trim();
  // Releases the pages of all empty slabs.
  void purge_empty() { reclaim(SIZE_MAX); }

  // A slab that is being drained, that is, emptied. None of its cells is allocated until end_drain().
  struct Drain {
    uint8_t size_class = 0;
    uint32_t slab = 0;
    char* first_cell = nullptr;
    size_t cell_bytes = 0;
    uint32_t cells = 0;  // the number of cells that have been carved
  };
  // Selects a sparsely used slab of the most fragmented class, provided that its entries fit into the other slabs.
  std::optional<Drain> begin_drain();
  // Returns true if the slab is now empty.
  bool end_drain(const Drain& drain);

  // An upper bound on the heap's resident memory, plus the external charges.
  size_t resident_bytes() const noexcept { return resident_.load(std::memory_order_relaxed); }
  // The size of the free cells in partly used slabs, which draining could recover.
  size_t fragmented_bytes() const noexcept { return fragmented_.load(std::memory_order_relaxed); }
  // The size of the removed entries that readers still hold.
  size_t detached_bytes() const noexcept { return detached_.load(std::memory_order_relaxed); }
  size_t slab_bytes() const noexcept { return slab_bytes_; }

 private:
  static constexpr uint32_t kNone = UINT32_MAX;
  static constexpr size_t kFillLists = 4;  // partly used slabs, by quartile of use; allocation prefers the fullest
  static constexpr uint8_t kEmptyList = kFillLists;       // no cell in use, pages still resident
  static constexpr uint8_t kUnusedList = kFillLists + 1;  // pages released
  static constexpr size_t kListCount = kFillLists + 2;
  static constexpr uint8_t kNoList = kListCount;  // full, draining, or temporarily owned by one thread

  struct Slab {
    uint32_t prev;
    uint32_t next;
    uint32_t used;
    uint32_t carved;          // cells handed out at least once; the rest are still zero
    uint32_t resident_pages;  // charged to the budget
    uint8_t list;
    bool draining;
    Entry* free_cells;  // linked through EntryLinks::next
  };

  struct alignas(64) SizeClass {
    SpinLock lock;
    uint8_t number = 0;
    bool large = false;
    size_t cell_bytes = 0;
    uint32_t cells_per_slab = 1;
    uint32_t spare_lines = 0;  // unused cache lines per slab, available for coloring
    uint32_t first_span = 0;   // large classes: the slab number of the first span
    uint32_t span_limit = 0;
    std::unique_ptr<GrowingRange> spans;  // large classes; grows under `lock`
    std::atomic<uint32_t> empty_slabs{0};
    std::atomic<size_t> fragmented{0};
    uint32_t spans_used RAGFS_GUARDED_BY(lock) = 0;
    uint32_t heads[kListCount] RAGFS_GUARDED_BY(lock) = {kNone, kNone, kNone, kNone, kNone, kNone};
  };

  SlabHeap(size_t budget_bytes, size_t slab_bytes, size_t small_limit_bytes, size_t max_cell_bytes);
  ~SlabHeap() = default;
  Result<void> initialize_classes();
  void drop() noexcept;

  SizeClass& class_for(size_t bytes) const noexcept { return classes_[sizes_.index_for(bytes)]; }
  // A slab's metadata is protected by the lock of its class.
  Slab& slab(uint32_t number) const noexcept { return reinterpret_cast<Slab*>(records_.base())[number]; }
  GrowingRange& range_of(const SizeClass& size_class) noexcept { return size_class.large ? *size_class.spans : slabs_; }
  // The offset of a slab or span in range_of().
  size_t offset_of(const SizeClass& size_class, uint32_t number) const noexcept;
  char* first_cell_of(const SizeClass& size_class, uint32_t number) const noexcept;
  uint32_t number_of(const SizeClass& size_class, const Entry* entry) const noexcept;

  bool charge(size_t bytes) noexcept;
  // Like charge(), but releases empty slabs of any class until the charge fits.
  bool charge_or_reclaim(size_t bytes);
  void uncharge(size_t bytes) noexcept { resident_.fetch_sub(bytes, std::memory_order_relaxed); }
  size_t reclaim(size_t bytes);
  bool reclaim_one(SizeClass& size_class, size_t& released);
  void release_pages(const SizeClass& size_class, uint32_t number, size_t from_page, size_t pages);

  void* take_small(SizeClass& size_class) RAGFS_REQUIRES(size_class.lock);
  void* allocate_small(SizeClass& size_class);
  void* allocate_large(SizeClass& size_class, size_t bytes);
  // These two commit unused addresses. They return kNone if the range is exhausted or the kernel call fails.
  uint32_t fresh_slab() RAGFS_EXCLUDES(fresh_mutex_);
  uint32_t fresh_span(SizeClass& size_class) RAGFS_REQUIRES(size_class.lock);
  void free_cell(SizeClass& size_class, Entry* entry) noexcept;
  // Moves the slab to the list that matches its current use.
  void relist(SizeClass& size_class, uint32_t number) RAGFS_REQUIRES(size_class.lock);
  void unlist(SizeClass& size_class, uint32_t number) RAGFS_REQUIRES(size_class.lock);
  void push(SizeClass& size_class, uint32_t number, uint8_t list) RAGFS_REQUIRES(size_class.lock);
  void add_fragmented(SizeClass& size_class, int64_t bytes) noexcept;

  const size_t max_budget_;
  std::atomic<size_t> budget_;
  const size_t slab_bytes_;
  const uint32_t slab_shift_;
  const SizeClasses sizes_;
  GrowingRange slabs_{kHugePageBytes};  // of all small classes; grows under fresh_mutex_
  VirtualRange records_;                // one Slab per slab or span
  uint32_t slab_limit_ = 0;
  Mutex fresh_mutex_;
  uint32_t slabs_used_ RAGFS_GUARDED_BY(fresh_mutex_) = 0;
  std::unique_ptr<SizeClass[]> classes_;
  std::atomic<size_t> resident_{0};
  std::atomic<size_t> empty_resident_{0};  // the part of resident_ in empty slabs
  std::atomic<size_t> fragmented_{0};
  std::atomic<size_t> detached_{0};
  std::atomic<uint64_t> references_{1};
};

}  // namespace ragfs
