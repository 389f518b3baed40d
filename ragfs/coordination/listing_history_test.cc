#include "ragfs/coordination/listing_history.h"

#include <gtest/gtest.h>

#include <utility>

#include "ragfs/coordination/unknown_outcomes.h"

namespace ragfs {
namespace {

class ListingHistoryTest : public ::testing::Test {
 protected:
  using Children = ListingHistory::Children;
  static constexpr ObjectId kParent = 100;
  static constexpr ObjectId kChild = 102;
  static constexpr ObjectId kSubtree = 103;
  static constexpr ObjectId kAppears = std::to_underlying(ChainMarker::child_may_appear);
  static constexpr ObjectId kChanges = std::to_underlying(ChainMarker::child_may_change);

  void SetUp() override { history_.restart(1, head_, {}); }
  void add(LogEntryKind kind, std::vector<ObjectId> objects) {
    LogEntry entry{.kind = kind, .id = 7, .objects = std::move(objects)};
    entry.position = ++head_;
    history_.add(entry);
  }
  std::optional<Children> since(uint64_t position) {
    return history_.changed_children(kParent, {kSubtree}, 1, position);
  }

  ListingHistory history_;
  uint64_t head_ = 10;
};

TEST_F(ListingHistoryTest, AnIntentCountsUntilItEnds) {
  const Children changed = {{kChild, ChainMarker::child_may_change}};
  add(LogEntryKind::intent, {kChild, kChanges, kParent});
  EXPECT_EQ(since(head_), changed);
  add(LogEntryKind::commit, {kChild, kChanges, kParent});
  EXPECT_EQ(since(head_), Children());
  add(LogEntryKind::commit, {kChild, kAppears, kParent});
  EXPECT_EQ(since(10), changed);
  EXPECT_EQ(since(head_ - 1), (Children{{kChild, ChainMarker::child_may_appear}}));
}

TEST_F(ListingHistoryTest, GivesNoAnswerForOtherChanges) {
  for (const std::vector<ObjectId>& objects : {std::vector{kChild, kParent}, {kChild, kParent, kAppears}, {kSubtree}}) {
    add(LogEntryKind::mark, objects);
    EXPECT_FALSE(since(head_ - 1));
    EXPECT_TRUE(since(head_));
  }
}

TEST_F(ListingHistoryTest, GivesNoAnswerBeyondItsReach) {
  EXPECT_FALSE(since(9));
  EXPECT_FALSE(history_.changed_children(kParent, {}, 2, 10));
  for (int i = 0; i < 300; ++i) add(LogEntryKind::commit, std::vector(kMaxLogObjects, kAppears));
  EXPECT_FALSE(since(10));
  EXPECT_TRUE(since(head_ - 1));
}

TEST_F(ListingHistoryTest, ALateRemovalDirectlyAffectsOnlyTheParentInItsChain) {
  constexpr ObjectId kGrandparent = 98;
  UnknownOutcomes outcomes(Clock::system());
  outcomes.add(std::vector{kChild, kChanges, kParent, kGrandparent});
  EXPECT_TRUE(outcomes.may_have_changed(kParent, 0, LateEffect::direct));
  EXPECT_FALSE(outcomes.may_have_changed(kGrandparent, 0, LateEffect::direct));
  EXPECT_TRUE(outcomes.may_have_changed(kGrandparent, 0, LateEffect::any));
}

TEST(UnknownOutcomes, AreExactUntilTheyOverflowAndNeverForgotten) {
  UnknownOutcomes outcomes(Clock::system());
  ObjectId object = 100;
  for (; object < 100 + 2 * UnknownOutcomes::kGenerationObjects; ++object) outcomes.add({&object, 1});
  EXPECT_TRUE(outcomes.may_have_changed(100, 0));
  EXPECT_FALSE(outcomes.may_have_changed(object, 0));
  outcomes.add({&object, 1});
  EXPECT_TRUE(outcomes.may_have_changed(100, 0));
}

}  // namespace
}  // namespace ragfs
