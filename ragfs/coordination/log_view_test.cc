#include "ragfs/coordination/log_view.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

class LogViewTest : public ::testing::Test {
 protected:
  using enum Validity;
  using enum LogEntryKind;
  static constexpr uint64_t kEpoch = 7;
  static constexpr ObjectId kFile = 0x1111'0000'0000'0010;
  static constexpr ObjectId kCollidingFile = 0x2222'0000'0000'0010;
  static constexpr ObjectId kOtherFile = 0x3333'0000'0000'0020;
  static constexpr ObjectId kSubtree = 0x4444'0000'0000'0031;

  void SetUp() override {
    view.reset(kEpoch);
    view.apply({.head = 10, .gap = true});
  }
  // Applies one entry at the next position.
  void append(LogEntryKind kind, uint64_t id, std::vector<ObjectId> objects) {
    const uint64_t position = view.position() + 1;
    view.apply({.head = position, .entries = {{kind, id, std::move(objects), 0, position}}});
  }
  Validity check(ObjectId object, uint64_t position) { return view.check(object, {kEpoch, position}); }
  void lock(uint64_t id, std::vector<ObjectId> objects) {
    view.expect_mark(id, MarkScope::locked_objects);
    append(mark, id, std::move(objects));
    view.forget_mark(id);
  }
  void unlock(uint64_t id) { view.end_lock_mark(id, KeptEntries::rejected); }
  // Validates a file below kSubtree, as a reader does.
  Validity read(ObjectId file, uint64_t position) {
    const Validity above = view.check(kSubtree, {kEpoch, position}, file);
    return std::max(above, view.check(file, {kEpoch, position}, file));
  }

  LogView view;
};

TEST_F(LogViewTest, CountsEachEntryOnceAndNotesGapsAndForeignMarks) {
  const LogEntry first{intent, 1, {kFile}, 0, 14};
  view.apply({.head = 14, .entries = {first}});
  view.apply({.head = 30, .entries = {first, {commit, 1, {kFile}, 0, 30}}});
  view.expect_mark(2, MarkScope::objects);
  append(mark, 2, {kFile});
  EXPECT_TRUE(view.changed_twice_since(kFile, 29));
  EXPECT_FALSE(view.changed_twice_since(kFile, 30));
  EXPECT_EQ(view.last_gap_or_foreign_mark(), 10U);
  append(mark, 3, {kFile});
  EXPECT_EQ(view.last_gap_or_foreign_mark(), 32U);
  view.apply({.head = 50, .gap = true});
  EXPECT_EQ(view.last_gap_or_foreign_mark(), 50U);
}

TEST_F(LogViewTest, NothingIsValidBeforeJoiningOrInAnotherEpoch) {
  EXPECT_EQ(view.now(), (Stamp{kEpoch, 10}));
  EXPECT_EQ(check(kFile, 10), valid);
  EXPECT_EQ(check(kFile, 9), unconfirmed);
  EXPECT_EQ(view.check(kFile, {kEpoch + 1, 10}), unconfirmed);
  EXPECT_EQ(view.check(kFile, {}), unconfirmed);
  append(commit, 1, {kFile});
  append(intent, 2, {kOtherFile});

  view.reset(kEpoch + 1);
  EXPECT_EQ(view.now(), Stamp{});
  EXPECT_EQ(view.check(kFile, {kEpoch + 1, UINT64_MAX}), unconfirmed);
  view.apply({.head = 2, .gap = true});
  EXPECT_EQ(view.check(kFile, {kEpoch + 1, 2}), valid);
  EXPECT_EQ(check(kOtherFile, 12), unconfirmed);
  EXPECT_TRUE(view.subtrees_changed_since({kEpoch, 12}));
}

TEST_F(LogViewTest, AnObjectIsBypassedUntilItsLastIntentCloses) {
  append(intent, 1, {kFile});
  append(intent, 2, {kFile, kFile});
  EXPECT_EQ(view.check(kFile, {}), open_intent);
  EXPECT_EQ(check(kOtherFile, 10), valid);
  append(commit, 1, {kFile});
  EXPECT_EQ(check(kFile, 13), open_intent);
  append(expiry, 2, {kFile, kFile});
  EXPECT_EQ(check(kFile, 13), changed);
  EXPECT_EQ(check(kFile, 14), valid);
  append(commit, 2, {kFile});
  EXPECT_EQ(check(kFile, 14), changed);
}

