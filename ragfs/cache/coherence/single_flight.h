// InflightTable: at most one backend read of a key at a time.
//
// A miss leads or joins. The leader reads the backend; followers share its result or its error. A flight may be joined
// only by readers that saw no record newer than its start: a mutation that returned before a reader began is newer than
// every flight that read the backend before it, so nobody gets bytes from before it. A flight that may not be joined
// any more is replaced by a new one; its followers keep the old one's result, which is right for them.
//
// A leader that is late (past `leader_timeout_ms`) loses its entry and the next reader leads. A follower that has
// waited out its own deadline gets a timeout and never starts a second read. A leader that ends without a result (an
// exception in a backend) fails its followers with `internal`. Bounds: at most `max_flights` keys; past it the role is
// `overflow` and the reader goes through a gate of its own. Thread-safety: all methods may be called from any thread.
// No lock is held while a leader reads.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/error.h"
#include "ragfs/base/latency_histogram.h"
#include "ragfs/base/one_shot_event.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/sync.h"
#include "ragfs/cache/coherence/rules.h"

namespace ragfs {

struct InflightLimits {
  size_t max_flights = 4096;
  int64_t leader_timeout_ms = 30'000;    // a leader older than this is replaced
  int64_t follower_timeout_ms = 30'000;  // longest wait of a follower whose call has no deadline of its own
};

struct InflightCounts {
  LatencyHistogram waits;  // of followers
  std::atomic<uint64_t> leaders{0};
  std::atomic<uint64_t> followers{0};
  std::atomic<uint64_t> follower_timeouts{0};
  std::atomic<uint64_t> leaders_replaced{0};
  std::atomic<uint64_t> leaders_aborted{0};
  std::atomic<uint64_t> overflows{0};
};

// What a flight reads. Its table is of one kind of object.
struct FlightKey {
  uint64_t hash = 0;  // of the object's cache key
  uint64_t identity_hash = 0;
  std::string_view path;  // must stay readable until the leader's hold is gone

  friend bool operator==(const FlightKey&, const FlightKey&) = default;
};

// One backend read and those who wait for it. T is what the read returns; it is copied to every follower (Bytes and
// shared pointers copy cheaply).
template <typename T>
class Flight {
 public:
  Flight(const FlightKey& key, uint64_t start, uint64_t epoch, int64_t began_ns)
      : key_(key), start_(start), epoch_(epoch), began_ns_(began_ns) {}

  // The first call counts. By the leader alone. `aliased`: what was read has other names, whose mutations leave no
  // record over this one.
  void publish(const Result<T>& result, bool aliased) {
    if (done_.is_set()) return;
    result_.emplace(result);
    aliased_.store(aliased, std::memory_order_relaxed);
    done_.set();
  }
  // True when the result is there; false when the deadline passed before.
  bool wait(Deadline deadline) { return done_.wait_until(deadline); }
  // After a wait() that was true.
  const Result<T>& result() const { return *result_; }
  // False while there is no result.
  bool aliased() const { return done_.is_set() && aliased_.load(std::memory_order_relaxed); }

  // Its path may be looked at only while the flight is in the table.
  const FlightKey& key() const { return key_; }
  uint64_t start() const { return start_; }
  uint64_t epoch() const { return epoch_; }
  int64_t began_ns() const { return began_ns_; }

 private:
  const FlightKey key_;
  const uint64_t start_;
  const uint64_t epoch_;
  const int64_t began_ns_;
  OneShotEvent done_;
  std::optional<Result<T>> result_;  // made before done_ is set, constant afterwards
  std::atomic<bool> aliased_{false};
};

template <typename T>
class InflightTable {
 public:
  enum class Role : uint8_t { leader, follower, overflow };

