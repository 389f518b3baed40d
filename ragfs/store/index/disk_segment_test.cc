#include "ragfs/store/index/disk_segment.h"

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

class DiskSegmentTest : public testing::Test {
 protected:
  static constexpr size_t kMaxRecords = 100;

  static uint64_t hash(const std::string& key) { return hash64(key); }
  Offer offer(const std::string& key, const std::string& value = "value") {
    return offer_with(key, value, marks_.now());
  }
  Offer offer_with(const std::string& key, const std::string& value, uint64_t ticket) {
    DiskRecord record{.hash = hash(key), .key = key, .value = Bytes::copy(value)};
    return segment_.tasks.offer(std::move(record), segment_.copies, marks_, ticket);
  }
  std::vector<DiskRecord> take(uint64_t most_bytes = 1 << 20) {
    return segment_.tasks.take(most_bytes, 0, Deadline::in_ms(0));
  }
  static DiskCopy copy_of(const DiskRecord& record, uint32_t bucket = 1) {
    return {.hash = record.hash,
            .generation = record.generation,
            .bucket = bucket,
            .size = static_cast<uint32_t>(record.disk_bytes())};
  }
  // As a writer that has its bucket on the disk.
  void finish(const std::vector<DiskRecord>& batch) {
    for (const DiskRecord& record : batch) {
      if (segment_.tasks.alive(record)) segment_.copies.adopt(copy_of(record));
    }
    segment_.tasks.complete(batch);
  }
  // As a put or an erase of the key.
  void change(const std::string& key) {
    marks_.begin(hash(key));
    segment_.tasks.remove(hash(key));
    segment_.copies.remove(hash(key), segment_.copies.latest_generation());
    marks_.end(hash(key));
  }
  bool waits(const std::string& key) { return segment_.tasks.find(key, hash(key)).has_value(); }
  bool on_disk(const std::string& key) { return segment_.copies.peek(hash(key)).has_value(); }

  ChangeMarks marks_;
  ManualClock clock_;
  DiskSegment segment_{uint64_t{1} << 20, kMaxRecords, clock_};
};

TEST_F(DiskSegmentTest, AnObjectCanBeReadFromItsOfferOn) {
  EXPECT_EQ(offer("k"), Offer::queued);
  EXPECT_TRUE(waits("k"));
  const auto batch = take();
  ASSERT_EQ(batch.size(), 1U);
  EXPECT_TRUE(waits("k")) << "while it is being written";
  finish(batch);
  EXPECT_FALSE(waits("k"));
  EXPECT_TRUE(on_disk("k"));
  EXPECT_EQ(segment_.tasks.bytes(), 0U);
}

// Each way a task can end; the others then find nothing to end, and change nothing of a newer task of the same key.
TEST_F(DiskSegmentTest, ATaskEndsOnceAndItsGenerationTellsItFromTheNext) {
  const auto ends = std::to_array<std::pair<const char*, std::function<void(const std::vector<DiskRecord>&)>>>({
      {"complete", [&](const auto& batch) { segment_.tasks.complete(batch); }},
      {"nack", [&](const auto& batch) { EXPECT_EQ(segment_.tasks.nack(batch), 1U); }},
      {"remove", [&](const auto& batch) { segment_.tasks.remove(batch[0].hash); }},
      {"expire", [&](const auto&) { EXPECT_EQ(segment_.tasks.expire(-1), 1U); }},
  });
  for (const auto& [name, end] : ends) {
    SCOPED_TRACE(name);
    ASSERT_EQ(offer("k", "old"), Offer::queued);
    const auto old = take();
    ASSERT_EQ(old.size(), 1U);
    end(old);
    EXPECT_FALSE(waits("k"));
    ASSERT_EQ(offer("k", "new"), Offer::queued);
    EXPECT_EQ(segment_.tasks.nack(old), 0U);
    segment_.tasks.complete(old);
    segment_.tasks.put_back(old);
    EXPECT_FALSE(segment_.tasks.alive(old[0]));
    ASSERT_TRUE(waits("k"));
    const auto next = take();
    ASSERT_EQ(next.size(), 1U);
    EXPECT_EQ(next[0].value.view(), "new");
    EXPECT_GT(next[0].generation, old[0].generation);
    segment_.tasks.complete(next);
  }
}

