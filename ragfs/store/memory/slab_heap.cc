#include "ragfs/store/memory/slab_heap.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {

namespace {

constexpr size_t kSlabsPerBudget = 1024;  // one partly used slab in each of ~80 classes then costs a few percent
constexpr size_t kHeadroomShare = 128;    // 1/128 of the budget is reserved for index growth between evictions
constexpr size_t kMinSlabs = 256;         // for small budgets, where tiny slabs would waste space
constexpr size_t kSpareShare = 256;       // up to 1/256 of a slab is left free for coloring
constexpr size_t kCacheLineBytes = 64;
constexpr size_t kSmallSlabBytes = size_t{16} << 10;
constexpr size_t kMaxSmallCellBytes = size_t{32} << 10;
constexpr uint32_t kSlabsInTransit = 64;                // extra slabs for those that threads are moving between lists
constexpr size_t kHugeFromBytes = 16 * kHugePageBytes;  // huge pages start here, if the budget is at least twice this

// A slab is normally 1/kSlabsPerBudget of the budget (`fine`). A small budget gets larger slabs than that (`coarse`):
// up to kSmallSlabBytes, as long as kMinSlabs of them fit. The result is a power of two from a page to a huge page.
size_t pick_slab_bytes(size_t budget_bytes) {
  const size_t fine = std::min(budget_bytes / kSlabsPerBudget, kHugePageBytes);
  const size_t coarse = std::min(budget_bytes / kMinSlabs, kSmallSlabBytes);
  return std::bit_floor(std::max({fine, coarse, page_bytes()}));
}

}  // namespace

// --- construction and destruction ---

Result<SlabHeap::Ref> SlabHeap::create(size_t budget_bytes, size_t max_cell_bytes) {
  const size_t slab_bytes = pick_slab_bytes(budget_bytes);
  const size_t small_limit = std::min(slab_bytes / 4, kMaxSmallCellBytes);
  auto heap = std::unique_ptr<SlabHeap, Drop>(new SlabHeap(budget_bytes, slab_bytes, small_limit, max_cell_bytes));
  RAGFS_RETURN_IF_ERROR(heap->initialize_classes());
  return heap;
}

SlabHeap::SlabHeap(size_t budget_bytes, size_t slab_bytes, size_t small_limit_bytes, size_t max_cell_bytes)
    : max_budget_(budget_bytes),
      budget_(budget_bytes),
      slab_bytes_(slab_bytes),
      slab_shift_(static_cast<uint32_t>(std::countr_zero(slab_bytes))),
      sizes_(small_limit_bytes, max_cell_bytes),
      classes_(std::make_unique<SizeClass[]>(sizes_.count())) {}

Result<void> SlabHeap::initialize_classes() {
  size_t small_classes = 0;
  while (small_classes < sizes_.count() && !sizes_.is_large(small_classes)) ++small_classes;
  // Addresses never change class, so each small class may need enough of them for the whole budget.
  slab_limit_ = static_cast<uint32_t>(small_classes * (max_budget_ / slab_bytes_ + kSlabsInTransit));
  uint32_t records = slab_limit_;
  for (size_t i = 0; i < sizes_.count(); ++i) {
    SizeClass& size_class = classes_[i];
    size_class.number = static_cast<uint8_t>(i);
    size_class.cell_bytes = sizes_.cell_bytes(i);
    size_class.large = sizes_.is_large(i);
    if (!size_class.large) {
      const size_t spare = std::min(size_class.cell_bytes / 2, slab_bytes_ / kSpareShare);
      size_class.cells_per_slab = static_cast<uint32_t>((slab_bytes_ - spare) / size_class.cell_bytes);
      const size_t in_cells = size_class.cells_per_slab * size_class.cell_bytes;
      size_class.spare_lines = static_cast<uint32_t>((slab_bytes_ - in_cells) / kCacheLineBytes);
      continue;
    }
    // A large cell fills more than half of its span, and at least one page.
    size_class.span_limit = static_cast<uint32_t>(max_budget_ / std::max(size_class.cell_bytes / 2, page_bytes()));
    size_class.span_limit += kSlabsInTransit;
    size_class.first_span = records;
    size_class.spans = std::make_unique<GrowingRange>(std::max(size_class.cell_bytes, kHugePageBytes));
    records += size_class.span_limit;
  }
  RAGFS_ASSIGN_OR_RETURN(VirtualRange reserved, VirtualRange::reserve(records * sizeof(Slab)));
  records_ = std::move(reserved);
  records_.advise(0, records_.reserved_bytes(), PageSize::small);
  if (!records_.commit(0, records_.reserved_bytes())) return fail(ErrorCode::full, "out of memory for slab metadata");
  return {};
}

