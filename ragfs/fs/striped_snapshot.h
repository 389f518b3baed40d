// StripedSnapshot: holds an immutable value that many threads read on a hot path and that is rarely replaced.
//
// A reader pins the value with a per-thread hazard pointer. That costs two stores and two loads, with no locked
// instruction or system call. A value is destroyed once it has been replaced and its last pin is released. Replacing is
// expensive, because it interrupts every running thread (asymmetric_barrier.h). Each object occupies 65 cache lines.
//
// Protocol:
// - pin: (1) v = current; (2) hazard = v; (3) retry unless current == v.
// - replace: (a) current = new; (b) heavy barrier; (c) retire the old value; (d) heavy barrier; (e) destroy the retired
//   values that no hazard points to.
// - unpin: (4) hazard = null; (5) if any value is retired, do (e).
// A heavy barrier acts as a memory fence in every thread, so readers need no fence of their own.
// A pinned value is never destroyed: if (3) saw v, then (2) preceded (a). After (b), every scan in (e) sees (2).
// A retired value is never leaked: because of (d), either the reader sees (c) in (5), or the writer sees (4) in (e).
//
// Thread safety: all methods may be called from any thread. A Pin must stay on the thread that created it.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "ragfs/base/asymmetric_barrier.h"
#include "ragfs/base/fork_guard.h"
#include "ragfs/base/sync.h"
#include "ragfs/base/thread_slot.h"

namespace ragfs {

template <typename T>
class StripedSnapshot {
  struct Node {
    explicit Node(std::shared_ptr<const T> shared) : value(std::move(shared)) {}
    const std::shared_ptr<const T> value;
    uint64_t ref_count = 0;  // pins that use no hazard pointer; guarded by mutex_
  };
  using Hazard = std::atomic<Node*>;

 public:
  // Keeps one version of the value alive.
  class Pin {
   public:
    Pin(const Pin&) = delete;
    Pin& operator=(const Pin&) = delete;
    ~Pin() { owner_->unpin(node_, hazard_); }
    const T& operator*() const noexcept { return *node_->value; }
    const T* operator->() const noexcept { return node_->value.get(); }

   private:
    friend class StripedSnapshot;
    Pin(const StripedSnapshot* owner, Node* node, Hazard* hazard) noexcept
        : owner_(owner), node_(node), hazard_(hazard) {}
    const StripedSnapshot* const owner_;
    Node* const node_;
    Hazard* const hazard_;  // nullptr if the pin uses Node::ref_count
  };

  explicit StripedSnapshot(std::shared_ptr<const T> value)
      : current_(std::make_unique<Node>(std::move(value)).release()) {}
  // All pins must have been released.
  ~StripedSnapshot() { std::unique_ptr<Node>{current_.load(std::memory_order_acquire)}; }
  StripedSnapshot(const StripedSnapshot&) = delete;
  StripedSnapshot& operator=(const StripedSnapshot&) = delete;

  Pin pin() const {
    const size_t slot = thread_slot();
    if (slot == kThreadSlots) return pin_with_ref_count();  // this thread has no cell of its own
    for (Hazard& hazard : cells_[slot].hazards) {
      if (hazard.load(std::memory_order_relaxed) != nullptr) continue;
      Node* node = current_.load(std::memory_order_acquire);
      while (true) {
        AsymmetricBarrier::store_before_loads(hazard, node);
        Node* const reloaded = current_.load(std::memory_order_seq_cst);
        if (reloaded == node) return Pin(this, node, &hazard);
        node = reloaded;
      }
    }
    return pin_with_ref_count();
  }

  // After this returns, every new pin sees `value`. Concurrent pins may see the old or the new value. Callers that
  // derive the new value from the old one must serialize their calls.
  void replace(std::shared_ptr<const T> value) {
    auto next = std::make_unique<Node>(std::move(value));
    std::unique_ptr<Node> old{current_.exchange(next.release(), std::memory_order_seq_cst)};
    AsymmetricBarrier::heavy();
    {
      ForkSafeLock lock(mutex_);
      retired_.push_back(std::move(old));
      any_retired_.store(true, std::memory_order_seq_cst);
    }
    AsymmetricBarrier::heavy();
    destroy_unpinned();
  }

 private:
  static constexpr size_t kHazardsPerThread = 4;  // further nested pins use the reference count

  struct alignas(64) Cell {
    std::array<Hazard, kHazardsPerThread> hazards{};
  };

  // The slow path, for threads without an exclusive slot or a free hazard pointer.
  Pin pin_with_ref_count() const {
    ForkSafeLock lock(mutex_);
    Node* const node = current_.load(std::memory_order_acquire);
    ++node->ref_count;
    return Pin(this, node, nullptr);
  }

  void unpin(Node* node, Hazard* hazard) const noexcept {
    if (hazard != nullptr) {
      AsymmetricBarrier::store_before_loads(*hazard, static_cast<Node*>(nullptr));
    } else {
      ForkSafeLock lock(mutex_);
      --node->ref_count;
    }
    if (any_retired_.load(std::memory_order_seq_cst)) [[unlikely]] {
      destroy_unpinned();
    }
  }

  bool is_pinned(const Node* node) const RAGFS_REQUIRES(mutex_) {
    if (node->ref_count > 0) return true;
    for (const Cell& cell : cells_) {
      for (const Hazard& hazard : cell.hazards) {
        if (hazard.load(std::memory_order_seq_cst) == node) return true;
      }
    }
    return false;
  }

  void destroy_unpinned() const {
    std::vector<std::unique_ptr<Node>> unpinned;  // destroyed after unlocking, because destructors may be slow
    ForkSafeLock lock(mutex_);
    for (size_t i = 0; i < retired_.size();) {
      if (is_pinned(retired_[i].get())) {
        ++i;
        continue;
      }
      unpinned.push_back(std::move(retired_[i]));
      retired_.erase(retired_.begin() + static_cast<std::ptrdiff_t>(i));
    }
    any_retired_.store(!retired_.empty(), std::memory_order_seq_cst);
  }

  std::atomic<Node*> current_;
  // The members below are mutable because pin() is logically const.
  mutable std::atomic<bool> any_retired_{false};
  mutable std::array<Cell, kThreadSlots> cells_{};
  mutable Mutex mutex_;
  mutable std::vector<std::unique_ptr<Node>> retired_ RAGFS_GUARDED_BY(mutex_);
};

}  // namespace ragfs