// Whatever the state of its task, a key can be changed at once, and the copy that was on its way is not adopted.
TEST_F(DiskSegmentTest, NoTaskKeepsItsKeyFromBeingChanged) {
  offer("queued");
  offer("written");
  const auto batch = take();
  ASSERT_EQ(batch.size(), 2U);
  segment_.tasks.put_back({batch[0]});
  const PendingTombstones::Window writing(segment_.copies.deaths(), {batch[0].hash, batch[1].hash}, batch[0].generation);
  change("queued");
  change("written");
  EXPECT_EQ(segment_.tasks.records(), 0U);
  EXPECT_FALSE(segment_.copies.adopt(copy_of(batch[0])));
  EXPECT_FALSE(segment_.copies.adopt(copy_of(batch[1])));
  EXPECT_EQ(offer("written"), Offer::queued) << "its next value";
}

TEST_F(DiskSegmentTest, AnOfferFromBeforeAChangeIsRefused) {
  const uint64_t before = marks_.now();
  change("k");
  EXPECT_EQ(offer_with("k", "old", before), Offer::changed);
  marks_.begin(hash("k"));
  EXPECT_EQ(offer("k"), Offer::changed) << "while the change is under way";
  marks_.end(hash("k"));
  EXPECT_EQ(offer("k"), Offer::queued);
}

TEST_F(DiskSegmentTest, AnOfferFromBeforeASearchThroughAllTiersIsRefused) {
  const uint64_t before = marks_.now();
  marks_.begin_all();
  EXPECT_EQ(offer("k"), Offer::changed) << "while it is under way";
  EXPECT_EQ(offer_with("seen", "v", ChangeMarks::by_search(before)), Offer::queued) << "by the search itself";
  marks_.end_all();
  EXPECT_EQ(offer_with("k", "old", before), Offer::changed);
  EXPECT_EQ(offer("k"), Offer::queued);
}

// Who removes a tenant's objects waits for an empty queue, and then looks through the buckets.
TEST_F(DiskSegmentTest, WhatTheWriterHasStaysInTheQueueUntilItIsInABucket) {
  const std::vector<std::string> all{"k"};
  offer("k1");
  const auto batch = take();
  ASSERT_EQ(batch.size(), 1U);
  offer("k2");
  EXPECT_EQ(segment_.tasks.remove_prefixes(all), 1U);
  EXPECT_FALSE(segment_.tasks.wait_empty(Deadline::in_ms(0)));
  finish(batch);
  EXPECT_TRUE(segment_.tasks.wait_empty(Deadline::in_ms(0)));
}

TEST_F(DiskSegmentTest, OfTwoCopiesTheLaterGenerationCounts) {
  offer("k", "old");
  const auto old = take();
  segment_.tasks.complete(old);
  offer("k", "new");
  const auto next = take();
  EXPECT_TRUE(segment_.copies.adopt(copy_of(next[0], 2)));
  EXPECT_FALSE(segment_.copies.adopt(copy_of(old[0], 1)));
  EXPECT_FALSE(segment_.copies.adopt_recovered(copy_of(old[0], 1)));
  EXPECT_FALSE(segment_.copies.adopt_recovered(copy_of(next[0], 1))) << "the one that is there stays";
  EXPECT_TRUE(segment_.copies.adopt(copy_of(next[0], 3))) << "it was moved";
  EXPECT_FALSE(segment_.copies.drop(hash("k"), 2));
  EXPECT_EQ(segment_.copies.find(hash("k"))->bucket, 3U);
}