size_t SlabHeap::offset_of(const SizeClass& size_class, uint32_t number) const noexcept {
  if (!size_class.large) return size_t{number} << slab_shift_;
  return (number - size_class.first_span) * size_class.cell_bytes;
}

char* SlabHeap::first_cell_of(const SizeClass& size_class, uint32_t number) const noexcept {
  char* const begin = slabs_.address_of(offset_of(size_class, number));
  // Hash the number, because a class may own exactly every second or fourth slab.
  return begin + mix64(number) % (size_class.spare_lines + 1) * kCacheLineBytes;
}

uint32_t SlabHeap::number_of(const SizeClass& size_class, const Entry* entry) const noexcept {
  if (!size_class.large) return static_cast<uint32_t>(slabs_.offset_of(entry) >> slab_shift_);
  const int span_shift = std::countr_zero(size_class.cell_bytes);  // the size of a span is a power of two
  return size_class.first_span + static_cast<uint32_t>(size_class.spans->offset_of(entry) >> span_shift);
}

void SlabHeap::drop() noexcept {
  if (references_.fetch_sub(1, std::memory_order_acq_rel) == 1) delete this;
}

// --- the budget ---

void SlabHeap::set_budget(size_t bytes) noexcept {
  RAGFS_DCHECK(bytes <= max_budget_);
  budget_.store(bytes, std::memory_order_relaxed);
}

bool SlabHeap::charge(size_t bytes) noexcept {
  const size_t budget = budget_bytes();
  size_t seen = resident_.load(std::memory_order_relaxed);
  do {
    // A charge of 0 (a reused span that needs no more pages) succeeds even if charge_external() exceeded the limit.
    if (bytes != 0 && seen + bytes > budget - budget / kHeadroomShare) return false;
  } while (!resident_.compare_exchange_weak(seen, seen + bytes, std::memory_order_relaxed));
  return true;
}

bool SlabHeap::charge_or_reclaim(size_t bytes) {
  while (!charge(bytes)) {
    if (reclaim(bytes) == 0) return false;
  }
  return true;
}

void SlabHeap::release_pages(const SizeClass& size_class, uint32_t number, size_t from_page, size_t pages) {
  const size_t offset = offset_of(size_class, number);
  if (!size_class.large && slab_bytes_ < kHugePageBytes && offset >= kHugeFromBytes) {
    // Otherwise the kernel could make the pages resident again to form a huge page.
    slabs_.advise(offset / kHugePageBytes * kHugePageBytes, kHugePageBytes, PageSize::small);
  }
  range_of(size_class).purge(offset + from_page * page_bytes(), pages * page_bytes());
  uncharge(pages * page_bytes());
}

bool SlabHeap::reclaim_one(SizeClass& size_class, size_t& released) {
  uint32_t number = kNone;
  uint32_t pages = 0;
  {
    const SpinLockGuard guard(size_class.lock);
    number = size_class.heads[kEmptyList];
    if (number == kNone) return false;
    unlist(size_class, number);
    pages = std::exchange(slab(number).resident_pages, 0);
  }
  // The slab is on no list now, so the system calls need no lock.
  release_pages(size_class, number, 0, pages);
  released += size_t{pages} * page_bytes();
  const SpinLockGuard guard(size_class.lock);
  slab(number).carved = 0;
  slab(number).free_cells = nullptr;
  push(size_class, number, kUnusedList);
  return true;
}

size_t SlabHeap::reclaim(size_t bytes) {
  size_t released = 0;
  for (size_t i = 0; i < sizes_.count() && released < bytes; ++i) {
    SizeClass& size_class = classes_[i];
    while (released < bytes && size_class.empty_slabs.load(std::memory_order_relaxed) != 0) {
      if (!reclaim_one(size_class, released)) break;
    }
  }
  return released;
}

void SlabHeap::trim() {
  const size_t empty = empty_resident_.load(std::memory_order_relaxed);
  // Release down to half of the threshold, so that the next empty slab does not trigger another release.
  if (empty > budget_bytes() / 16) reclaim(empty - budget_bytes() / 32);
}

void SlabHeap::add_fragmented(SizeClass& size_class, int64_t bytes) noexcept {
  size_class.fragmented.fetch_add(static_cast<size_t>(bytes), std::memory_order_relaxed);
  fragmented_.fetch_add(static_cast<size_t>(bytes), std::memory_order_relaxed);
}

// --- slab lists ---

void SlabHeap::push(SizeClass& size_class, uint32_t number, uint8_t list) {
  Slab& info = slab(number);
  info.list = list;
  info.prev = kNone;
  info.next = size_class.heads[list];
  if (info.next != kNone) slab(info.next).prev = number;
  size_class.heads[list] = number;
  if (list == kEmptyList) {
    size_class.empty_slabs.fetch_add(1, std::memory_order_relaxed);
    empty_resident_.fetch_add(size_t{info.resident_pages} * page_bytes(), std::memory_order_relaxed);
  }
}