TEST_F(LogViewTest, AnEvictionCostsARevalidationButHidesNoChange) {
  append(commit, 1, {kFile});
  EXPECT_EQ(check(kCollidingFile, 10), valid);
  append(intent, 2, {kCollidingFile});
  for (uint64_t tag = 1; tag <= 15; ++tag) append(commit, 3, {kCollidingFile + (tag << 49)});
  EXPECT_EQ(check(kCollidingFile, view.position()), open_intent);
  append(commit, 2, {});
  EXPECT_EQ(check(kFile, 10), unconfirmed);
  EXPECT_EQ(check(kFile, 11), valid);
}

TEST_F(LogViewTest, AnImportLeavesOtherEntriesValidAndNoChangeIsEverForgotten_TSANFULL) {
  const auto file = [](uint64_t n) { return mix64(n + 1) & ~ObjectId{1}; };
  const auto change = [&](uint64_t from, uint64_t to) {
    for (std::vector<ObjectId> objects; from < to; ++from) {
      objects.push_back(file(from));
      if (objects.size() == kMaxLogObjects) append(commit, 1, std::exchange(objects, {}));
    }
  };
  change(0, 400'000);  // 100,000 files, with their directories and lock files
  int voided = 0;
  for (uint64_t n = 0; n < 10'000; ++n) voided += check(file(5'000'000 + n), 10) != valid;
  EXPECT_LE(voided, 30);
  change(400'000, 900'000);
  for (uint64_t n = 0; n < 900'000; n += 37) ASSERT_NE(check(file(n), 10 + n / kMaxLogObjects), valid) << n;
}

TEST_F(LogViewTest, OnlySubtreesCountAsChangedSubtrees) {
  append(commit, 1, {kFile});
  EXPECT_FALSE(view.subtrees_changed_since({kEpoch, 10}));
  EXPECT_TRUE(view.subtrees_changed_since({kEpoch, 9}));
  append(intent, 2, {kSubtree});
  EXPECT_TRUE(view.subtrees_changed_since(view.now()));
  append(commit, 2, {kSubtree});
  EXPECT_TRUE(view.subtrees_changed_since({kEpoch, 12}));
  EXPECT_FALSE(view.subtrees_changed_since({kEpoch, 13}));
}

TEST_F(LogViewTest, AGapRaisesTheFloorAndReplacesTheOpenIntents) {
  append(intent, 1, {kFile});
  append(intent, 2, {kSubtree});
  view.apply({.head = 50, .gap = true, .entries = {{intent, 2, {kSubtree}}, {intent, 3, {kOtherFile}}}});
  EXPECT_EQ(check(kFile, 49), unconfirmed);
  EXPECT_EQ(check(kFile, 50), valid);
  EXPECT_EQ(check(kOtherFile, 50), open_intent);
  EXPECT_EQ(check(kSubtree, 50), open_intent);
  append(commit, 2, {kSubtree});
  EXPECT_EQ(check(kSubtree, 51), valid);
}

TEST_F(LogViewTest, DelayedAndOverlappingRepliesDoNotReopenAnIntent) {
  append(intent, 1, {kFile});
  append(commit, 1, {kFile});
  view.apply({.head = 11, .gap = true, .entries = {{intent, 1, {kFile}}}});
  view.apply({.head = 13, .entries = {{intent, 1, {kFile}, 0, 11}, {mark, 2, {kFile}, 0, 13}}});
  EXPECT_EQ(view.position(), 13u);
  EXPECT_EQ(check(kFile, 12), valid);
}

TEST_F(LogViewTest, OnlyOwnMarksRequireRevalidation) {
  view.expect_mark(2, MarkScope::objects);
  view.expect_mark(3, MarkScope::everything);
  append(mark, 1, {kFile, kSubtree});
  EXPECT_EQ(check(kFile, 10), valid);
  append(mark, 2, {kFile, kSubtree});
  EXPECT_EQ(check(kFile, 11), unconfirmed);
  EXPECT_TRUE(view.subtrees_changed_since({kEpoch, 11}));
  EXPECT_EQ(check(kOtherFile, 10), valid);
  append(mark, 3, {kSubtree});
  EXPECT_EQ(check(kOtherFile, 12), unconfirmed);
  EXPECT_EQ(check(kOtherFile, 13), valid);
}

TEST_F(LogViewTest, TheEndOfALockLeavesCommitsAndOtherMarksAsTheyWere) {
  append(commit, 1, {kFile});
  view.expect_mark(2, MarkScope::objects);
  append(mark, 2, {kOtherFile});
  lock(3, {kFile, kOtherFile, kSubtree});
  EXPECT_EQ(read(kFile, 10), changed);
  EXPECT_EQ(read(kFile, 12), unconfirmed);
  EXPECT_FALSE(view.shows_no_change(kOtherFile, {kEpoch, 12}));
  append(commit, 4, {kCollidingFile});
  unlock(3);
  EXPECT_EQ(check(kFile, 10), changed);
  EXPECT_EQ(check(kFile, 12), unconfirmed);
  EXPECT_EQ(check(kFile, 13), valid);
  EXPECT_EQ(check(kOtherFile, 11), unconfirmed);
  EXPECT_EQ(read(kOtherFile, 12), valid);
  EXPECT_EQ(check(kCollidingFile, 13), changed);
}

TEST_F(LogViewTest, OverlappingLocksEndInAnyOrder) {
  lock(1, {kSubtree});
  EXPECT_EQ(read(kFile, 10), unconfirmed);
  lock(2, {kSubtree});
  lock(3, {kSubtree});
  EXPECT_EQ(read(kFile, 12), unconfirmed);
  unlock(3);
  EXPECT_EQ(check(kSubtree, 11), unconfirmed);
  EXPECT_EQ(check(kSubtree, 12), valid);
  unlock(1);
  unlock(1);
  EXPECT_EQ(check(kSubtree, 11), unconfirmed);
  unlock(2);
  EXPECT_EQ(read(kOtherFile, 10), valid);
  EXPECT_EQ(read(kFile, 12), unconfirmed);
  EXPECT_EQ(read(kFile, 13), valid);
}

TEST_F(LogViewTest, TheEvictionOfAKeptMarkHidesNoCommit) {
  lock(1, {kSubtree});
  EXPECT_EQ(read(kCollidingFile, 10), unconfirmed);
  append(commit, 2, {kFile});
  for (uint64_t tag = 1; tag <= 14; ++tag) append(commit, 3, {kCollidingFile + (tag << 49)});
  unlock(1);                                            // evicts the commit of kFile
  append(commit, 4, {kCollidingFile + (15ULL << 49)});  // evicts the older mark
  EXPECT_EQ(check(kFile, 11), unconfirmed);
  EXPECT_EQ(check(kCollidingFile, 10), unconfirmed);
}

TEST_F(LogViewTest, ALockThatExceedsTheBoundsKeepsItsWholeMark) {
  lock(1, {kSubtree});
  for (uint64_t n = 1; n <= LockMarkTable::kMaxRejected + 1; ++n) ASSERT_EQ(read(2 * n, 10), unconfirmed);
  unlock(1);
  EXPECT_EQ(check(kSubtree, 10), unconfirmed);

  lock(2, std::vector(LockMarkTable::kMaxObjects, kOtherFile));
  lock(3, {kFile});
  unlock(3);
  unlock(2);
  EXPECT_EQ(check(kFile, 12), unconfirmed);
  lock(4, {kFile});
  unlock(4);
  EXPECT_EQ(check(kFile, 13), valid);
}

TEST_F(LogViewTest, ALockOfAnEarlierEpochAffectsNoLaterOne) {
  lock(1, {kSubtree});
  EXPECT_EQ(read(kFile, 10), unconfirmed);
  view.reset(kEpoch);
  view.apply({.head = 5, .gap = true});
  lock(2, {kOtherFile});
  EXPECT_EQ(read(kFile, 5), valid);
  unlock(1);
  EXPECT_EQ(read(kFile, 5), valid);
  EXPECT_EQ(check(kOtherFile, 5), unconfirmed);
}

TEST_F(LogViewTest, AnOverlapCheckNoticesWhatHappensToItsObjectsAfterItsIntent) {
  auto is_alone = [&, id = uint64_t{100}](const std::function<void()>& meanwhile) mutable {
    view.begin_overlap_check(++id, {kSubtree, kFile});
    append(commit, 1, {kFile});
    append(intent, id, {kFile});
    meanwhile();
    append(commit, id, {kFile});
    return view.end_overlap_check(id);
  };
  EXPECT_TRUE(is_alone([&] { append(commit, 2, {kOtherFile}); }));
  EXPECT_TRUE(is_alone([&] { append(intent, 3, {kFile}); }));
  EXPECT_FALSE(is_alone([&] { append(commit, 3, {kFile}); }));
  EXPECT_FALSE(is_alone([&] { append(expiry, 4, {kSubtree}); }));
  EXPECT_FALSE(is_alone([&] { append(mark, 5, {kFile}); }));
  EXPECT_FALSE(is_alone([&] { lock(6, {kFile}); }));
  EXPECT_FALSE(is_alone([&] { view.apply({.head = 99, .gap = true}); }));
  EXPECT_FALSE(is_alone([&] { view.reset(kEpoch); }));
}

}  // namespace
}  // namespace ragfs
