// InflightTable: single-flight for backend reads. Concurrent misses of one key share one read, called a flight.
//
// The first reader (the leader) reads the backend, and the others (followers) receive its result or error. A reader
// must never get data from before a mutation that had completed when the reader started. It may therefore join a flight
// only if the flight's stamp is still valid, or if the flight began after the reader did. Otherwise the reader leads a
// new flight, which replaces the previous flight in the table. The followers of the previous flight still get that
// flight's result, which was valid when they joined.
//
// A new reader also starts a new flight if the leader has been reading for longer than `leader_timeout_ms`. A follower
// that times out fails, and does not start a second read. If a leader ends without a result, its followers get the
// error `internal`.
// Bounds: at most `max_flights` keys. Further readers get the role `overflow` and read the backend directly.
// Thread-safety: all methods may be called from any thread. No lock is held while a leader reads.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/base/interrupt.h"
#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/sync.h"
#include "ragfs/coordination/log_view.h"
#include "ragfs/error.h"

namespace ragfs {

struct InflightLimits {
  size_t max_flights = 4096;
  // New readers do not join a backend read that has run for longer than this, but start their own.
  int64_t leader_timeout_ms = 30'000;
  // The longest time for which a reader waits for another reader's backend read. The default is longer than the default
  // time for which a backend retries during an outage, so that the waiting reader does not fail while that read can
  // still succeed.
  int64_t follower_timeout_ms = 90'000;
};

struct InflightCounts {
  LatencyHistogram waits;  // how long readers have waited for another reader's backend read
  std::atomic<uint64_t> leaders{0};
  std::atomic<uint64_t> followers{0};
  std::atomic<uint64_t> follower_timeouts{0};
  std::atomic<uint64_t> leaders_replaced{0};
  std::atomic<uint64_t> leaders_aborted{0};
  std::atomic<uint64_t> overflows{0};
};

// Identifies a shared backend read. Files and listings have separate tables, so the key needs no ObjectKind.
struct FlightKey {
  uint64_t hash = 0;  // a hash of the entry's cache key and of the requested range
  uint64_t identity_hash = 0;
  std::string_view path;  // must stay valid until the reading caller destroys its InflightTable::Lead

  friend bool operator==(const FlightKey&, const FlightKey&) = default;
};

// One backend read that concurrent misses share. Its result is copied to every waiting reader, so T should be cheap to
// copy.
template <typename T>
class Flight {
 public:
  Flight(const FlightKey& key, Stamp stamp, int64_t began_ns) : key_(key), stamp_(stamp), began_ns_(began_ns) {}

  // Sets the result and wakes the waiting readers (followers). Only the reader that has read the backend calls it, and
  // all calls after the first are ignored. `aliased` means that the file also has other paths, for example through
  // links, so the log may not show its mutations under this path. FillCoordinator then decides for each follower
  // whether that follower may use the result.
  void publish(const Result<T>& result, bool aliased) {
    if (done_.is_set()) return;
    result_.emplace(result);
    aliased_.store(aliased, std::memory_order_relaxed);
    done_.set();
  }
  bool wait(Deadline deadline) { return wait_interruptibly(done_, deadline); }  // false at the deadline
  const Result<T>& result() const { return *result_; }                          // valid after wait() has returned true
  bool aliased() const { return done_.is_set() && aliased_.load(std::memory_order_relaxed); }

  // The key's path is valid only while this shared read is registered in its InflightTable.
  const FlightKey& key() const { return key_; }
  Stamp stamp() const { return stamp_; }  // the stamp from just before the shared backend read
  int64_t began_ns() const { return began_ns_; }

 private:
  const FlightKey key_;
  const Stamp stamp_;
  const int64_t began_ns_;
  OneShotEvent done_;
  std::optional<Result<T>> result_;  // written before done_ is set, then constant
  std::atomic<bool> aliased_{false};
};

template <typename T>
class InflightTable {
 public:
  enum class Role : uint8_t { leader, follower, overflow };

  // The handle of the one reader that calls the backend. Destroying it removes the shared read from the table. If no
  // result was published, the waiting readers then get an error.
  class Lead {
   public:
    Lead(InflightTable* table, std::shared_ptr<Flight<T>> flight) : table_(table), flight_(std::move(flight)) {}
    Lead(Lead&& other) noexcept
        : table_(std::exchange(other.table_, nullptr)),
          flight_(std::move(other.flight_)),
          published_(other.published_) {}
    Lead(const Lead&) = delete;
    Lead& operator=(const Lead&) = delete;
    Lead& operator=(Lead&&) = delete;
    ~Lead() {
      if (table_ == nullptr) return;
      if (!published_) {
        table_->counts_.leaders_aborted.fetch_add(1, std::memory_order_relaxed);
        flight_->publish(fail(ErrorCode::internal, "a concurrent read of the same path ended without a result"), false);
      }
      table_->remove(*flight_);
    }
    // Passes `result` to the waiting readers. New readers can still join and get it until this object is destroyed.
    void publish(const Result<T>& result, bool aliased = false) {
      published_ = true;
      flight_->publish(result, aliased);
    }