// The deadline is that of the offer, whoever has the task; only what is too old ends.
TEST_F(DiskSegmentTest, TasksThatNobodyFinishesExpire) {
  for (int i = 0; i < 10; ++i) offer(fmt::format("old{}", i));
  const auto taken = take(4 * DiskRecord{.key = "old0", .value = Bytes::copy("value")}.disk_bytes());
  ASSERT_EQ(taken.size(), 4U);
  segment_.tasks.put_back({taken[0], taken[1]});
  EXPECT_EQ(segment_.tasks.expire(60'000), 0U);
  clock_.advance_ms(60'000);
  EXPECT_EQ(segment_.tasks.expire(60'000), 0U);
  clock_.advance_ms(1);
  offer("young");
  EXPECT_EQ(segment_.tasks.expire(60'000), 10U);
  EXPECT_EQ(segment_.tasks.records(), 1U);
  EXPECT_TRUE(waits("young"));
  EXPECT_EQ(take().size(), 1U) << "what expired is not written any more";
}

// Nothing is looked at one by one: the copies still take their memory when none of them is found any more.
TEST_F(DiskSegmentTest, UnmountingHidesAllCopiesAndEndsAllTasksAtOnce) {
  constexpr int kCopies = 1'000;
  for (int i = 0; i < kCopies; ++i) {
    const std::string key = fmt::format("k{}", i);
    segment_.copies.adopt({.hash = hash(key), .generation = segment_.copies.next_generation(), .bucket = 1});
  }
  offer("queued");
  const auto hung = take();
  offer("later");
  EXPECT_EQ(segment_.unmount(), 2U);
  EXPECT_EQ(segment_.copies.size(), kCopies);
  for (int i = 0; i < kCopies; ++i) {
    EXPECT_FALSE(on_disk(fmt::format("k{}", i)));
    EXPECT_FALSE(segment_.copies.find(hash(fmt::format("k{}", i))));
  }
  EXPECT_EQ(segment_.tasks.records(), 0U);
  EXPECT_EQ(segment_.tasks.bytes(), 0U);

  segment_.copies.sweep();
  EXPECT_EQ(segment_.copies.size(), 0U);
  EXPECT_EQ(segment_.copies.memory_bytes(), 0U);

  // What comes late is of an epoch that is over.
  EXPECT_FALSE(segment_.copies.adopt(copy_of(hung[0])));
  EXPECT_FALSE(segment_.copies.adopt_recovered(copy_of(hung[0])));
  segment_.tasks.complete(hung);
  segment_.tasks.put_back(hung);
  EXPECT_EQ(offer("new"), Offer::full);
  EXPECT_EQ(segment_.tasks.records(), 0U);
  EXPECT_EQ(segment_.copies.size(), 0U);
  EXPECT_EQ(segment_.unmount(), 0U);
}

// As an orderly end needs it: a removal that meets a hidden copy is told so, and is logged.
TEST_F(DiskSegmentTest, ARemovalStillMeetsAHiddenCopy) {
  segment_.copies.adopt({.hash = hash("k"), .generation = segment_.copies.next_generation(), .bucket = 1});
  segment_.copies.hide();
  EXPECT_TRUE(segment_.copies.remove(hash("k"), segment_.copies.latest_generation()).was_there);
  EXPECT_FALSE(segment_.copies.remove(hash("k"), segment_.copies.latest_generation()).was_there);
}

TEST_F(DiskSegmentTest, GenerationsOfALaterEpochAreHigher) {
  segment_.copies.begin_epoch(3);
  const uint64_t earlier = segment_.copies.next_generation();
  DiskCopies next_life;
  next_life.begin_epoch(4);
  EXPECT_GT(next_life.next_generation(), earlier + 1'000'000'000);
}

TEST_F(DiskSegmentTest, AFullQueueRefuses) {
  for (size_t i = 0; i < kMaxRecords; ++i) ASSERT_EQ(offer(fmt::format("k{}", i)), Offer::queued);
  EXPECT_FALSE(segment_.tasks.has_room(1));
  EXPECT_EQ(offer("one more"), Offer::full);
  segment_.tasks.remove(hash("k0"));
  EXPECT_EQ(offer("one more"), Offer::queued);
  EXPECT_EQ(offer("too long", std::string(1 << 20, 'v')), Offer::full);
}

// Offers, changes, a writer and the end of it all at once: nothing is left, and no copy of an older value is found.
TEST_F(DiskSegmentTest, EverybodyAtOnce) {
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
      const auto batch = segment_.tasks.take(1'000, 0, Deadline::in_ms(1));
      if (batch.empty()) continue;
      PendingTombstones::HashSet hashes;
      for (const DiskRecord& record : batch) hashes.insert(record.hash);
      const PendingTombstones::Window writing(segment_.copies.deaths(), std::move(hashes), batch[0].generation);
      finish(batch);
    }
  });
  std::atomic<uint64_t> found{0};
  for (int i = 0; found.load() < 1'000 && i < 50'000'000; ++i) {
    if (segment_.copies.find(hash(fmt::format("k{}", i % kKeys)))) ++found;
  }
  EXPECT_GE(found.load(), 1'000U);
  segment_.unmount();
  segment_.copies.sweep();
  stop = true;
  threads.clear();
  EXPECT_EQ(segment_.copies.size(), 0U);
  EXPECT_EQ(segment_.tasks.records(), 0U);
}

}  // namespace
}  // namespace ragfs