void SlabHeap::unlist(SizeClass& size_class, uint32_t number) {
  Slab& info = slab(number);
  if (info.list == kNoList) return;
  if (info.prev != kNone) {
    slab(info.prev).next = info.next;
  } else {
    size_class.heads[info.list] = info.next;
  }
  if (info.next != kNone) slab(info.next).prev = info.prev;
  if (info.list == kEmptyList) {
    size_class.empty_slabs.fetch_sub(1, std::memory_order_relaxed);
    empty_resident_.fetch_sub(size_t{info.resident_pages} * page_bytes(), std::memory_order_relaxed);
  }
  info.list = kNoList;
}

void SlabHeap::relist(SizeClass& size_class, uint32_t number) {
  const Slab& info = slab(number);
  if (info.draining) return;
  uint8_t list = kNoList;
  if (info.used == 0) {
    list = kEmptyList;
  } else if (info.used < size_class.cells_per_slab) {
    list = static_cast<uint8_t>(uint64_t{info.used} * kFillLists / size_class.cells_per_slab);
  }
  if (list == info.list) return;
  unlist(size_class, number);
  if (list != kNoList) push(size_class, number, list);
}

// --- address space ---

uint32_t SlabHeap::fresh_slab() {
  const MutexLock lock(fresh_mutex_);
  if (slabs_used_ >= slab_limit_) return kNone;
  const size_t needed = (size_t{slabs_used_} + 1) << slab_shift_;
  const bool huge = needed > kHugeFromBytes && budget_bytes() >= 2 * kHugeFromBytes;
  if (needed > slabs_.committed_bytes() && !slabs_.grow(huge ? PageSize::huge : PageSize::small)) return kNone;
  return slabs_used_++;
}

uint32_t SlabHeap::fresh_span(SizeClass& size_class) {
  if (size_class.spans_used >= size_class.span_limit) return kNone;
  const size_t needed = (size_t{size_class.spans_used} + 1) * size_class.cell_bytes;
  if (needed > size_class.spans->committed_bytes() && !size_class.spans->grow(PageSize::small)) return kNone;
  return size_class.first_span + size_class.spans_used++;
}

// --- cells ---

void* SlabHeap::take_small(SizeClass& size_class) {
  uint32_t number = kNone;
  for (size_t list = kFillLists; list-- > 0 && number == kNone;) number = size_class.heads[list];
  if (number == kNone) number = size_class.heads[kEmptyList];
  if (number == kNone) return nullptr;
  Slab& info = slab(number);
  const auto cell_bytes = static_cast<int64_t>(size_class.cell_bytes);
  // Only partly used slabs count as fragmented. Add all cells when a slab stops being empty; free_cell() subtracts them
  // when it is empty again.
  if (info.used == 0) add_fragmented(size_class, cell_bytes * size_class.cells_per_slab);
  void* cell = info.free_cells;
  if (cell != nullptr) {
    info.free_cells = info.free_cells->next;
  } else {
    cell = first_cell_of(size_class, number) + size_class.cell_bytes * info.carved++;
  }
  ++info.used;
  add_fragmented(size_class, -cell_bytes);
  relist(size_class, number);
  return cell;
}

void* SlabHeap::allocate(size_t bytes) {
  SizeClass& size_class = class_for(bytes);
  void* cell = size_class.large ? allocate_large(size_class, bytes) : allocate_small(size_class);
  if (cell != nullptr) references_.fetch_add(1, std::memory_order_relaxed);
  return cell;
}

void* SlabHeap::allocate_small(SizeClass& size_class) {
  {
    const SpinLockGuard guard(size_class.lock);
    if (void* cell = take_small(size_class)) return cell;
  }
  if (!charge_or_reclaim(slab_bytes_)) return nullptr;
  uint32_t number = kNone;
  {
    const SpinLockGuard guard(size_class.lock);
    number = size_class.heads[kUnusedList];
    if (number != kNone) unlist(size_class, number);
  }
  const bool fresh = number == kNone;
  if (fresh) number = fresh_slab();
  if (number == kNone) {
    uncharge(slab_bytes_);
    return nullptr;
  }
  const SpinLockGuard guard(size_class.lock);
  Slab& info = slab(number);
  if (fresh) info = Slab{.list = kNoList};
  info.resident_pages = static_cast<uint32_t>(slab_bytes_ / page_bytes());
  push(size_class, number, kEmptyList);
  return take_small(size_class);
}