  // A leader's hold on its entry. Destroyed without publish(), it fails the followers.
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
        flight_->publish(fail(ErrorCode::internal, "the read that this one had joined was aborted"), false);
      }
      table_->remove(*flight_);
    }
    // Gives followers the result at once; the entry stays until this object goes.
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
    std::shared_ptr<Flight<T>> flight;  // follower: wait on it
    std::optional<Lead> lead;           // leader
  };

  explicit InflightTable(InflightLimits limits = {}) : limits_(limits) {}

  // `bound` is the newest record that the reader saw over the key; nothing may have been running. `start` and `epoch`
  // are those of the fill that the reader registered in case it leads. `now_ns`: of any clock, always the same one.
  // A flight that began `most_age_ns` ago is not joined: it would hide edits behind the cache for longer.
  Entry enter(const FlightKey& key, uint64_t bound, uint64_t start, uint64_t epoch, int64_t now_ns,
              int64_t most_age_ns = INT64_MAX) {
    Shard& shard = shard_of(key.hash);
    MutexLock lock(shard.mutex);
    if (Place* const found = shard.find(key); found != nullptr) {
      const Flight<T>& flight = *found->flight;
      const bool fresh = flight.start() >= bound || !rule_enabled(Rule::kFlightRecords);
      const int64_t age_ns = now_ns - flight.began_ns();
      const bool late = age_ns > limits_.leader_timeout_ms * 1'000'000;
      if (fresh && flight.epoch() == epoch && !late && age_ns < most_age_ns) {
        counts_.followers.fetch_add(1, std::memory_order_relaxed);
        return {Role::follower, found->flight, std::nullopt};
      }
      if (late) counts_.leaders_replaced.fetch_add(1, std::memory_order_relaxed);
      found->flight = std::make_shared<Flight<T>>(key, start, epoch, now_ns);
      return lead(found->flight);
    }
    if (size_.load(std::memory_order_relaxed) >= limits_.max_flights) {
      counts_.overflows.fetch_add(1, std::memory_order_relaxed);
      return {};
    }
    shard.places.push_back({key.hash, std::make_shared<Flight<T>>(key, start, epoch, now_ns)});
    size_.fetch_add(1, std::memory_order_relaxed);
    return lead(shard.places.back().flight);
  }

  // A follower's wait, within the call's deadline and the table's own.
  Result<T> follow(Flight<T>& flight, Deadline deadline) {
    const Deadline until = Deadline::earlier(deadline, Deadline::in_ms(limits_.follower_timeout_ms));
    const LatencyTimer timer(&counts_.waits);
    if (flight.wait(until)) return flight.result();
    counts_.follower_timeouts.fetch_add(1, std::memory_order_relaxed);
    return fail(ErrorCode::timeout, "another caller's read of the same path did not end in time");
  }

  // Takes the flights of every key of this hash out, so that no later reader joins them: a mutation of the key does
  // this.
  void forget(uint64_t key_hash) {
    if (size_.load(std::memory_order_seq_cst) == 0) return;
    Shard& shard = shard_of(key_hash);
    MutexLock lock(shard.mutex);
    const size_t gone = std::erase_if(shard.places, [&](const Place& place) { return place.key_hash == key_hash; });
    size_.fetch_sub(gone, std::memory_order_relaxed);
  }

  size_t active() const { return size_.load(std::memory_order_relaxed); }
  const InflightCounts& counts() const { return counts_; }

 private:
  struct Place {
    uint64_t key_hash = 0;
    std::shared_ptr<Flight<T>> flight;
  };
  // A plain list: a shard has a flight or two at a time, and 64 on average when the table is full.
  struct alignas(64) Shard {
    Place* find(const FlightKey& key) RAGFS_REQUIRES(mutex) {
      for (Place& place : places) {
        if (place.key_hash == key.hash && place.flight->key() == key) return &place;
      }
      return nullptr;
    }
    Mutex mutex;
    std::vector<Place> places RAGFS_GUARDED_BY(mutex);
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
    for (Place& place : shard.places) {
      if (place.flight.get() != &flight) continue;
      if (&place != &shard.places.back()) place = std::move(shard.places.back());
      shard.places.pop_back();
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
