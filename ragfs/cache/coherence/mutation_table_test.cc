#include "ragfs/cache/coherence/mutation_table.h"

#include <gtest/gtest.h>

#include <string>

namespace ragfs {
namespace {

constexpr PathSeeds kSeeds{.root_id = 11, .text = 12};

RecordPath record_of(const std::string& path) { return RecordPath(kSeeds, PathView::from_normal(path)); }
PathTrail seeded_trail(const std::string& path) { return PathTrail(kSeeds, PathView::from_normal(path)); }
// True if an entry validated at `clock` can be served without reading the records.
bool unchanged_since(const MutationTable& table, uint64_t clock, const std::string& path, ObjectKind kind) {
  const uint64_t key_hash = hash_of_kind(hash64(path, kSeeds.text), kind);
  const bool unchanged = clock >= table.last_mutation_in_shard(kSeeds.root_id, PathView::from_normal(path), key_hash);
  EXPECT_TRUE(unchanged || clock < table.last_mutation(key_hash)) << "last_mutation() must be at least as strict";
  return unchanged;
}

uint64_t mutate(MutationTable& table, const std::string& path, ObjectKind kind) {
  table.begin(record_of(path), kind);
  const uint64_t value = table.advance_clock();
  table.end(record_of(path), kind, value);
  table.enforce_limits();
  return value;
}

TEST(MutationTable, EmptyTableInvalidatesNothing) {
  const MutationTable table;
  const Observation records = table.observe(seeded_trail("/a/b"), ObjectKind::file);
  EXPECT_TRUE(records.exact);
  EXPECT_FALSE(records.running());
  EXPECT_EQ(records.newest(), 0U);
}

TEST(MutationTable, PathRecordCoversOnlyItsPathAndKind) {
  MutationTable table;
  const uint64_t value = mutate(table, "/a/b", ObjectKind::file);
  EXPECT_EQ(table.observe_exactly(seeded_trail("/a/b"), ObjectKind::file).newest(), value);
  EXPECT_EQ(table.observe_exactly(seeded_trail("/a/b"), ObjectKind::listing).newest(), 0U);
  EXPECT_EQ(table.observe_exactly(seeded_trail("/a/b/c"), ObjectKind::file).newest(), 0U);
  EXPECT_EQ(table.observe_exactly(seeded_trail("/a"), ObjectKind::file).newest(), 0U);
  EXPECT_GE(table.observe(seeded_trail("/a/b"), ObjectKind::file).newest(), value);
}

TEST(MutationTable, SubtreeRecordCoversOnlyDescendants) {
  MutationTable table;
  const uint64_t value = mutate(table, "/a/b", ObjectKind::subtree);
  for (const char* path : {"/a/b", "/a/b/c", "/a/b/c/d/e"}) {
    for (const ObjectKind kind : {ObjectKind::file, ObjectKind::listing}) {
      EXPECT_EQ(table.observe_exactly(seeded_trail(path), kind).newest(), value) << path;
      EXPECT_GE(table.observe(seeded_trail(path), kind).newest(), value) << path;
    }
  }
  for (const char* path : {"/a", "/a/bb", "/a/b2", "/b", "/"}) {
    EXPECT_EQ(table.observe_exactly(seeded_trail(path), ObjectKind::file).newest(), 0U) << path;
  }
}

TEST(MutationTable, RunningSubtreeMutationCoversDescendants) {
  MutationTable table;
  table.begin(record_of("/a"), ObjectKind::subtree);
  EXPECT_TRUE(table.observe_exactly(seeded_trail("/a/b/c"), ObjectKind::file).running());
  EXPECT_TRUE(table.observe(seeded_trail("/a/b/c"), ObjectKind::file).running());
  EXPECT_FALSE(table.observe_exactly(seeded_trail("/b"), ObjectKind::file).running());
  table.abandon(record_of("/a"), ObjectKind::subtree);
  EXPECT_FALSE(table.observe_exactly(seeded_trail("/a/b/c"), ObjectKind::file).running());
  EXPECT_EQ(table.subtree_records(), 0U);
}

TEST(MutationTable, CoveringMutationForcesANewValidation) {
  MutationTable table;
  const std::string file = "/acct/resources/r/d/f";
  const auto validate = [&] { return table.observe_exactly(seeded_trail(file), ObjectKind::file).clock; };
  const auto unchanged_since = [&](uint64_t clock) {
    return ragfs::unchanged_since(table, clock, file, ObjectKind::file);
  };
  EXPECT_FALSE(unchanged_since(0)) << "an entry that was never validated";
  uint64_t validated_at = validate();
  struct Step {
    const char* path;
    ObjectKind kind;
  };
  for (const Step& step :
       {Step{"/acct/resources/r/d/f", ObjectKind::file}, Step{"/acct/resources/r/d", ObjectKind::subtree},
        Step{"/acct/resources/r", ObjectKind::subtree}, Step{"/acct/resources", ObjectKind::subtree},
        Step{"/acct", ObjectKind::subtree}, Step{"/", ObjectKind::subtree}}) {
    EXPECT_TRUE(unchanged_since(validated_at));
    table.begin(record_of(step.path), step.kind);
    EXPECT_FALSE(unchanged_since(validate())) << step.path << " is running";
    const uint64_t validated_during = validate();
    table.end(record_of(step.path), step.kind, table.advance_clock());
    EXPECT_FALSE(unchanged_since(validated_at)) << step.path;
    EXPECT_FALSE(unchanged_since(validated_during)) << step.path;
    validated_at = validate();
  }
  table.begin(record_of(file), ObjectKind::file);
  table.abandon(record_of(file), ObjectKind::file);
  EXPECT_TRUE(unchanged_since(validated_at)) << "an abandoned mutation changed nothing";
}

// Few entries share a summary word.
TEST(MutationTable, ValidationSurvivesUnrelatedMutations) {
  MutationTable table;
  const std::string dir = "/acct/resources/r/d/";
  const uint64_t validated_at = mutate(table, dir + "x", ObjectKind::file);
  mutate(table, dir + "0", ObjectKind::file);
  mutate(table, "/acct/resources/other", ObjectKind::subtree);
  EXPECT_FALSE(unchanged_since(table, validated_at, dir + "0", ObjectKind::file));
  EXPECT_TRUE(unchanged_since(table, validated_at, dir + "0", ObjectKind::listing))
      << "the listing of the same path is unaffected";
  int outdated = 0;
  for (int i = 1; i < 1'000; ++i) {
    outdated += unchanged_since(table, validated_at, dir + std::to_string(i), ObjectKind::file) ? 0 : 1;
  }
  EXPECT_LT(outdated, 10);
}

// The record's sequence number is older than the validation, but the record is set after it.
TEST(MutationTable, LateRecordForcesANewValidation) {
  for (const ObjectKind kind : {ObjectKind::file, ObjectKind::subtree}) {
    MutationTable table;
    const std::string file = "/acct/resources/r/d/f";
    const uint64_t value = table.advance_clock();
    mutate(table, "/acct/resources/r", ObjectKind::subtree);
    const uint64_t validated_at = table.observe_exactly(seeded_trail(file), ObjectKind::file).clock;
    EXPECT_TRUE(unchanged_since(table, validated_at, file, ObjectKind::file));
    table.record(record_of(file), kind, value);
    EXPECT_FALSE(unchanged_since(table, validated_at, file, ObjectKind::file));
  }
}

TEST(MutationTable, PathRecordsFoldInsideTheirScope) {
  MutationTable table({.max_path_records = 32, .max_subtree_records = 1'000});
  std::vector<std::pair<std::string, uint64_t>> mutated;
  for (int i = 0; i < 500; ++i) {
    const std::string path =
        "/acct/resources/r" + std::to_string(i % 3) + "/d" + std::to_string(i % 5) + "/f" + std::to_string(i);
    mutated.emplace_back(path, mutate(table, path, ObjectKind::file));
  }
  EXPECT_LE(table.path_records(), 64U);
  EXPECT_FALSE(table.overflowed());
  for (const auto& [path, value] : mutated) {
    EXPECT_GE(table.observe_exactly(seeded_trail(path), ObjectKind::file).newest(), value) << path;
    EXPECT_GE(table.observe(seeded_trail(path), ObjectKind::file).newest(), value) << path;
  }
  EXPECT_EQ(table.observe_exactly(seeded_trail("/acct/resources/other/f"), ObjectKind::file).newest(), 0U)
      << "folding stays inside a scope";
  EXPECT_EQ(table.observe_exactly(seeded_trail("/acct"), ObjectKind::listing).newest(), 0U);
}

TEST(MutationTable, UnfoldableRecordsOverflowAndResetKeepsRunningOnes) {
  MutationTable table({.max_path_records = 4, .max_subtree_records = 4, .max_marked_keys = 2});
  for (int i = 0; i < 12; ++i) mutate(table, "/account" + std::to_string(i), ObjectKind::file);
  EXPECT_TRUE(table.overflowed());
  table.begin(record_of("/running"), ObjectKind::file);
  table.reset(table.clock(), 1);
  EXPECT_FALSE(table.overflowed());
  EXPECT_EQ(table.path_records(), 1U);
  EXPECT_TRUE(table.observe_exactly(seeded_trail("/running"), ObjectKind::file).running());
  const uint64_t clock = table.clock();
  EXPECT_GT(table.advance_clock(), clock) << "the clock never restarts within a run";
}

TEST(MutationTable, MarksOverflowAndNeverFold) {
  MutationTable table({.max_path_records = 4, .max_subtree_records = 1'000, .max_marked_keys = 20});
  for (int i = 0; i < 20; ++i) {
    const std::string path = "/acct/resources/r/d/f" + std::to_string(i);
    table.mark(record_of(path), ObjectKind::file, 100, 7);
    mutate(table, path, ObjectKind::file);
  }
  EXPECT_EQ(table.marked(), 20U);
  EXPECT_EQ(table.path_records(), 20U);
  EXPECT_TRUE(table.overflowed()) << "records over twice the limit that cannot fold";
  EXPECT_FALSE(table.drop(seeded_trail("/acct/resources/r/d/f0"), ObjectKind::file, UINT64_MAX));
  EXPECT_EQ(table.expire_marks(100), 0U);
  for (int i = 0; i < 20; ++i) table.enforce_limits();  // a sixteenth of the limit at a time
  EXPECT_FALSE(table.overflowed());
}

TEST(MutationTable, DropRequiresTheCurrentValue) {
  MutationTable table;
  const uint64_t first = mutate(table, "/f", ObjectKind::file);
  const uint64_t second = mutate(table, "/f", ObjectKind::file);
  EXPECT_FALSE(table.drop(seeded_trail("/f"), ObjectKind::file, first));
  EXPECT_EQ(table.observe_exactly(seeded_trail("/f"), ObjectKind::file).newest(), second);
  EXPECT_TRUE(table.drop(seeded_trail("/f"), ObjectKind::file, second));
  EXPECT_EQ(table.path_records(), 0U);
}

}  // namespace
}  // namespace ragfs
