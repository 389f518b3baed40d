#include "ragfs/store/index/offload_queue.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <functional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

using Offer = OffloadQueue::Offer;

class OffloadQueueTest : public testing::Test {
 protected:
  static constexpr size_t kMaxRecords = 100;

  static uint64_t hash(const std::string& key) { return hash64(key); }
  Offer offer(const std::string& key, const std::string& value = "value") {
    return offer_with(key, value, changes_.now());
  }
  Offer offer_with(const std::string& key, const std::string& value, uint64_t ticket) {
    DiskRecord record{.hash = hash(key), .key = key, .value = Bytes::copy(value)};
    return queue_.offer(std::move(record), index_, changes_, ticket);
  }
  std::vector<DiskRecord> take(uint64_t max_bytes = 1 << 20) { return queue_.take(max_bytes, 0, Deadline::in_ms(0)); }
  static DiskIndexEntry entry_of(const DiskRecord& record, uint32_t bucket = 1) {
    return {.hash = record.hash,
            .generation = record.generation,
            .bucket = bucket,
            .size = static_cast<uint32_t>(record.disk_bytes())};
  }
  // Simulates a writer whose bucket has become durable.
  void finish(const std::vector<DiskRecord>& batch) {
    for (const DiskRecord& record : batch) {
      if (queue_.is_live(record)) index_.insert(entry_of(record));
    }
    queue_.complete(batch);
  }
  // Simulates a put or an erase of the key.
  void change(const std::string& key) {
    changes_.begin(hash(key));
    queue_.remove(hash(key));
    index_.remove(hash(key), index_.latest_generation());
    changes_.end(hash(key));
  }
  // Simulates DiskShard's reaction to a fence. Returns the number of ended tasks.
  size_t fence() {
    index_.disable();
    return queue_.release();
  }
  bool queued(const std::string& key) { return queue_.find(key, hash(key)).has_value(); }
  bool on_disk(const std::string& key) { return index_.peek(hash(key)).has_value(); }

  ChangeTracker changes_;
  ManualClock clock_;
  DiskIndex index_;
  OffloadQueue queue_{uint64_t{1} << 20, kMaxRecords, clock_};
};

TEST_F(OffloadQueueTest, ObjectIsReadableFromOfferUntilIndexed) {
  EXPECT_EQ(offer("k"), Offer::queued);
  EXPECT_TRUE(queued("k"));
  const auto batch = take();
  ASSERT_EQ(batch.size(), 1U);
  EXPECT_TRUE(queued("k")) << "while it is being written";
  finish(batch);
  EXPECT_FALSE(queued("k"));
  EXPECT_TRUE(on_disk("k"));
  EXPECT_EQ(queue_.bytes(), 0U);
}

// After a task has ended in any way, further calls for it do not affect a newer task of the same key.
TEST_F(OffloadQueueTest, TaskEndsOnceAndIsIdentifiedByGeneration) {
  const auto ends = std::to_array<std::pair<const char*, std::function<void(const std::vector<DiskRecord>&)>>>({
      {"complete", [&](const auto& batch) { EXPECT_EQ(queue_.complete(batch), 1U); }},
      {"remove", [&](const auto& batch) { queue_.remove(batch[0].hash); }},
      {"expire", [&](const auto&) { EXPECT_EQ(queue_.expire(-1), 1U); }},
  });
  for (const auto& [name, end] : ends) {
    SCOPED_TRACE(name);
    ASSERT_EQ(offer("k", "old"), Offer::queued);
    const auto old = take();
    ASSERT_EQ(old.size(), 1U);
    end(old);
    EXPECT_FALSE(queued("k"));
    ASSERT_EQ(offer("k", "new"), Offer::queued);
    EXPECT_EQ(queue_.complete(old), 0U);
    queue_.requeue(old);
    EXPECT_FALSE(queue_.is_live(old[0]));
    ASSERT_TRUE(queued("k"));
    const auto next = take();
    ASSERT_EQ(next.size(), 1U);
    EXPECT_EQ(next[0].value.view(), "new");
    EXPECT_GT(next[0].generation, old[0].generation);
    queue_.complete(next);
  }
}