void* SlabHeap::allocate_large(SizeClass& size_class, size_t bytes) {
  const auto pages = static_cast<uint32_t>((bytes + page_bytes() - 1) / page_bytes());
  uint32_t number = kNone;
  uint32_t resident = 0;
  {
    const SpinLockGuard guard(size_class.lock);
    number = size_class.heads[kEmptyList];
    if (number == kNone) number = size_class.heads[kUnusedList];
    if (number == kNone) {
      number = fresh_span(size_class);
      if (number == kNone) return nullptr;
      slab(number) = Slab{.list = kNoList};
    }
    unlist(size_class, number);
    resident = slab(number).resident_pages;
  }
  // Release the pages left over from a larger previous object, unless there are only a few.
  if (resident > pages + pages / 4) {
    release_pages(size_class, number, pages, resident - pages);
    resident = pages;
  }
  const size_t missing = pages - std::min(pages, resident);
  const bool charged = charge_or_reclaim(missing * page_bytes());
  const SpinLockGuard guard(size_class.lock);
  Slab& info = slab(number);
  if (!charged) {
    info.resident_pages = resident;
    push(size_class, number, resident != 0 ? kEmptyList : kUnusedList);
    return nullptr;
  }
  info.resident_pages = std::max(pages, resident);
  info.used = 1;
  info.carved = 1;
  return size_class.spans->address_of(offset_of(size_class, number));
}

void SlabHeap::free_cell(SizeClass& size_class, Entry* entry) noexcept {
  const uint32_t number = number_of(size_class, entry);
  const auto cell_bytes = static_cast<int64_t>(size_class.cell_bytes);
  const SpinLockGuard guard(size_class.lock);
  Slab& info = slab(number);
  RAGFS_DCHECK(info.used > 0);
  --info.used;
  if (!size_class.large) {
    entry->next = info.free_cells;
    info.free_cells = entry;
    if (!info.draining) {
      add_fragmented(size_class, cell_bytes);
      if (info.used == 0) add_fragmented(size_class, -cell_bytes * size_class.cells_per_slab);
    }
  }
  relist(size_class, number);
}

void SlabHeap::release_entry(BytesOwner* owner) noexcept {
  auto* entry = static_cast<Entry*>(owner);
  RAGFS_DCHECK(entry->refs() == 0 && !entry->has(Entry::kIndexed));
  SlabHeap* heap = entry->heap;
  if ((entry->state() & Entry::kDetached) != 0) {
    heap->detached_.fetch_sub(entry->bytes(), std::memory_order_relaxed);
    entry->set_state(0);
  }
  heap->free_cell(heap->class_for(entry->bytes()), entry);
  heap->drop();
}

void SlabHeap::detach(Entry* entry) noexcept {
  RAGFS_DCHECK(entry->refs() > 0 && !entry->has(Entry::kDetached));
  // The index's reference keeps release_entry() from running before kDetached is set. A reader that takes its reference
  // after this check is not counted, so detached_ may be too low.
  if (entry->refs() > 1) {
    detached_.fetch_add(entry->bytes(), std::memory_order_relaxed);
    entry->set_state(Entry::kDetached);
  }
  entry->drop_ref();
}

// --- draining ---

std::optional<SlabHeap::Drain> SlabHeap::begin_drain() {
  size_t best = 0;
  for (size_t i = 1; i < sizes_.count(); ++i) {
    if (classes_[i].fragmented.load(std::memory_order_relaxed) >
        classes_[best].fragmented.load(std::memory_order_relaxed)) {
      best = i;
    }
  }
  SizeClass& size_class = classes_[best];
  const SpinLockGuard guard(size_class.lock);
  uint32_t number = kNone;
  for (size_t list = 0; list < kFillLists && number == kNone; ++list) number = size_class.heads[list];
  if (number == kNone) return std::nullopt;
  Slab& info = slab(number);
  const size_t free_here = (size_class.cells_per_slab - info.used) * size_class.cell_bytes;
  const size_t free_elsewhere = size_class.fragmented.load(std::memory_order_relaxed) - free_here;
  if (free_elsewhere < info.used * size_class.cell_bytes) return std::nullopt;
  unlist(size_class, number);
  info.draining = true;
  add_fragmented(size_class, -static_cast<int64_t>(free_here));
  return Drain{.size_class = size_class.number,
               .slab = number,
               .first_cell = first_cell_of(size_class, number),
               .cell_bytes = size_class.cell_bytes,
               .cells = info.carved};
}

bool SlabHeap::end_drain(const Drain& drain) {
  SizeClass& size_class = classes_[drain.size_class];
  const SpinLockGuard guard(size_class.lock);
  Slab& info = slab(drain.slab);
  info.draining = false;
  if (info.used != 0) {
    add_fragmented(size_class, static_cast<int64_t>((size_class.cells_per_slab - info.used) * size_class.cell_bytes));
  }
  relist(size_class, drain.slab);
  return info.used == 0;
}

}  // namespace ragfs