   private:
    InflightTable* table_;
    std::shared_ptr<Flight<T>> flight_;
    bool published_ = false;
  };

  struct Entry {
    Role role = Role::overflow;
    std::shared_ptr<Flight<T>> flight;  // set if the caller must wait for another reader's result
    std::optional<Lead> lead;           // set if the caller must read the backend and publish the result
  };

  explicit InflightTable(InflightLimits limits = {}) : limits_(limits) {}

  // Joins the running flight (shared backend read) of `key` if `is_valid` accepts that flight's stamp, and otherwise
  // starts a flight with `stamp`. `is_valid` must not block, and `now_ns` must always come from the same clock. A
  // flight whose age is `max_age_ns` or more is not joined, because it could hide an outside change for too long. The
  // flight `excluded` is not joined either.
  template <typename IsValid>
  Entry enter(const FlightKey& key, Stamp stamp, int64_t now_ns, int64_t max_age_ns, const IsValid& is_valid,
              const Flight<T>* excluded = nullptr) {
    Shard& shard = shard_of(key.hash);
    MutexLock lock(shard.mutex);
    if (Slot* const found = shard.find(key); found != nullptr) {
      const Flight<T>& flight = *found->flight;
      const int64_t age_ns = now_ns - flight.began_ns();
      const bool late = age_ns > limits_.leader_timeout_ms * 1'000'000;
      if (!late && age_ns < max_age_ns && &flight != excluded && is_valid(flight.stamp())) {
        counts_.followers.fetch_add(1, std::memory_order_relaxed);
        return {Role::follower, found->flight, std::nullopt};
      }
      if (late) counts_.leaders_replaced.fetch_add(1, std::memory_order_relaxed);
      found->flight = std::make_shared<Flight<T>>(key, stamp, now_ns);
      return lead(found->flight);
    }
    if (size_.load(std::memory_order_relaxed) >= limits_.max_flights) {
      counts_.overflows.fetch_add(1, std::memory_order_relaxed);
      return {};
    }
    shard.slots.push_back({key.hash, std::make_shared<Flight<T>>(key, stamp, now_ns)});
    size_.fetch_add(1, std::memory_order_relaxed);
    return lead(shard.slots.back().flight);
  }

  // Waits until the running flight (shared backend read) of `key` has a result, or until `deadline`. Returns that
  // flight, or nullptr if there is none. A caller that passes the result to enter() as `excluded` can join only a
  // flight that began after the start of this call.
  std::shared_ptr<Flight<T>> await_present_flight(const FlightKey& key, Deadline deadline) {
    std::shared_ptr<Flight<T>> flight;
    {
      Shard& shard = shard_of(key.hash);
      MutexLock lock(shard.mutex);
      if (const Slot* const found = shard.find(key)) flight = found->flight;
    }
    if (flight != nullptr) (void)flight->wait(deadline);
    return flight;
  }

  // Waits for the result of another reader's backend read. Errors: timeout (`deadline` or follower_timeout_ms), or the
  // error of that read.
  Result<T> follow(Flight<T>& flight, Deadline deadline) {
    const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(limits_.follower_timeout_ms));
    const LatencyTimer timer(&counts_.waits);
    if (flight.wait(until)) return flight.result();
    counts_.follower_timeouts.fetch_add(1, std::memory_order_relaxed);
    return fail(ErrorCode::timeout, "timed out waiting for a concurrent read of the same path");
  }

  size_t active() const { return size_.load(std::memory_order_relaxed); }
  const InflightCounts& counts() const { return counts_; }

 private:
  struct Slot {
    uint64_t key_hash = 0;
    std::shared_ptr<Flight<T>> flight;
  };
  // A vector is enough: a shard usually has one or two running reads, and 64 on average when the table is full.
  struct alignas(64) Shard {
    Slot* find(const FlightKey& key) RAGFS_REQUIRES(mutex) {
      for (Slot& slot : slots) {
        if (slot.key_hash == key.hash && slot.flight->key() == key) return &slot;
      }
      return nullptr;
    }
    Mutex mutex;
    std::vector<Slot> slots RAGFS_GUARDED_BY(mutex);
  };
  static constexpr size_t kShards = 64;

  Shard& shard_of(uint64_t key_hash) { return shards_[key_hash % kShards]; }

  Entry lead(std::shared_ptr<Flight<T>> flight) {
    counts_.leaders.fetch_add(1, std::memory_order_relaxed);
    Entry entry;
    entry.role = Role::leader;
    entry.lead.emplace(this, std::move(flight));
    return entry;
  }

  void remove(const Flight<T>& flight) {
    Shard& shard = shard_of(flight.key().hash);
    MutexLock lock(shard.mutex);
    for (Slot& slot : shard.slots) {
      if (slot.flight.get() != &flight) continue;
      if (&slot != &shard.slots.back()) slot = std::move(shard.slots.back());
      shard.slots.pop_back();
      size_.fetch_sub(1, std::memory_order_relaxed);
      return;
    }
  }

  const InflightLimits limits_;
  std::atomic<size_t> size_{0};
  InflightCounts counts_;
  std::array<Shard, kShards> shards_;
};

}  // namespace ragfs