// A key can be changed in any state of its task, and the old record is then not inserted.
TEST_F(OffloadQueueTest, TaskNeverBlocksAChangeOfItsKey) {
  offer("queued");
  offer("written");
  const auto batch = take();
  ASSERT_EQ(batch.size(), 2U);
  queue_.requeue({batch[0]});
  const PendingTombstones::Window writing(index_.pending_tombstones(), {batch[0].hash, batch[1].hash},
                                          batch[0].generation);
  change("queued");
  change("written");
  EXPECT_EQ(queue_.records(), 0U);
  EXPECT_FALSE(index_.insert(entry_of(batch[0])));
  EXPECT_FALSE(index_.insert(entry_of(batch[1])));
  EXPECT_EQ(offer("written"), Offer::queued) << "the new value is accepted";
}

TEST_F(OffloadQueueTest, OfferWithATicketFromBeforeAChangeIsRejected) {
  const uint64_t before = changes_.now();
  change("k");
  EXPECT_EQ(offer_with("k", "old", before), Offer::changed);
  changes_.begin(hash("k"));
  EXPECT_EQ(offer("k"), Offer::changed) << "while the change is in progress";
  changes_.end(hash("k"));
  EXPECT_EQ(offer("k"), Offer::queued);
}

TEST_F(OffloadQueueTest, OfferWithATicketFromBeforeAScanIsRejected) {
  const uint64_t before = changes_.now();
  changes_.begin_all();
  EXPECT_EQ(offer("k"), Offer::changed) << "while the scan is in progress";
  EXPECT_EQ(offer_with("seen", "v", ChangeTracker::for_scan(before)), Offer::queued) << "offered by the scan itself";
  changes_.end_all();
  EXPECT_EQ(offer_with("k", "old", before), Offer::changed);
  EXPECT_EQ(offer("k"), Offer::queued);
}

// A purge relies on this: it waits for an empty queue and then searches the buckets.
TEST_F(OffloadQueueTest, TakenTasksStayQueuedUntilWritten) {
  const std::vector<std::string> all{"k"};
  offer("k1");
  const auto batch = take();
  ASSERT_EQ(batch.size(), 1U);
  offer("k2");
  EXPECT_EQ(queue_.remove_prefixes(all), 1U);
  EXPECT_FALSE(queue_.wait_empty(Deadline::in_ms(0)));
  finish(batch);
  EXPECT_TRUE(queue_.wait_empty(Deadline::in_ms(0)));
}

TEST_F(OffloadQueueTest, HigherGenerationWins) {
  offer("k", "old");
  const auto old = take();
  queue_.complete(old);
  offer("k", "new");
  const auto next = take();
  EXPECT_TRUE(index_.insert(entry_of(next[0], 2)));
  EXPECT_FALSE(index_.insert(entry_of(old[0], 1)));
  EXPECT_FALSE(index_.insert_recovered(entry_of(old[0], 1)));
  EXPECT_FALSE(index_.insert_recovered(entry_of(next[0], 1))) << "the existing entry is kept";
  EXPECT_TRUE(index_.insert(entry_of(next[0], 3))) << "the record has moved";
  EXPECT_FALSE(index_.drop(hash("k"), 2));
  EXPECT_EQ(index_.find(hash("k"))->bucket, 3U);
}

// A task's age counts from its offer, whether it is waiting, taken or requeued.
TEST_F(OffloadQueueTest, UnfinishedTasksExpire) {
  for (int i = 0; i < 10; ++i) offer(fmt::format("old{}", i));
  const auto taken = take(4 * DiskRecord{.key = "old0", .value = Bytes::copy("value")}.disk_bytes());
  ASSERT_EQ(taken.size(), 4U);
  queue_.requeue({taken[0], taken[1]});
  EXPECT_EQ(queue_.expire(60'000), 0U);
  clock_.advance_ms(60'000);
  EXPECT_EQ(queue_.expire(60'000), 0U);
  clock_.advance_ms(1);
  offer("young");
  EXPECT_EQ(queue_.expire(60'000), 10U);
  EXPECT_EQ(queue_.records(), 1U);
  EXPECT_TRUE(queued("young"));
  EXPECT_EQ(take().size(), 1U) << "expired tasks are not written";
}

// A fence does not visit the entries: they still use memory although lookups no longer find them.
TEST_F(OffloadQueueTest, FenceDisablesTheIndexAndEndsAllTasks) {
  constexpr int kCopies = 1'000;
  for (int i = 0; i < kCopies; ++i) {
    const std::string key = fmt::format("k{}", i);
    index_.insert({.hash = hash(key), .generation = index_.next_generation(), .bucket = 1});
  }
  offer("queued");
  const auto hung = take();
  offer("later");
  EXPECT_EQ(fence(), 2U);
  EXPECT_EQ(index_.size(), kCopies);
  for (int i = 0; i < kCopies; ++i) {
    EXPECT_FALSE(on_disk(fmt::format("k{}", i)));
    EXPECT_FALSE(index_.find(hash(fmt::format("k{}", i))));
  }
  EXPECT_EQ(queue_.records(), 0U);
  EXPECT_EQ(queue_.bytes(), 0U);

  index_.free_memory();
  EXPECT_EQ(index_.size(), 0U);
  EXPECT_EQ(index_.memory_bytes(), 0U);

  // Delayed calls have no effect.
  EXPECT_FALSE(index_.insert(entry_of(hung[0])));
  EXPECT_FALSE(index_.insert_recovered(entry_of(hung[0])));
  queue_.complete(hung);
  queue_.requeue(hung);
  EXPECT_EQ(offer("new"), Offer::full);
  EXPECT_EQ(queue_.records(), 0U);
  EXPECT_EQ(index_.size(), 0U);
  EXPECT_EQ(fence(), 0U);
}

// remove() must still report the entry, so that a tombstone is logged.
TEST_F(OffloadQueueTest, RemoveFindsEntriesOfADisabledIndex) {
  index_.insert({.hash = hash("k"), .generation = index_.next_generation(), .bucket = 1});
  index_.disable();
  EXPECT_TRUE(index_.remove(hash("k"), index_.latest_generation()).was_indexed);
  EXPECT_FALSE(index_.remove(hash("k"), index_.latest_generation()).was_indexed);
}

TEST_F(OffloadQueueTest, LaterRunHasHigherGenerations) {
  index_.begin_run(3);
  const uint64_t earlier = index_.next_generation();
  DiskIndex next_run;
  next_run.begin_run(4);
  EXPECT_GT(next_run.next_generation(), earlier + 1'000'000'000);
}

TEST_F(OffloadQueueTest, FullQueueRejectsOffers) {
  for (size_t i = 0; i < kMaxRecords; ++i) ASSERT_EQ(offer(fmt::format("k{}", i)), Offer::queued);
  EXPECT_FALSE(queue_.has_space(1));
  EXPECT_EQ(offer("one more"), Offer::full);
  queue_.remove(hash("k0"));
  EXPECT_EQ(offer("one more"), Offer::queued);
  EXPECT_EQ(offer("too long", std::string(1 << 20, 'v')), Offer::full);
}

// Offers, changes and a writer race with a fence. No entry or task may remain.
TEST_F(OffloadQueueTest, FenceDuringConcurrentUseLeavesNothing) {
  constexpr int kKeys = 40;
  std::atomic<bool> stop{false};
  std::vector<std::jthread> threads;
  for (int t = 0; t < 2; ++t) {
    threads.emplace_back([&, t] {
      for (int i = t; !stop.load(); i += 2) {
        const std::string key = fmt::format("k{}", i % kKeys);
        change(key);
        offer(key);
      }
    });
  }
  threads.emplace_back([&] {
    while (!stop.load()) {
      const auto batch = queue_.take(1'000, 0, Deadline::in_ms(1));
      if (batch.empty()) continue;
      PendingTombstones::HashSet hashes;
      for (const DiskRecord& record : batch) hashes.insert(record.hash);
      const PendingTombstones::Window writing(index_.pending_tombstones(), std::move(hashes), batch[0].generation);
      finish(batch);
    }
  });
  std::atomic<uint64_t> found{0};
  for (int i = 0; found.load() < 1'000 && i < 50'000'000; ++i) {
    if (index_.find(hash(fmt::format("k{}", i % kKeys)))) ++found;
  }
  EXPECT_GE(found.load(), 1'000U);
  fence();
  index_.free_memory();
  stop = true;
  threads.clear();
  EXPECT_EQ(index_.size(), 0U);
  EXPECT_EQ(queue_.records(), 0U);
}

}  // namespace
}  // namespace ragfs
